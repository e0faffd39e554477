//! [`Tenure`]: one lease from its grant to its release, and the rules for it.
//!
//! A release reports a lost lease, and never reports a valid one as lost. It may succeed after a break if the process
//! had a fault, because a late request can bring the lease back. False losses are not checked in a run with data loss.
//!
//! A healthy process's lease starts with a quarter of the TTL or more, is kept, and is released, whatever other clients
//! do. An earlier fault excuses no loss once its effect has been over for a TTL. The process learns of a break at its
//! next renewal or release.
//!
//! In a run with one fault, no lease is lost. But an idle session may be granted with under a quarter of its TTL, and
//! expire before the fault is repaired. If the wait has met that fault, validity at the grant is checked only if the
//! TTL is at least twice the call timeout.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::contention::Observation;
use lock_conformance::history::ObservedLease;
use lock_core::kit::locked;
use lock_core::{Error, ErrorKind, FencingToken, Holder, LossReason, Result, Share, Validity};
use tokio::time::timeout;

use crate::audit::{Audit, Expectation};
use crate::failure::{assert_safe, assert_timely};
use crate::process::{Phase, Process};
use crate::scenario::{IncidentKind, StoreKind};
use crate::terms::Terms;
use crate::timeline::RarePath;
use crate::world::World;

/// The record of a lease. Drop it together with its guard, or call [`release`](Tenure::release).
pub(crate) struct Tenure {
    world: Arc<World>,
    process: Arc<Process>,
    guard: Validity,
    token: FencingToken,
    observation: Observation,
    terms: Terms,
    /// The end of its maximum hold time or fixed TTL.
    ends_at: Option<Duration>,
    /// Its first deadline, if a fault left it with under a quarter of the TTL on an idle session.
    aged_deadline: Option<Duration>,
    pub(crate) audit: Arc<Audit>,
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
        terms: Terms,
    ) -> Tenure {
        let now = world.now();
        let left = guard.remaining();
        process.note(format!(
            "holds {} as {share:?} with token {} until {:.3?}",
            guard.name(),
            token.number(),
            now + left
        ));
        process.note_grant();
        let length = if terms.is_fixed { Some(left.min(terms.at_most.unwrap_or(left))) } else { terms.at_most };
        let ends_at = length.map(|length| now + length);
        let expected = Expectation {
            token: Some(token.number()),
            lock_delay: terms.lock_delay,
            is_renewed: !terms.is_fixed,
            ends_at,
        };
        let audit = Audit::start(world, process, guard, share, expected);
        world.progress().begin_hold(guard, share);
        let lease =
            ObservedLease { token: token.number(), share, invoked, returned: world.now(), ..Default::default() };
        let observation = Observation {
            name: guard.name().clone(),
            realm: token.realm().clone(),
            holder: guard.holder(),
            conversions: 0,
            lease,
        };
        // A single fault may strike the renewal of an idle session at its grant. The background task repeats it, but
        // the session may expire first.
        let had_fault = !world.is_healthy_since(process, invoked);
        let is_nearly_expired = left < guard.ttl() / 4;
        let is_aged = world.scenario.store == StoreKind::IdleSessions && had_fault && is_nearly_expired;
        let mut tenure = Tenure {
            world: world.clone(),
            process: process.clone(),
            guard: guard.validity(),
            token: token.clone(),
            observation,
            terms,
            ends_at,
            aged_deadline: is_aged.then_some(now + left),
            audit,
        };
        tenure.observe();
        // Validity counts from the request, so a lost reply can also cost most of a short TTL.
        let may_be_late = world.scenario.has_short_ttl() && had_fault;
        if tenure.must_be_kept() && ends_at.is_none() && !is_aged && !may_be_late {
            assert_timely!(!is_nearly_expired, "p{} was granted {} with {left:?} left", process.id, guard.name());
        }
        tenure
    }

    /// True if nothing excuses the loss of this lease. What other clients do is no excuse.
    fn must_be_kept(&self) -> bool {
        let world = &self.world;
        let is_broken = world.safety().is_broken(self.guard.holder());
        let is_due = self.ends_at.is_some_and(|ends_at| world.now() + world.tolerance() >= ends_at);
        let is_excused = is_broken || is_due || self.has_expired_before_repair();
        // A lease that has been renewed since a fault's effect ended has survived that fault.
        let ended = self.audit.lost_at().unwrap_or(world.now());
        let since = self.observation.lease.invoked.max(ended.saturating_sub(self.guard.ttl()));
        !is_excused && world.must_keep_leases(&self.process, since)
    }

    /// True if its aged session has reached its first deadline while the fault could still prevent a renewal.
    fn has_expired_before_repair(&self) -> bool {
        let Some(deadline) = self.aged_deadline else { return false };
        let world = &self.world;
        let lost_at = self.audit.lost_at().unwrap_or(world.now());
        deadline < world.timeline.repaired_at() && lost_at.abs_diff(deadline) <= world.tolerance()
    }

    /// Describes what the holder must be told if it releases the lease now.
    pub(crate) fn ending(&self) -> Ending {
        let world = &self.world;
        let invoked = self.observation.lease.invoked;
        Ending {
            world: world.clone(),
            process: self.process.clone(),
            audit: self.audit.clone(),
            holder: self.guard.holder(),
            invoked,
            valid_until: world.now() + self.guard.remaining().saturating_sub(world.max_drift()),
            loss: self.guard.check().err(),
            must_be_kept: self.must_be_kept(),
            // A late request of a faulty link could bring the lease back.
            is_gone: self.audit.is_gone() && world.is_healthy_since(&self.process, invoked),
            has_hold: self.terms.hold_at_least.is_some(),
        }
    }

    /// Records lower bounds for the lease's validity and expiry.
    fn observe(&mut self) {
        // Read first, so that the bounds hold in real time too.
        let now = self.world.now();
        if self.guard.is_valid() {
            let lease = &mut self.observation.lease;
            lease.believed_until = now;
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
            assert_timely!(!self.must_be_kept(), "no fault excuses the loss of {}: {reason}", self.audit);
            timeline.sleep_until(end).await;
        } else if time > self.guard.ttl() && self.world.progress().has_waiters(self.guard.name(), share) {
            timeline.reach(RarePath::RenewedBesideWaiters);
        }
        self.observe();
        self.world.progress().check_idle_time(self.guard.name(), share);
        if !self.world.safety().finish(&self.guard, share, &self.token, seen) {
            timeline.reach(RarePath::StaleAccessFenced);
        }
    }

    /// Awaits the release of the guard, and checks its result.
    pub(crate) async fn release(mut self, release: impl Future<Output = Result<()>>) {
        self.observe();
        let ending = self.ending();
        drop(self);
        Ending::check(&[ending], release.await.as_ref().err());
    }
}

