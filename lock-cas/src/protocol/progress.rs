//! [`Progress`]: a waiter's position, as far as the holders' record shows it.
//!
//! The queue record grows with the waiters, so polling it would cost the square of their number. Each grant lists its
//! ticket in the small holders' record, which is enough to count down the tickets ahead. The count is only a hint: a
//! request decides, and reads both records.

use super::queue::fits;
use crate::layout::queue::Ticket;
use crate::layout::record::Record;

#[derive(Clone)]
pub(crate) struct Progress {
    /// The limit of the waiter's share.
    limit: u32,
    ahead: Vec<TicketAhead>,
}

#[derive(Clone, Copy)]
struct TicketAhead {
    id: u64,
    limit: u32,
}

impl Progress {
    pub(super) fn new(limit: u32, ahead: &[Ticket]) -> Progress {
        let ahead = ahead.iter().map(|ticket| TicketAhead { id: ticket.id, limit: ticket.share.limit() }).collect();
        Progress { limit, ahead }
    }

    pub(super) fn position(&self) -> usize {
        self.ahead.len()
    }

    /// Returns true if only holders can keep the waiter out.
    pub(super) fn is_next(&self) -> bool {
        fits(self.limit, self.ahead.iter().map(|ticket| ticket.limit))
    }

    /// Returns the progress as of this record, or `None` if the waiter should make a request now.
    pub(super) fn after(&self, holders: &Record) -> Option<Progress> {
        // If none was spent, those ahead may have left, died or been passed.
        let last_spent = self.ahead.iter().rposition(|ticket| holders.spent_tickets.contains(&ticket.id))?;
        // The list is short, so earlier tickets may no longer be in it.
        let ahead = self.ahead[last_spent + 1..].to_vec();
        let progress = Progress { limit: self.limit, ahead };
        let has_room = fits(self.limit, holders.holders().map(|entry| entry.share.limit()));
        if has_room && progress.is_next() { None } else { Some(progress) }
    }
}
