//! [`Link`]: the network between one process and one server.
//!
//! While nothing happens, a process may send a server only a limited number of calls for each waiter.

use std::fmt;
use std::future::pending;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{Effect, Error, ErrorKind, Result};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::failure::assert_progress;
use crate::faults::{Fate, Symptom};
use crate::hostility::{Ambush, Habits, Hostility};
use crate::process::{Phase, Process};
use crate::scenario::{FIRST_SLOW_BACKOFF, HostPlan, Scenario};
use crate::timeline::{RarePath, Timeline};

pub(crate) const AMBUSHED: RarePath = RarePath::Named("a late call arrived just as a guard was confirmed");

/// What a server does when a call arrives.
pub(crate) type Operation<T> = Pin<Box<dyn Future<Output = Result<T>> + Send>>;

/// Whether a server is up. It keeps its data through an outage.
#[derive(Default)]
pub(crate) struct Availability {
    down_until: Mutex<Duration>,
    is_silent: AtomicBool,
}

impl Availability {
    pub(crate) fn fail_until(&self, end: Duration) {
        let mut down_until = locked(&self.down_until);
        *down_until = end.max(*down_until);
    }

    /// Until it is restored, the server refuses every call, or answers none.
    pub(crate) fn fail(&self, is_silent: bool) {
        self.fail_until(Duration::MAX);
        self.is_silent.store(is_silent, Ordering::Relaxed);
    }

    pub(crate) fn restore(&self) {
        *locked(&self.down_until) = Duration::ZERO;
        self.is_silent.store(false, Ordering::Relaxed);
    }

    fn was_down_since(&self, time: Duration) -> bool {
        time < *locked(&self.down_until)
    }

    fn check(&self, now: Duration) -> Result<()> {
        if now < *locked(&self.down_until) {
            return Err(Error::refused(ErrorKind::Unavailable, "the server is down"));
        }
        Ok(())
    }
}

/// The calls of one link.
#[derive(Default)]
struct CallCount {
    total: u32,
    /// The calls since `quiet_since`, when something last happened that a client could react to.
    while_quiet: u32,
    quiet_since: Duration,
}

/// No workload needs nearly this many calls on one link.
const MAX_CALLS: u32 = 50_000;

pub(crate) struct Link {
    pub(crate) process: Arc<Process>,
    server: Arc<Availability>,
    scenario: Arc<Scenario>,
    plan: HostPlan,
    has_proxy: bool,
    /// The index of its server among those of the store.
    index: usize,
    server_count: usize,
    habits: Mutex<Habits>,
    random: Mutex<Random>,
    calls: Mutex<CallCount>,
}

impl Link {
    pub(crate) fn new(
        process: Arc<Process>,
        servers: &[Arc<Availability>],
        index: usize,
        scenario: Arc<Scenario>,
        plan: HostPlan,
        seed: u64,
    ) -> Link {
        Link {
            process,
            server: servers[index].clone(),
            scenario,
            plan,
            has_proxy: false,
            index,
            server_count: servers.len(),
            habits: Mutex::default(),
            calls: Mutex::default(),
            random: Mutex::new(Random::new(seed)),
        }
    }

    /// Adds a proxy that may resend a call without the caller's knowledge, as can happen with HTTP.
    pub(crate) fn with_proxy(self) -> Link {
        Link { has_proxy: true, ..self }
    }

    pub(crate) fn is_hostile(&self) -> bool {
        self.scenario.hostility.is_some()
    }

