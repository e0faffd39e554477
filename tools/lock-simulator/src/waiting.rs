//! [`Waiting`]: one wait for a name or a set of names, and the rules for it.
//!
//! A wait ends no earlier than its limit. It ends within one call timeout of the limit, or of the store's last answer
//! if that is later. A healthy process has only a few round trips per name or permit, and a paused one may be late.
//! `lead` outlasts any outage.
//!
//! A healthy process's acquires fail only at their wait limit. In a run with one fault, no wait without a limit fails.
//! After a quorum has lost data or members, a process may fail at a wait limit because it does not know a seat, until
//! its first grant. Beside a failed minority, so may one whose member timeout is under two round trips.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::{Error, ErrorKind, LockName, LockStore, Share};

use crate::deployment::Side;
use crate::failure::{assert_progress, assert_timely, miss};
use crate::process::{Phase, Process};
use crate::rules::{Demand, Wait};
use crate::scenario::{IncidentKind, Scenario, StoreKind};
use crate::timeline::RarePath;
use crate::world::World;

/// How long a request for priority can delay the other writers of `lock-cas`.
const PRIORITY_TIME: Duration = Duration::from_secs(3);

/// When a caller gives up.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Patience {
    Unlimited,
    /// It passes this limit to `wait`.
    Limit(Duration),
    /// It drops the future after this time.
    Timeout(Duration),
}

impl Patience {
    /// Gives up after `time`, in either way.
    pub(crate) fn finite(time: Duration, random: &mut Random) -> Patience {
        random.one_of(&[Patience::Limit(time), Patience::Timeout(time)])
    }

    pub(crate) fn choose(scenario: &Scenario, random: &mut Random) -> Patience {
        if random.below(100) >= scenario.impatient_percent {
            return Patience::Unlimited;
        }
        let time = random.duration_below(2 * scenario.pace);
        Patience::finite(time, random)
    }

    /// Calls `wait` on a lock of any type, if there is a limit.
    pub(crate) fn apply<L>(self, lock: L, wait: fn(L, Duration) -> L) -> L {
        match self {
            Patience::Limit(limit) => wait(lock, limit),
            Patience::Unlimited | Patience::Timeout(_) => lock,
        }
    }
}

/// Shows a wait to the rules of progress until it is dropped.
pub(crate) struct Waiting {
    world: Arc<World>,
    process: Arc<Process>,
    wait: Wait,
    patience: Patience,
    is_served: bool,
    /// True if its process got a lease between the end of the faults and the start of this wait.
    follows_grant: bool,
    /// True if the call also writes a run record or a mark after the grant, which has its own retries and can fail.
    pub(crate) writes_record: bool,
    /// True if the caller supplies the holder, with `as_holder`.
    pub(crate) reuses_holder: bool,
}

impl Waiting {
    pub(crate) fn begin(
        world: &Arc<World>,
        process: &Arc<Process>,
        round_trip: Duration,
        names: &[&str],
        share: Share,
        demand: Demand,
        patience: Patience,
    ) -> Waiting {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        process.note(format!("waits for {} as {share:?}, {patience:?}", names.join(" and ")));
        let wait = Wait {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            process: process.id,
            uses_every_store: process.deployment.sides() == world.sides(),
            round_trip,
            share,
            start: world.now(),
            names: names.iter().map(|name| LockName::new(name).unwrap()).collect(),
            demand,
        };
        process.open_waits.fetch_add(wait.steps(), Ordering::Relaxed);
        world.progress().begin_wait(&wait);
        Waiting {
            world: world.clone(),
            process: process.clone(),
            wait,
            patience,
            is_served: false,
            follows_grant: process.was_granted_since(world.scenario.settled_at()),
            writes_record: false,
            reuses_holder: false,
        }
    }

    /// Awaits the call that acquires the names. Returns `None` after a failure that the rules allow.
    pub(crate) async fn run<T>(self, acquire: impl Future<Output = lock_core::Result<T>>) -> Option<T> {
        let acquire = Box::pin(acquire);
        let result = match self.patience {
            Patience::Timeout(time) => tokio::time::timeout(time, acquire).await.ok(),
            Patience::Unlimited | Patience::Limit(_) => Some(acquire.await),
        };
        match result {
            Some(Ok(guard)) => {
                self.succeed();
                return Some(guard);
            }
            Some(Err(error)) => self.fail(&error).await,
            None => {
                self.process.note(format!("stops waiting for {}", self.wait.names[0]));
                self.check_end();
                if self.wait.leases_per_name() > 1 {
                    self.process.note_cancelled_collector();
                }
            }
        }
        None
    }