/// The state of a lease just before its release.
pub(crate) struct Ending {
    world: Arc<World>,
    process: Arc<Process>,
    pub(crate) audit: Arc<Audit>,
    holder: Holder,
    invoked: Duration,
    valid_until: Duration,
    pub(crate) loss: Option<LossReason>,
    must_be_kept: bool,
    /// The servers no longer have the lease, whether or not the guard knows that.
    is_gone: bool,
    has_hold: bool,
}

impl Ending {
    /// Checks the result of the call that has released these leases together.
    pub(crate) fn check(endings: &[Ending], error: Option<&Error>) {
        let first = &endings[0];
        if let Some(error) = error {
            first.process.note(format!("failed to release: {error}"));
            let is_explained = endings.iter().any(|ending| ending.explains(error));
            assert_timely!(is_explained, "nothing explains that the release of {} failed: {error}", first.audit);
        }
        for ending in endings {
            ending.check_report(error);
        }
    }

    /// Allows success although the lease is gone, for a call that does not report an unconfirmed release.
    pub(crate) fn allow_unconfirmed(&mut self) {
        // A slow real store may answer after the call has returned.
        self.is_gone &= self.is_healthy() && !self.world.scenario.is_real();
    }

    fn is_healthy(&self) -> bool {
        self.world.is_healthy_since(&self.process, self.invoked)
    }

    fn explains(&self, error: &Error) -> bool {
        let world = &self.world;
        if world.safety().is_broken(self.holder) || world.now() >= self.valid_until {
            return true;
        }
        if error.kind() == ErrorKind::Lost {
            world.scenario.has_incident(IncidentKind::DataLoss)
        } else {
            !self.is_healthy()
        }
    }

    fn check_report(&self, error: Option<&Error>) {
        let audit = &self.audit;
        let reports_loss = error.is_some_and(|error| error.kind() == ErrorKind::Lost);
        match self.loss {
            // The store still has the lease.
            Some(LossReason::ShutDown) => {}
            Some(reason) => {
                assert_safe!(reports_loss, "{audit} was lost ({reason}), but its release returned {error:?}");
                assert_timely!(!self.must_be_kept, "no fault excuses the loss of {audit}: {reason}");
            }
            // A retry cannot tell a break from the minimum hold that its first attempt may have written.
            None if self.has_hold && !self.is_healthy() => {}
            None => assert_safe!(!self.is_gone || error.is_some(), "{audit} was broken, but its release succeeded"),
        }
    }
}

impl Drop for Tenure {
    fn drop(&mut self) {
        let name = &self.observation.name;
        self.world.progress().end_hold(&self.guard, self.observation.lease.share);
        if self.process.phase() == Phase::Crashed {
            // Nothing is released, so the next grant must wait for the expiry.
            self.world.timeline.reach(RarePath::CrashedWhileHolding);
            return;
        }
        if self.audit.lost_at().is_some_and(|lost_at| self.process.was_paused_since(lost_at)) {
            self.world.timeline.reach(RarePath::PausedPastValidity);
        }
        if self.process.phase() == Phase::Closing {
            *locked(&self.world.last_drop_after_close) = Some(self.world.now());
        }
        self.process.note_departure();
        self.process.note(format!("releases {name}"));
        self.world.safety().note_drop(self.observation.holder, self.world.now());
    }
}
