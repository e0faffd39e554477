//! [`App`]: what a workload sees of its process, and the rules for one wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use lock_conformance::Random;
use lock_conformance::contention::Held;
use lock_core::{Error, ErrorKind, LockGuard, LockName, LockStore, Locks, Result, Share, Suspender};

use crate::process::{Phase, Process};
use crate::rules::Wait;
use crate::scenario::{IncidentKind, Scenario, StoreKind};
use crate::stores::{Deployment, Side};
use crate::tenure::Tenure;
use crate::timeline::RarePath;
use crate::world::World;

#[derive(Clone)]
pub(crate) struct App {
    pub(crate) world: Arc<World>,
    pub(crate) process: Arc<Process>,
    pub(crate) locks: Locks,
    pub(crate) deployment: Deployment,
    pub(crate) round_trip: Duration,
    /// Sets the time of day of `locks`.
    pub(crate) clock: Suspender,
}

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

impl App {
    pub(crate) fn is_running(&self) -> bool {
        self.process.phase() == Phase::Running
    }

    /// Closes the handle, although the process's tasks may still be waiting or working.
    pub(crate) async fn close(&self) {
        self.process.note("closes");
        self.process.begin_closing();
        self.process.run(self.locks.close()).await;
        self.process.note("has closed");
    }

    /// Acquires any share of a name. Returns `None` after a failure that the rules allow.
    pub(crate) async fn acquire(&self, name: &str, share: Share, patience: Patience) -> Option<(Held, Tenure)> {
        let invoked = self.world.now();
        let locks = &self.locks;
        let acquire = async {
            let rw_lock = || patience.apply(locks.rw_lock(name), lock_core::RwLock::wait);
            match share {
                Share::Read => rw_lock().read().await.map(Held::Read),
                Share::Write => rw_lock().write().await.map(Held::Lock),
                Share::Permit(permits) => {
                    let semaphore = patience.apply(locks.semaphore(name, permits.get()), lock_core::Semaphore::wait);
                    semaphore.acquire().await.map(Held::Permit)
                }
                _ => patience.apply(locks.lock(name), lock_core::Lock::wait).acquire().await.map(Held::Lock),
            }
        };
        let held = self.wait(&[name], share, patience, acquire).await?;
        let tenure = Tenure::begin(&self.world, &self.process, &held, &held.token(), share, invoked);
        Some((held, tenure))
    }

    /// Records a lock that [`wait`](App::wait) has just returned.
    pub(crate) fn tenure(&self, guard: &LockGuard, invoked: Duration) -> Tenure {
        Tenure::begin(&self.world, &self.process, guard, guard.token_if_any().unwrap(), Share::Lock, invoked)
    }

    /// Awaits a call that acquires these names, and checks how it ends. A [`Patience::Limit`] must already be applied.
    pub(crate) async fn wait<T>(
        &self,
        names: &[&str],
        share: Share,
        patience: Patience,
        acquire: impl Future<Output = Result<T>>,
    ) -> Option<T> {
        self.process.note(format!("waits for {} as {share:?}, {patience:?}", names.join(" and ")));
        let mut waiting = Waiting::begin(self, names, share);
        let acquire = Box::pin(acquire);
        let result = match patience {
            Patience::Timeout(time) => tokio::time::timeout(time, acquire).await.ok(),
            Patience::Unlimited | Patience::Limit(_) => Some(acquire.await),
        };
        waiting.is_served = matches!(result, Some(Ok(_)));
        for name in &waiting.names {
            self.world.progress().check_end(name, &waiting.wait, waiting.is_served);
        }
        match result {
            Some(Ok(guard)) => return Some(guard),
            Some(Err(error)) => {
                self.process.note(format!("failed to acquire {}: {:?}", names[0], error.kind()));
                self.check_error(&waiting, patience, &error).await;
            }
            None => self.process.note(format!("stops waiting for {}", names[0])),
        }
        None
    }

    async fn check_error(&self, waiting: &Waiting<'_>, patience: Patience, error: &Error) {
        let world = &self.world;
        let start = waiting.wait.start;
        let waited = world.now() - start;
        // A fast clock ends a wait early.
        let is_due = matches!(patience, Patience::Limit(limit) if waited + 3 * world.max_drift() >= limit);
        match error.kind() {
            ErrorKind::Closed if !self.is_running() => world.timeline.reach(RarePath::ClosedWhileWaiting),
            ErrorKind::Contended if !error.is_retryable() => self.check_eviction(waiting).await,
            ErrorKind::Contended => assert!(is_due, "a wait with {patience:?} ended after {waited:?}: {error}"),
            ErrorKind::Unavailable | ErrorKind::TimedOut if is_due && self.may_outlive_session(waited) => {}
            ErrorKind::Unavailable if self.may_be_learning_seats(patience) => {}
            ErrorKind::Unavailable | ErrorKind::TimedOut => {
                assert!(start < world.scenario.settled_at(), "an acquire failed without any fault: {error}");
            }
            _ => panic!("neither contention nor a fault explains {error:?}"),
        }
    }

    /// After a quorum has lost data, an idle handle learns the new seats only from a request that fails. Returns true
    /// if the wait limit may leave no time to form the quorum and repeat that request.
    fn may_be_learning_seats(&self, patience: Patience) -> bool {
        let is_short = matches!(patience, Patience::Limit(limit) if limit < 10 * self.round_trip);
        is_short && self.world.scenario.has_incident(IncidentKind::DataLoss)
    }

    /// An idle session may expire just as its waiter is granted. The waiter asks again, unless its wait limit has passed.
    /// Returns true if a wait of this length can have outlasted its session, which had half of its TTL at the start.
    fn may_outlive_session(&self, waited: Duration) -> bool {
        let world = &self.world;
        let is_idle = world.sides().iter().any(|&side| world.servers(side).kind == StoreKind::IdleSessions);
        is_idle && waited >= world.scenario.ttl / 2
    }

    async fn check_eviction(&self, waiting: &Waiting<'_>) {
        self.world.timeline.reach(RarePath::WaiterEvicted);
        // Only a memory store can be read at this very instant, because its calls never wait.
        let [store] = self.world.servers(Side::First).memory_stores() else { return };
        let [name] = waiting.names.as_slice() else { return };
        let has_one_store = self.world.scenario.second_store.is_none();
        if has_one_store && self.world.is_healthy_since(&self.process, waiting.wait.start) {
            let space = waiting.wait.share.space();
            let mut entries = store.inspect(name, space).await.unwrap();
            entries.extend(store.waiters(name, space).await.unwrap());
            self.world.evictions().check_return(space, name, self.process.name(), &entries);
        }
    }
}

/// Shows a wait to the rules of progress until it is dropped.
struct Waiting<'a> {
    app: &'a App,
    names: Vec<LockName>,
    wait: Wait,
    is_served: bool,
}

impl<'a> Waiting<'a> {
    fn begin(app: &'a App, names: &[&str], share: Share) -> Waiting<'a> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let wait = Wait {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            process: app.process.id,
            round_trip: app.round_trip,
            share,
            start: app.world.now(),
            is_for_set: names.len() > 1,
        };
        let names: Vec<_> = names.iter().map(|name| LockName::new(name).unwrap()).collect();
        for name in &names {
            app.world.progress().begin_wait(name, &wait);
        }
        Waiting { app, names, wait, is_served: false }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if self.app.process.phase() == Phase::Crashed {
            self.app.world.timeline.reach(RarePath::CrashedWhileWaiting);
        }
        for name in &self.names {
            self.app.world.progress().end_wait(name, &self.wait, self.is_served);
        }
    }
}
