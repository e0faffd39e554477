//! [`Reentry`]: a reentrant call inside work that holds its name, until it has its turn.

use std::future::pending;
use std::time::Duration;

use super::acquisition::Acquisition;
use super::held_lease::HeldLease;
use super::level::{Level, Turn};
use super::validity::Revocation;
use crate::types::{Error, HeldBy, Result, Share};
use crate::{observe, runtime};

pub(crate) struct Reentry {
    enclosing: Level,
    share: Share,
    wait_limit: Option<Duration>,
}

impl Reentry {
    /// Returns `None` if no work around the calling code holds the name, so that the call is an ordinary one.
    pub(super) fn find(wanted: &Acquisition<'_>) -> Result<Option<Reentry>> {
        let name = wanted.name.as_ref().map_err(Clone::clone)?;
        let Some(enclosing) = Level::innermost(wanted.owner.engine(), name) else { return Ok(None) };
        if wanted.share.is_exclusive() && !enclosing.share().is_exclusive() {
            return Err(Error::invalid_config(format!(
                "cannot re-enter \"{name}\" as a writer, because the enclosing work holds it as a reader; take the \
                 write lock there"
            )));
        }
        warn_of_missing_protections(wanted, enclosing.lease());
        Ok(Some(Reentry { enclosing, share: wanted.share, wait_limit: wanted.options.wait }))
    }

    /// Takes a turn without waiting for another re-entry.
    pub(crate) async fn try_turn(&self) -> Result<Option<Turn<'_>>> {
        // Without this, a loop of re-entries would starve other tasks.
        tokio::task::coop::consume_budget().await;
        let lease = self.enclosing.lease();
        lease.validity().require()?;
        if self.enclosing.has_ended() {
            return Err(lease.reentry_loss());
        }
        Ok(self.enclosing.try_turn(self.share))
    }

    /// Waits for a turn, up to the wait limit.
    pub(crate) async fn turn(&self) -> Result<Turn<'_>> {
        if let Some(turn) = self.try_turn().await? {
            return Ok(turn);
        }
        let lease = self.enclosing.lease();
        let validity = lease.validity();
        // A shutdown is reported only with the turn. An earlier error would make `try_join!` drop a running re-entry.
        tokio::select! {
            biased;
            reason = validity.lost_with(Revocation::IsIgnored) => Err(validity.loss_error(reason)),
            () = self.enclosing.ended() => {
                validity.require()?;
                Err(lease.reentry_loss())
            }
            turn = self.enclosing.turn(self.share) => {
                validity.require()?;
                Ok(turn)
            }
            error = runtime::on_any_runtime(self.limit_reached()) => Err(error),
            never = runtime::on_any_runtime(self.enclosing.watch().warn_if_stalled(validity)) => match never {},
        }
    }

    async fn limit_reached(&self) -> Error {
        let Some(limit) = self.wait_limit else { return pending().await };
        let lease = self.enclosing.lease();
        let clock = &lease.engine().clock;
        clock.sleep_until(clock.now().after(limit)).await;

        let claim = lease.claim();
        let name = claim.name();
        let text = format!("\"{name}\" is in use by another re-entry of this work, and was not free within {limit:?}");
        let by = HeldBy {
            info: Some(claim.info().clone()),
            share: claim.share(),
            token: lease.token().cloned(),
            ..HeldBy::holder(claim.holder())
        };
        Error::contended(text, Some(by))
    }
}

/// Warns of each setting that asks for more than the lease has, once for each handle. A re-entry cannot add to a lease.
fn warn_of_missing_protections(wanted: &Acquisition<'_>, lease: &HeldLease) {
    let options = wanted.options;
    let claim = lease.claim();
    let warn = |setting| {
        if wanted.owner.note_ignored(setting) {
            observe::reentry_setting_ignored(claim.name(), setting);
        }
    };
    if options.write_mark.is_some() && lease.marked.is_none() {
        warn("detect_abandonment");
    }
    if options.hold_at_least.is_some_and(|hold| hold > claim.minimum_hold()) {
        warn("hold_at_least");
    }
    if options.at_most.is_some_and(|limit| limit < longest_remaining_hold(lease)) {
        warn("at_most");
    }
    if options.lock_delay > claim.lock_delay() {
        warn("lock_delay");
    }
    if options.fixed && !claim.is_fixed() {
        warn("fixed");
    }
}

/// How long the lease can last from now, with every renewal.
fn longest_remaining_hold(lease: &HeldLease) -> Duration {
    if lease.claim().is_fixed() {
        return lease.validity().remaining();
    }
    lease.engine().clock.until(lease.claim().deadline().moment())
}
