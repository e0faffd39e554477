//! [`first_loss`]: watches many leases, at a cost per poll that does not depend on their number.
//!
//! A lease is lost in one of two ways. Somebody ends it, which signals a change, and only that lease is then checked.
//! Or its time passes, which cannot happen before the earliest deadline of the set, so a poll compares the clock with
//! only that one. It reads the clock instead of trusting a timer, because timers fire late after a pause of the process.
//!
//! Nothing here uses `select!`, which skips its branches once the task has used up tokio's budget. The work's next step
//! would then run unchecked.

use std::future::{pending, poll_fn};
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};

use super::validity::{Revocation, Validity};
use crate::support::runtime;
use crate::types::{Clock, LossReason, Moment};

/// Waits until one of the leases is lost. Every poll notices a loss, even if nothing has woken the task.
pub(super) fn first_loss<'a>(
    leases: impl Iterator<Item = &'a Validity>,
    revocation: Revocation,
) -> impl Future<Output = LossReason> {
    // Leases of different handles can follow different clocks.
    let mut watches: Vec<Watch<'a>> = Vec::new();
    for lease in leases {
        let clock = lease.session().clock();
        let known = watches.iter().position(|watch| watch.clock.has_time_of(clock));
        if known.is_none() {
            watches.push(Watch::new(clock, revocation));
        }
        let index = known.unwrap_or(watches.len() - 1);
        watches[index].add(lease);
    }
    runtime::on_any_runtime(poll_fn(move |context| {
        match watches.iter_mut().find_map(|watch| watch.poll_loss(context)) {
            Some(reason) => Poll::Ready(reason),
            None => Poll::Pending,
        }
    }))
}

/// The leases that follow one clock.
struct Watch<'a> {
    clock: &'a Clock,
    revocation: Revocation,
    leases: Vec<&'a Validity>,
    /// The next change of each lease.
    changes: FuturesUnordered<BoxFuture<'a, &'a Validity>>,
    /// No lease expires before this. After renewals it is too early, which costs one check of all leases.
    earliest: Moment,
    timer: BoxFuture<'a, ()>,
}

impl<'a> Watch<'a> {
    fn new(clock: &'a Clock, revocation: Revocation) -> Watch<'a> {
        Watch {
            clock,
            revocation,
            leases: Vec::new(),
            changes: FuturesUnordered::new(),
            // This has passed, so the first poll checks all leases.
            earliest: Moment::from_nanos(0),
            timer: Box::pin(pending()),
        }
    }

    fn add(&mut self, lease: &'a Validity) {
        self.leases.push(lease);
        self.subscribe(lease);
    }

    fn subscribe(&mut self, lease: &'a Validity) {
        self.changes.push(Box::pin(lease.changed(self.revocation).map(move |()| lease)));
    }

    fn expect_expiry_at(&mut self, moment: Moment) {
        self.earliest = moment;
        self.timer = Box::pin(self.clock.sleep_until(moment));
    }

    /// Returns the reason if a lease is lost. Otherwise the task is woken when one may be.
    fn poll_loss(&mut self, context: &mut Context<'_>) -> Option<LossReason> {
        while let Poll::Ready(Some(lease)) = self.changes.poll_next_unpin(context) {
            // Subscribed before the check, so that a change in between is not missed.
            self.subscribe(lease);
            if let Some(reason) = lease.loss_with(self.revocation) {
                return Some(reason);
            }
            // A maximum hold time moves a deadline forward.
            if lease.valid_until() < self.earliest {
                self.expect_expiry_at(lease.valid_until());
            }
        }
        while self.earliest <= self.clock.now() || self.timer.poll_unpin(context).is_ready() {
            if let Some(reason) = self.leases.iter().find_map(|lease| lease.loss_with(self.revocation)) {
                return Some(reason);
            }
            let earliest = self.leases.iter().map(|lease| lease.valid_until()).min();
            self.expect_expiry_at(earliest.expect("BUG: a watch has a lease"));
        }
        None
    }
}
