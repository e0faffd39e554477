//! [`Overload`]: detects that a name has more callers than it can serve within their wait limits.

use std::time::Duration;

use crate::types::Moment;

/// The number of departures that start an overload. A few cancellations must not change the order of the others.
const MIN_DEPARTURES: u32 = 4;
/// Departures that are further apart than this leave the store enough time to serve the next waiter.
const MAX_GAP: Duration = Duration::from_secs(5);

/// Counts the departures from one queue: the times that its oldest waiter left without the lock.
///
/// An overload starts after [`MIN_DEPARTURES`] of them. It ends, and the count starts again, when none has followed
/// the last one for as long as that caller had waited, or for [`MAX_GAP`]. A waiter that outlasts the others
/// becomes the oldest and does not leave, so it ends the overload and cannot starve.
#[derive(Debug, Default)]
pub(super) struct Overload {
    departures: u32,
    /// The latest time for the next departure to continue the count.
    until: Option<Moment>,
    has_new_arrival: bool,
}

impl Overload {
    pub(super) fn note_arrival(&mut self) {
        self.has_new_arrival = true;
    }

    /// Notes that the oldest waiter left without the lock after it had `waited`.
    pub(super) fn note_departure(&mut self, now: Moment, waited: Duration) {
        self.expire(now);
        // Callers that are cancelled together count once: only a steady supply of callers can block a name.
        if self.has_new_arrival {
            self.departures = self.departures.saturating_add(1);
            self.has_new_arrival = false;
        }
        self.until = Some(now.after(waited.min(MAX_GAP)));
    }

    /// Returns true if the name is overloaded at `now`.
    pub(super) fn is_active(&mut self, now: Moment) -> bool {
        self.expire(now);
        self.departures >= MIN_DEPARTURES
    }

    fn expire(&mut self, now: Moment) {
        if self.until.is_some_and(|until| now > until) {
            self.departures = 0;
            self.until = None;
        }
    }
}
