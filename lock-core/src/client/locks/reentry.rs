//! [`Reentry`]: a reentrant call inside work that holds its name, until it has its turn.

use std::future::pending;
use std::time::Duration;

use super::acquisition::Acquisition;
use super::held_lease::HeldLease;
use super::level::{Level, Turn};
use super::options::LockOptions;
use super::validity::Revocation;
use crate::support::runtime;
use crate::types::{Error, HeldBy, Result, Share};

pub(crate) struct Reentry {
    enclosing: Level,
    share: Share,
    wait_limit: Option<Duration>,
    at_most: Option<Duration>,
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
        let options = wanted.options;
        if let Some(setting) = missing_protection(options, enclosing.lease()) {
            return Err(Error::invalid_config(format!(
                "cannot re-enter \"{name}\" with {setting}, because the enclosing work's lease has less; put that \
                 setting on the outermost call"
            )));
        }
        Ok(Some(Reentry { enclosing, share: wanted.share, wait_limit: options.wait, at_most: options.at_most }))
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
        Ok(self.enclosing.try_turn(self.share).map(|turn| turn.at_most(self.at_most)))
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
                Ok(turn.at_most(self.at_most))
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

/// The first setting that asks for more than the lease has. A re-entry cannot add to a lease.
fn missing_protection(options: &LockOptions, lease: &HeldLease) -> Option<&'static str> {
    let claim = lease.claim();
    if options.write_mark.is_some() && lease.marked.is_none() {
        return Some("detect_abandonment");
    }
    if options.hold_at_least.is_some_and(|hold| hold > claim.minimum_hold()) {
        return Some("hold_at_least");
    }
    if options.lock_delay > claim.lock_delay() {
        return Some("lock_delay");
    }
    if options.fixed && !claim.is_fixed() {
        return Some("fixed");
    }
    None
}
