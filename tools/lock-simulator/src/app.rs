//! [`App`]: what a workload sees of its process.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::contention::Held;
use lock_core::{Expiry, Holder, LockGuard, Locks, Result, Share, Suspender, Validity};

use crate::audit::{Audit, Expectation};
use crate::deployment::Deployment;
use crate::failure::assert_timely;
use crate::process::{Phase, Process};
use crate::rules::Demand;
use crate::tenure::Tenure;
use crate::terms::Terms;
pub(crate) use crate::waiting::Patience;
use crate::waiting::Waiting;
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
        let held = self.wait(name, share, patience, acquire).await?;
        let tenure = Tenure::begin(&self.world, &self.process, &held, &held.token(), share, invoked, Terms::default());
        Some((held, tenure))
    }

    /// Records a lock that [`wait`](App::wait) has just returned.
    pub(crate) fn tenure(&self, guard: &LockGuard, invoked: Duration) -> Tenure {
        self.tenure_with(guard, invoked, Terms::default())
    }

    /// Records the locks that one call has returned together.
    pub(crate) fn tenures(&self, guards: &[LockGuard], invoked: Duration) -> Vec<Tenure> {
        guards.iter().map(|guard| self.tenure(guard, invoked)).collect()
    }

    pub(crate) fn tenure_with(&self, guard: &LockGuard, invoked: Duration, terms: Terms) -> Tenure {
        Tenure::begin(&self.world, &self.process, guard, guard.token_if_any().unwrap(), Share::Lock, invoked, terms)
    }

    /// True if all of this process's stores accept `as_holder`.
    pub(crate) fn accepts_supplied_holders(&self) -> bool {
        let is_refused = self.deployment.sides().iter().any(|&side| self.world.servers(side).refuses_reused_holders());
        !is_refused && matches!(self.locks.guarantees().expiry, Some(Expiry::Ttl(_)))
    }

    /// Tells the rules that this process is about to acquire with a supplied ID, whose earlier leases have ended.
    pub(crate) fn reuse_holder(&self, holder: Holder) {
        self.world.safety().forget_past_breaks(holder, self.world.now());
    }

    /// Applies only the rules of safety to a guard that has no [`Tenure`].
    pub(crate) fn audit(&self, guard: &Validity, share: Share) -> Arc<Audit> {
        Audit::start(&self.world, &self.process, guard, share, Expectation::default())
    }

    /// Awaits a call that only a fault or closing may fail.
    pub(crate) async fn call<T>(&self, call: impl Future<Output = Result<T>>) -> Option<T> {
        let invoked = self.world.now();
        let result = call.await;
        if let Err(error) = &result {
            let is_excused = !self.is_running() || !self.world.is_healthy_since(&self.process, invoked);
            assert_timely!(is_excused, "a call of p{} failed without any fault: {error}", self.process.id);
        }
        result.ok()
    }

    pub(crate) fn begin_wait(&self, names: &[&str], share: Share, demand: Demand, patience: Patience) -> Waiting {
        Waiting::begin(&self.world, &self.process, self.round_trip, names, share, demand, patience)
    }

    /// Awaits a call that acquires this name, and checks how it ends. A [`Patience::Limit`] must already be applied.
    pub(crate) async fn wait<T>(
        &self,
        name: &str,
        share: Share,
        patience: Patience,
        acquire: impl Future<Output = Result<T>>,
    ) -> Option<T> {
        self.begin_wait(&[name], share, Demand::One, patience).run(acquire).await
    }
}
