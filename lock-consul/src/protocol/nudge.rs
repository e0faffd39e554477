//! What a refused claim does about a first ticket that holds up the queue. Nothing here does I/O or reads a clock.
//!
//! | the first ticket | after | the claim |
//! |---|---|---|
//! | has not been called | the call delay, or at once for a try | calls it |
//! | has been called | the answer delay | rewrites its own ticket, so that a sweep spares it |
//! | has been called | the grace period | sweeps the tickets that have not answered |

use std::time::Duration;

/// A shorter stall is an ordinary handover, and is neither called nor answered.
const HANDOVER_TIME: Duration = Duration::from_millis(400);
/// How long a waiter is kept out by a ticket whose turn has not come, before it calls it. That can last for hours.
const BLOCKED_CALL_DELAY: Duration = Duration::from_secs(2);
/// Such a ticket's waiter answers within its retry interval, and the others need to answer only if it does not.
const BLOCKED_ANSWER_DELAY: Duration = Duration::from_millis(1200);

/// What a claim has seen of the first ticket.
pub(super) struct StalledTicket {
    /// The holders would admit it.
    pub(super) has_turn: bool,
    pub(super) is_called: bool,
    /// The time since it was called, or else since it stalled.
    pub(super) time: Duration,
    /// How long after a call the sweep follows.
    pub(super) grace: Duration,
}

pub(super) enum Nudge {
    /// Its waiter may still be on its way.
    Wait,
    /// Ask its waiter to show that it is alive.
    Call,
    /// A sweep is likely, so show that this claim is alive.
    Answer,
    /// It was called, and has not answered.
    Sweep,
}

impl StalledTicket {
    /// What to do now. `queues` is false for a try.
    pub(super) fn nudge(&self, queues: bool) -> Nudge {
        if !self.is_called {
            // A try does not come back, so it calls at once.
            let is_call_due = self.time >= self.call_delay() || !queues;
            return if is_call_due { Nudge::Call } else { Nudge::Wait };
        }
        if self.time >= self.grace {
            Nudge::Sweep
        } else if self.time >= self.answer_delay() {
            Nudge::Answer
        } else {
            Nudge::Wait
        }
    }

    pub(super) fn may_be_handover(&self) -> bool {
        !self.is_called && self.time < self.call_delay()
    }

    /// The time until the next step is due.
    pub(super) fn next_step_in(&self) -> Duration {
        let due_after = if !self.is_called {
            self.call_delay()
        } else if self.time < self.answer_delay() {
            self.answer_delay()
        } else {
            self.grace
        };
        due_after.saturating_sub(self.time)
    }

    fn call_delay(&self) -> Duration {
        if self.has_turn { HANDOVER_TIME } else { BLOCKED_CALL_DELAY }
    }

    fn answer_delay(&self) -> Duration {
        if self.has_turn { HANDOVER_TIME } else { BLOCKED_ANSWER_DELAY }
    }
}
