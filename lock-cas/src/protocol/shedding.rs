//! [`Shedding`]: keeps waiters that will give up before their turn out of the queue.
//!
//! A handover takes several round trips, and so does leaving the queue. If the queue is longer than its waiters' time
//! limits allow, each reaches the front just as it gives up, and the name stays free behind tickets that are being
//! withdrawn. The core prevents that among the waiters of one process, but it cannot when each process has only one or
//! two at a time.
//!
//! So a handle remembers the waiters that gave up while the name had room for them. After a few of them, a new waiter
//! that finds half as many tickets as they did stays out of the queue, and takes the name only if no ticket is in its
//! way. If it outlasts them, it writes its ticket after all, at the place of its first request. No waiter therefore
//! starves, and a process whose waiters do not give up keeps its order.

use std::time::Duration;

use lock_core::Moment;

/// A few cancellations must not change the order of the other waiters.
const MIN_DEPARTURES: u32 = 4;
/// Departures that are further apart are unrelated.
const MAX_DEPARTURE_GAP: Duration = Duration::from_secs(120);
/// How long waiters are shed after a departure. After that, the handle finds out again how long a queue they can pass.
const SHEDDING_TIME: Duration = Duration::from_secs(30);

/// The first request of a waiter.
#[derive(Clone, Copy)]
pub(crate) struct Arrival {
    pub(crate) at: Moment,
    /// The number of tickets that it found before it.
    pub(crate) ahead: usize,
}

/// What a handle has learned from its waiters that gave up on one name.
#[derive(Clone, Copy, Default)]
pub(super) struct Shedding {
    departures: Option<Departures>,
}

#[derive(Clone, Copy)]
struct Departures {
    count: u32,
    last: Moment,
    /// The shortest queue that a recent one had found.
    fewest_ahead: usize,
    /// The longest time that a recent one had waited.
    longest_wait: Duration,
}

impl Shedding {
    /// Notes that a waiter has given up its ticket while the holders left room for it.
    pub(super) fn note_departure(&mut self, arrival: Arrival, now: Moment) {
        let mut departures =
            Departures { count: 1, last: now, fewest_ahead: arrival.ahead, longest_wait: now.since(arrival.at) };
        if let Some(earlier) = self.departures {
            let gap = now.since(earlier.last);
            if gap < MAX_DEPARTURE_GAP {
                departures.count = earlier.count.saturating_add(1);
            }
            if gap < SHEDDING_TIME {
                departures.fewest_ahead = departures.fewest_ahead.min(earlier.fewest_ahead);
                departures.longest_wait = departures.longest_wait.max(earlier.longest_wait);
            }
        }
        self.departures = Some(departures);
    }

    /// Returns when this new waiter may write its ticket, or `None` if it may do so at once.
    pub(super) fn joins_at(&self, arrival: Arrival) -> Option<Moment> {
        let departures = self.departures?;
        let ends = departures.last.after(SHEDDING_TIME);
        if departures.count < MIN_DEPARTURES || arrival.at >= ends {
            return None;
        }
        // Those waiters advanced partly because others gave up, so only a queue of half that length is short enough.
        if arrival.ahead == 0 || arrival.ahead < departures.fewest_ahead / 2 {
            return None;
        }
        // The margin keeps a waiter with the same limit from joining just before it gives up.
        let outlasts_them = arrival.at.after(departures.longest_wait * 5 / 4);
        Some(outlasts_them.min(ends))
    }
}