    /// Makes a call. Once it has been sent, a simulated server applies it even if the caller is dropped.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        verb: &'static str,
        operation: &(dyn Fn() -> Operation<T> + Sync),
    ) -> Result<T> {
        if self.scenario.is_real() {
            return self.call_in_place(verb, operation()).await;
        }
        let exchange = async {
            let fate = self.send(verb).await?;
            let delay = match fate {
                Fate::DelayedRequest(delay) => delay,
                Fate::FailedButApplied(delay) => {
                    self.deliver(delay, operation());
                    sleep(self.latency()).await;
                    return Err(broken_connection());
                }
                Fate::Repeated(delay) => {
                    self.deliver(self.plan.latency + delay, operation());
                    Duration::ZERO
                }
                Fate::Resent => {
                    self.deliver(Duration::ZERO, operation());
                    self.plan.latency
                }
                _ => Duration::ZERO,
            };
            let reply = self.deliver(delay, operation()).await.expect("the server panicked");
            self.receive(verb, fate).await?;
            let has_copy = matches!(fate, Fate::Repeated(_) | Fate::Resent);
            match reply {
                // A store must not report "no effect" for a call whose other copy may be applied.
                Err(error) if has_copy && error.kind() == ErrorKind::Unavailable => Err(broken_connection()),
                reply => reply,
            }
        };
        self.process.run(exchange).await
    }

    /// Makes a call that changes nothing, and that the server answers when `change` completes.
    pub(crate) async fn watch<T>(&self, change: impl Future<Output = Result<T>>) -> Result<T> {
        self.call_in_place("watch", change).await
    }

    /// Makes a call that is neither repeated nor continued without its caller, which a real client would not expect.
    pub(crate) async fn call_in_place<T>(
        &self,
        verb: &'static str,
        operation: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let exchange = async {
            let fate = self.send(verb).await?;
            match fate {
                Fate::DelayedRequest(delay) => sleep(self.latency() + delay).await,
                _ => sleep(self.latency()).await,
            }
            self.server.check(self.process.timeline.now())?;
            let reply = operation.await;
            if let Err(error) = &reply {
                self.process.timeline.note_call(self.process.id, format_args!("{verb} fails: {error}"));
            }
            self.receive(verb, fate).await?;
            match fate {
                Fate::FailedButApplied(_) => Err(broken_connection()),
                _ => reply,
            }
        };
        self.process.run(exchange).await
    }

    /// Decides a call's fate, and returns it if the call will reach the server.
    async fn send(&self, verb: &'static str) -> Result<Fate> {
        self.check_process()?;
        self.check_rate(verb);
        if self.server.is_silent.load(Ordering::Relaxed) {
            return pending().await;
        }
        let timeline = &self.process.timeline;
        let fate = self.choose_fate(verb);
        if matches!(fate, Fate::Delivered) {
            timeline.note_call(self.process.id, format_args!("sends {verb} to server {}", self.index));
        } else {
            timeline.note_call(self.process.id, format_args!("sends {verb} to server {}: {fate:?}", self.index));
            self.process.trouble_until(timeline.now() + self.scenario.recovery_time());
        }
        match fate {
            Fate::LostRequest => pending().await,
            Fate::Refused => {
                let error = self.process.symptom().unwrap_or(Symptom::Refused).refusal();
                sleep(self.latency()).await;
                Err(error)
            }
            _ => Ok(fate),
        }
    }

    /// Checks that the client does not spin: while nothing happens, it only polls, renews and backs off.
    fn check_rate(&self, verb: &str) {
        const BURST: f64 = 20.0;
        /// Allows for leases, withdrawals and the waits that a workload does not report.
        const OTHER_CALLERS: u32 = 3;
        let process = &self.process;
        let last_event = process.timeline.last_event();
        let mut calls = locked(&self.calls);
        if last_event != calls.quiet_since {
            calls.quiet_since = last_event;
            calls.while_quiet = 0;
        }
        calls.while_quiet += 1;
        calls.total += 1;
        // This ends the run, because a client that spins may never let the time advance.
        assert!(calls.total <= MAX_CALLS, "p{} has made {MAX_CALLS} calls, the last to {verb}", process.id);
        if self.scenario.is_race() {
            return;
        }

        // A quorum retries a split vote within 40 ms, and a move may join and leave a queue at each poll.
        let scenario = &self.scenario;
        let per_second = if scenario.store.is_quorum() || scenario.second_store.is_some() || scenario.is_real() {
            50.0
        } else {
            20.0
        };
        // During a fault, each withdrawal is repeated for one TTL.
        let since = last_event.saturating_sub(scenario.ttl);
        let had_fault = !process.is_healthy_since(since) || self.server.was_down_since(since);
        let withdrawals = if had_fault { process.withdrawals_since(since) } else { 0 };
        // A failed batch of renewals is split, so each permit may then be renewed separately.
        let renewals = if had_fault { process.held_permits.load(Ordering::Relaxed) } else { 0 };
        let callers = OTHER_CALLERS + process.open_waits.load(Ordering::Relaxed) + withdrawals + renewals;
        // A request of `lock-cas` reads two records.
        let has_cas = scenario.store.is_cas() || scenario.second_store.is_some_and(|store| store.is_cas());
        let calls_per_request = if has_cas { 2 } else { 1 };
        let quiet = process.timeline.now() - last_event;
        let count = calls.while_quiet;
        let limit = f64::from(callers * calls_per_request) * (BURST + per_second * quiet.as_secs_f64());
        assert_progress!(
            f64::from(count) <= limit,
            "p{} made {count} calls in {quiet:?}, the last to {verb}",
            process.id
        );
    }

    fn choose_fate(&self, verb: &'static str) -> Fate {
        if let Some(hostility) = &self.scenario.hostility {
            return self.choose_hostile_fate(hostility, verb);
        }
        if let Some(symptom) = self.process.symptom() {
            return symptom.fate();
        }
        if self.process.is_partitioned() {
            return Fate::LostRequest;
        }
        if self.process.is_refused() {
            if verb == "watch" {
                let timeline = &self.process.timeline;
                timeline.delay_repair_until(timeline.now() + FIRST_SLOW_BACKOFF + self.scenario.step_time());
            }
            return Fate::Refused;
        }
        if let Some(fate) = self.single_fault(verb) {
            return fate;
        }
        let mut random = locked(&self.random);
        if random.below(100) >= self.plan.fault_percent || self.process.timeline.now() >= self.scenario.faults_end {
            return Fate::Delivered;
        }
        Fate::choose_fault(self.scenario.max_delay(), self.has_proxy, &mut random)
    }

    fn choose_hostile_fate(&self, hostility: &Hostility, verb: &'static str) -> Fate {
        let now = self.process.timeline.now();
        if now < Hostility::START {
            return Fate::Delivered;
        }
        if hostility.misses(verb, self.index, self.server_count, now) {
            return Fate::Refused;
        }
        hostility.fate(verb, &mut locked(&self.habits), &mut locked(&self.random))
    }

    /// Returns the call's fate if the run's single fault strikes it.
    fn single_fault(&self, verb: &str) -> Option<Fate> {
        let scenario = &self.scenario;
        let timeline = &self.process.timeline;
        let fault = scenario.single_fault?;
        if !self.plan.is_exposed || !fault.counts(verb) {
            return None;
        }
        let mut timeout = scenario.call_timeout();
        if verb == "release" {
            // The engine extends the timeout of a release once if other releases were answered meanwhile.
            timeout += timeout / 4;
        }
        if timeout >= scenario.ttl && verb == "release" {
            // A release is not repeated after a whole TTL. Its session may have been renewed meanwhile, and must expire.
            timeout += 2 * scenario.ttl;
        }
        // A watch has no timeout, so the waiter's next poll replaces it.
        let noticed_in = if verb == "watch" { scenario.ttl / 2 } else { fault.repair_time(timeout) };
        let first_backoff = Duration::from_millis(50);
        let repair_time = noticed_in + first_backoff + scenario.step_time();
        if !timeline.strikes(fault.after_calls, repair_time) {
            return None;
        }
        if verb == "release" {
            self.process.note_faulty_release(repair_time);
        }
        self.process.note(format!("has the only fault, in {verb}; it is over at {:.3?}", timeline.repaired_at()));
        self.process.refuse_until(timeline.now() + fault.reconnect_time);
        Some(fault.fate)
    }

    fn deliver<T: Send + 'static>(&self, delay: Duration, operation: Operation<T>) -> JoinHandle<Result<T>> {
        let server = self.server.clone();
        let timeline = self.process.timeline.clone();
        let ambush = match &self.scenario.hostility {
            Some(hostility) if !delay.is_zero() => hostility.ambush(&mut locked(&self.random)),
            _ => None,
        };
        let arrival = sleep(if ambush.is_some() { self.latency() } else { self.latency() + delay });
        if delay > self.scenario.ttl {
            timeline.reach(RarePath::CallAppliedLate);
        }
        tokio::spawn(async move {
            arrival.await;
            if let Some(ambush) = ambush {
                lie_in_wait(ambush, &timeline).await;
            }
            server.check(timeline.now())?;
            let reply = operation.await;
            timeline.server_changed.notify_waiters();
            reply
        })
    }

    /// Completes when the reply has arrived, which may be never.
    async fn receive(&self, verb: &str, fate: Fate) -> Result<()> {
        match fate {
            Fate::LostReply => pending().await,
            Fate::DelayedReply(delay) => sleep(self.latency() + delay).await,
            _ => sleep(self.latency()).await,
        }
        if self.process.is_partitioned() {
            pending::<()>().await;
        }
        self.process.timeline.note_call(self.process.id, format_args!("receives the reply to {verb}"));
        self.process.note_answer();
        self.check_process()
    }

    /// Fails if the process has crashed. The library's tasks outlive it, and must neither call nor act on a reply.
    fn check_process(&self) -> Result<()> {
        if self.process.phase() == Phase::Crashed {
            // A final error ends that background work soonest.
            return Err(Error::refused(ErrorKind::Closed, "the process has crashed"));
        }
        Ok(())
    }

    /// The time that one message takes. It varies, so messages can overtake each other.
    fn latency(&self) -> Duration {
        self.plan.latency - locked(&self.random).duration_below(self.plan.latency / 4)
    }
}

async fn lie_in_wait(ambush: Ambush, timeline: &Timeline) {
    let confirmed = async {
        for _ in 0..ambush.confirmations {
            timeline.guard_confirmed.notified().await;
        }
    };
    if timeout(ambush.limit, confirmed).await.is_ok() {
        timeline.reach(AMBUSHED);
    }
}

fn broken_connection() -> Error {
    Error::new(ErrorKind::Unavailable, Effect::Unknown, "the connection broke")
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").field("process", &self.process.id).finish_non_exhaustive()
    }
}
