//! [`Tenure`]: one lease from its grant to its release, and the rules for it.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::contention::Observation;
use lock_conformance::history::ObservedLease;
use lock_core::kit::locked;
use lock_core::{ErrorKind, FencingToken, Result, Share, Validity};
use tokio::time::timeout;

use crate::process::{Phase, Process};
use crate::scenario::IncidentKind;
use crate::timeline::RarePath;
use crate::world::World;

/// The record of a renewed lease. Drop it together with its guard, or call [`release`](Tenure::release).
pub(crate) struct Tenure {
    world: Arc<World>,
    process: Arc<Process>,
    guard: Validity,
    token: FencingToken,
    observation: Observation,
}

impl Tenure {
    /// Records a guard that has just been returned by a call that began at `invoked`.
    pub(crate) fn begin(
        world: &Arc<World>,
        process: &Arc<Process>,
        guard: &Validity,
        token: &FencingToken,
        share: Share,
        invoked: Duration,
    ) -> Tenure {
        process.note(format!("holds {} as {share:?} with token {}", guard.name(), token.number()));
        world.safety().note_guard(guard, share);
        world.progress().begin_hold(guard.name(), share);
        let lease =
            ObservedLease { token: token.number(), share, invoked, returned: world.now(), ..Default::default() };
        let observation = Observation {
            name: guard.name().clone(),
            realm: token.realm().clone(),
            holder: guard.holder(),
            conversions: 0,
            lease,
        };
        let mut tenure = Tenure {
            world: world.clone(),
            process: process.clone(),
            guard: guard.validity(),
            token: token.clone(),
            observation,
        };
        tenure.observe();
        if tenure.must_be_kept() {
            let left = guard.remaining();
            assert!(left >= guard.ttl() / 4, "a healthy process was granted {} with {left:?} left", guard.name());
        }
        tenure
    }

    /// True if nothing excuses the loss of this lease. What other clients do is no excuse.
    fn must_be_kept(&self) -> bool {
        let is_broken = self.world.safety().is_broken(self.guard.holder());
        !is_broken && self.world.is_healthy_since(&self.process, self.observation.lease.invoked)
    }

    /// Records lower bounds for the lease's validity and expiry.
    fn observe(&mut self) {
        if self.guard.is_valid() {
            let lease = &mut self.observation.lease;
            lease.believed_until = self.world.now();
            lease.expires = lease.expires.max(lease.believed_until + self.guard.remaining());
        }
        self.world.safety().note_lease(&self.observation);
    }

    /// Reads the resource, works for `time`, and writes. It writes even after a loss, which the fence must make harmless.
    pub(crate) async fn work(&mut self, time: Duration) {
        let timeline = self.world.timeline.clone();
        let share = self.observation.lease.share;
        let end = timeline.now() + time;
        let seen = self.world.safety().read(&self.guard, share, &self.token);
        if let Ok(reason) = timeout(time, self.guard.lost()).await {
            let name = self.guard.name();
            self.process.note(format!("has lost {name}: {reason}"));
            timeline.reach(RarePath::LeaseLost);
            assert!(!self.must_be_kept(), "p{} is healthy, but lost {name}: {reason}", self.process.id);
            timeline.sleep_until(end).await;
        } else if time > self.guard.ttl() && self.world.progress().has_waiters(self.guard.name(), share) {
            timeline.reach(RarePath::RenewedBesideWaiters);
        }
        if timeline.now() > end + self.guard.ttl() {
            timeline.reach(RarePath::PausedPastValidity);
        }
        self.observe();
        if !self.world.safety().finish(&self.guard, share, &self.token, seen) {
            timeline.reach(RarePath::StaleAccessFenced);
        }
    }

    /// Awaits the release of the guard, and checks its result.
    pub(crate) async fn release(mut self, release: impl Future<Output = Result<()>>) {
        let world = self.world.clone();
        let process = self.process.clone();
        let name = self.guard.name().clone();
        let holder = self.guard.holder();
        let invoked = self.observation.lease.invoked;
        let valid_until = world.now() + self.guard.remaining().saturating_sub(world.max_drift());
        self.observe();
        drop(self);

        let Err(error) = release.await else { return };
        process.note(format!("failed to release {name}: {error}"));
        if world.safety().is_broken(holder) {
            return;
        }
        assert!(!world.is_healthy_since(&process, invoked), "p{} is healthy, but its release failed", process.id);
        let was_held = world.now() < valid_until && !world.scenario.has_incident(IncidentKind::DataLoss);
        assert!(!was_held || error.kind() != ErrorKind::Lost, "the release of a valid lease reported: {error}");
    }
}

impl Drop for Tenure {
    fn drop(&mut self) {
        let name = &self.observation.name;
        self.world.progress().end_hold(name, self.observation.lease.share);
        if self.process.phase() == Phase::Crashed {
            // Nothing is released, so the next grant must wait for the expiry.
            self.world.timeline.reach(RarePath::CrashedWhileHolding);
            return;
        }
        if self.process.phase() == Phase::Closing {
            *locked(&self.world.last_drop_after_close) = Some(self.world.now());
        }
        self.process.note(format!("releases {name}"));
        self.world.safety().note_drop(self.observation.holder, self.world.now());
    }
}