    pub(crate) fn succeed(mut self) {
        self.is_served = true;
        self.check_end();
    }

    pub(crate) async fn fail(self, error: &Error) {
        let world = &self.world;
        let id = self.process.id;
        let patience = self.patience;
        self.process.note(format!("failed to acquire {}: {error}", self.wait.names[0]));
        self.check_end();
        let waited = world.now() - self.wait.start;
        // A fast clock ends a wait early.
        let has_waited = |time| waited + 3 * world.max_drift() >= time;
        let is_due = matches!(patience, Patience::Limit(limit) if has_waited(limit));
        match error.kind() {
            ErrorKind::Closed if self.process.phase() != Phase::Running => {
                world.timeline.reach(RarePath::ClosedWhileWaiting)
            }
            ErrorKind::Contended if !error.is_retryable() => self.check_eviction().await,
            ErrorKind::Contended => {
                assert_progress!(is_due, "p{id} had {patience:?}, but gave up after {waited:?}: {error}")
            }
            ErrorKind::Unavailable | ErrorKind::TimedOut if is_due && self.may_outlive_session(waited) => {}
            ErrorKind::Unavailable if is_due && self.may_be_learning_seats(error) => {}
            ErrorKind::Unavailable if is_due && self.may_lack_time_for_slow_member(error) => {}
            ErrorKind::Lost | ErrorKind::Unavailable | ErrorKind::TimedOut if self.writes_record => {
                let is_excused = self.had_fault() || world.scenario.has_incident(IncidentKind::Break);
                assert_timely!(is_excused, "p{id} failed to start without any fault: {error}");
            }
            ErrorKind::Unavailable | ErrorKind::TimedOut => {
                assert_timely!(self.had_fault(), "p{id} failed to acquire without any fault: {error}");
                // Without a limit, an outage is retried for one TTL. A set also fails if it loses a lock meanwhile.
                let is_long_outage = !matches!(patience, Patience::Limit(_)) && has_waited(world.scenario.ttl);
                let may_give_up =
                    world.scenario.single_fault.is_none() && (is_long_outage || self.wait.demand == Demand::All);
                assert_timely!(is_due || may_give_up, "p{id} had {patience:?}, but gave up after {waited:?}: {error}");
            }
            ErrorKind::Denied if self.process.was_denied_since(self.wait.start) => {}
            _ => miss(format!("neither contention nor a fault explains the error of p{id}: {error:?}")),
        }
    }

    fn had_fault(&self) -> bool {
        !self.world.is_healthy_since(&self.process, self.wait.start)
    }

    /// Checks the rules of progress, and that the wait has ended near its limit.
    fn check_end(&self) {
        let world = &self.world;
        let scenario = &world.scenario;
        world.progress().check_end(&self.wait, self.is_served);
        let Patience::Limit(limit) = self.patience else { return };
        if self.process.was_paused_since(self.wait.start) {
            return;
        }
        let waited = world.now() - self.wait.start;
        let allowed = limit + self.allowed_excess(limit) + scenario.timer_slack();
        assert_timely!(
            waited <= allowed,
            "{} took {waited:?} with a limit of {limit:?}; {allowed:?} is allowed",
            self.wait
        );
    }

