//! Requests priority or pauses, after a write has lost a race.
//!
//! | the writer | pauses | unless |
//! |---|---|---|
//! | has priority, or should first read again ([`Retry::After`]) | briefly or not at all | |
//! | only renews leases | for its backoff | a holder adds another kind of step |
//! | does anything else | for its backoff, up to a limit | an urgent step is added |
//!
//! A waiter must not sit out a long backoff here, or its request would time out on a healthy server. So this also sets
//! the [`Tactic`] for the next round. With a backoff of 3 s and a limit of 1 s, the transaction sleeps for 1 s, and
//! the waiter yields for the other 2 s.

use std::time::Duration;

use lock_core::Moment;

use super::{Transaction, Write};
use crate::backend::Backend;
use crate::layout::record::unix_millis;
use crate::protocol::backoff::Urgency;
use crate::protocol::draft::Tactic;
use crate::protocol::priority::{Loss, Retry};
use crate::protocol::slot::{Access, Part};
use crate::protocol::snapshot::Snapshot;

impl<B: Backend> Transaction<'_, B> {
    /// Prepares the next attempt, after a write on `before` that was sent at `sent` has lost a race.
    pub(super) async fn back_off(&mut self, before: &Snapshot<B::Version>, write: &Write, sent: Moment) {
        let earlier_conflicts = self.conflicts;
        self.conflicts += 1;
        self.tactic = Tactic::Race;
        // Calls give up after a conflict, so there is no retry to wait for.
        if self.has_only(|access| access == Access::Call) {
            return;
        }
        let lost_at = self.link.clock.now();
        if self.is_stuck_in_spite_of_priority(lost_at) {
            self.tactic = Tactic::Yield { pause: Duration::ZERO };
        }

        let is_ordinary = matches!(write.urgency, Urgency::Ordinary { .. });
        let loss = Loss {
            read_at: before.sent,
            round_trip: lost_at.since(sent),
            validity_left: write.validity_left,
            may_be_needless: self.link.part == Part::Holders && is_ordinary,
            date: before.stamp.date.map(unix_millis),
            served_requests: before.record.served_requests.clone(),
        };
        let retry = self.memory.priority.after_loss(&self.link.priority_channel(), &loss).await;
        let longest_pause = match retry {
            Retry::After(pause) => {
                tokio::time::sleep(pause).await;
                return;
            }
            Retry::WithBackoff { at_most } => at_most,
        };

        let cycle = lost_at.since(before.sent);
        let pause = write.urgency.pause(&mut self.memory.backoff, cycle, earlier_conflicts).min(longest_pause);
        if matches!(write.urgency, Urgency::Renewal(_)) {
            // Another renewal does not end the pause, or many holders would not back off at all.
            self.pause(pause, |access| access == Access::Holder).await;
            return;
        }
        // A longer pause would use up the caller's time limit, so a waiter takes the rest between two requests.
        let mut limit = self.yield_after();
        if let Some(time_left) = write.validity_left {
            limit = limit.min(time_left / 4);
        }
        if is_ordinary && lost_at.since(self.started) + pause > limit {
            self.tactic = Tactic::Yield { pause: pause.saturating_sub(limit) };
        }
        self.pause(pause.min(limit), Access::is_urgent).await;
    }

    /// Returns true if a write of the queue has lost although it had priority, and its request has taken long enough.
    ///
    /// Withdrawals do not wait for a writer with priority. Suppose that a newcomer has it, while fifty waiters give up one
    /// after another. Its ticket loses to each of them, and its request would time out unless it yields.
    fn is_stuck_in_spite_of_priority(&self, lost_at: Moment) -> bool {
        if self.link.part != Part::Queue {
            return false;
        }
        // A writer that is only about to request priority must get one attempt with it.
        if !self.memory.priority.is_held(lost_at) {
            return false;
        }
        lost_at.since(self.started) > self.yield_after()
    }
}