    /// By how much the call may exceed its wait limit: by one call timeout, which counts from the store's last answer
    /// if that is later.
    fn allowed_excess(&self, limit: Duration) -> Duration {
        let scenario = &self.world.scenario;
        let steps = self.wait.steps() + u32::from(self.writes_record);
        // The last answer may have been for another call of the process, so the number of answers is limited too.
        let answered = self.process.last_answer().saturating_sub(self.wait.start + limit);
        let mut documented = answered.min(steps * scenario.call_timeout()) + scenario.call_timeout();
        if self.wait.demand == Demand::Job {
            // The first read and the record of the start are outside the limit.
            documented += scenario.call_timeout();
        }
        if matches!(self.wait.demand, Demand::Permits(2..)) && self.had_fault() {
            // It awaits the release of its gate, whose timeout is extended if another release is answered meanwhile.
            documented += scenario.call_timeout() / 4;
        }
        // A step that begins without any time left is a try, and first awaits a pending release of its process.
        let may_try = limit.is_zero() || self.wait.is_composite();
        // So does a supplied holder, whatever its limit, because that release could end its new lease.
        let may_await_release = may_try || self.reuses_holder;
        let recently = self.wait.start.saturating_sub(2 * scenario.call_timeout())..=self.wait.start + limit;
        if may_await_release && self.process.has_departed_during(recently) {
            documented += scenario.call_timeout();
        }
        // On `lock-cas`, a request takes longer if it loses a race, or pauses for a slower writer.
        // It also waits for its process's backoff after an earlier conflict, which lasts up to a second.
        let has_raced = self.process.has_conflicted_since(self.wait.start.saturating_sub(Duration::from_secs(1)))
            || self.world.timeline.has_priority_request_since(self.wait.start.saturating_sub(PRIORITY_TIME));
        if self.had_fault() || has_raced || scenario.is_real() {
            return documented;
        }
        // A store that answers promptly leaves no reason to use that allowance.
        documented.min(steps * scenario.uncontended_step_time())
    }

    /// A handle learns a quorum's new seats only when it cannot count the votes for a grant. Refusals teach it nothing,
    /// so even in a long wait, that request can be the last before the limit.
    fn may_be_learning_seats(&self, error: &Error) -> bool {
        let scenario = &self.world.scenario;
        // Otherwise the seats that it knows are still a majority.
        let has_lost_members =
            scenario.has_incident(IncidentKind::DataLoss) || scenario.has_incident(IncidentKind::MinorityFailure);
        let lacks_seat = error.to_string().contains("does not have the data");
        has_lost_members && lacks_seat && !self.follows_grant
    }

    /// A member's timeout includes the wait for the claim's earlier call there. Returns true if it is too short for two
    /// round trips, and no other member can make up for a slow one.
    fn may_lack_time_for_slow_member(&self, error: &Error) -> bool {
        let scenario = &self.world.scenario;
        let is_short = scenario.settings.member_timeout.is_some_and(|timeout| timeout < 2 * self.wait.round_trip);
        let has_timed_out = error.to_string().contains("timed out after");
        is_short && has_timed_out && scenario.has_incident(IncidentKind::MinorityFailure)
    }

    /// An idle session may expire just as its waiter is granted. The waiter asks again, unless its wait limit has passed.
    /// Returns true if a wait of this length can have outlasted its session, which had half of its TTL at the start.
    fn may_outlive_session(&self, waited: Duration) -> bool {
        let world = &self.world;
        let is_idle = world.sides().iter().any(|&side| world.servers(side).kind == StoreKind::IdleSessions);
        is_idle && waited >= world.scenario.ttl / 2
    }

    async fn check_eviction(&self) {
        self.world.timeline.reach(RarePath::WaiterEvicted);
        // Only a memory store can be read at this very instant, because its calls never wait.
        let [store] = self.world.servers(Side::First).memory_stores() else { return };
        let [name] = self.wait.names.as_slice() else { return };
        let has_one_store = self.world.scenario.second_store.is_none();
        if has_one_store && !self.wait.is_composite() && self.world.is_healthy_since(&self.process, self.wait.start) {
            let space = self.wait.share.space();
            let mut entries = store.inspect(name, space).await.unwrap();
            entries.extend(store.waiters(name, space).await.unwrap());
            self.world.evictions().check_return(space, name, self.process.name(), &entries);
        }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        if self.process.phase() == Phase::Crashed {
            self.world.timeline.reach(RarePath::CrashedWhileWaiting);
        }
        self.process.open_waits.fetch_sub(self.wait.steps(), Ordering::Relaxed);
        self.process.note_departure();
        if !self.is_served {
            for _ in 0..self.wait.steps() {
                self.process.note_withdrawal();
            }
        }
        self.world.progress().end_wait(&self.wait, self.is_served);
    }
}
