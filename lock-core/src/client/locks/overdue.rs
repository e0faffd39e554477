//! [`GateReadings`]: tells whether a waiter at a semaphore's gate is overdue.
//!
//! Most stores report how long a waiter has waited. etcd and ZooKeeper do not, so there a waiter counts as overdue
//! unless a recent reading shows that it had not arrived yet. If all counted, the calls that queue behind one waiter
//! would make the next calls queue, for as long as the load lasts.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use crate::types::sync::locked;
use crate::types::{HeldBy, Holder, LockName, Moment};

/// A waiter is overdue after this time at the gate.
const OVERDUE_AFTER: Duration = Duration::from_millis(500);

/// How long a call queues behind an overdue waiter before it tries without the gate. Permits that are still free by
/// then are ones that the gate is too slow to hand out. It is shorter than [`OVERDUE_AFTER`], so that a call whose try
/// succeeds delays no later call.
pub(super) const HEAD_START: Duration = Duration::from_millis(250);

/// A handle's readings of gates during the last [`OVERDUE_AFTER`], in the order of their replies.
#[derive(Default)]
pub(super) struct GateReadings(Mutex<VecDeque<Reading>>);

struct Reading {
    gate: LockName,
    sent: Moment,
    /// The waiters for which the store reported no age.
    undated: Vec<Option<Holder>>,
}

impl GateReadings {
    /// Records the reply to a read that was `sent` at this time. Returns true if one of its waiters is overdue.
    pub(super) fn record(&self, gate: &LockName, sent: Moment, waiters: &[HeldBy]) -> bool {
        let is_recent = |reading: &Reading| sent.since(reading.sent) < OVERDUE_AFTER;
        let mut readings = locked(&self.0);
        while readings.front().is_some_and(|oldest| !is_recent(oldest)) {
            readings.pop_front();
        }

        let mut has_overdue = false;
        let mut undated = Vec::new();
        for waiter in waiters {
            match waiter.held_for {
                Some(waited) => has_overdue |= waited >= OVERDUE_AFTER,
                None => undated.push(waiter.holder),
            }
        }
        // Waiters are listed in order, so the first has waited longest.
        if let Some(first) = undated.first() {
            let earlier = readings.iter().find(|reading| reading.gate == *gate && is_recent(reading));
            let has_arrived_since = earlier.is_some_and(|earlier| !earlier.undated.contains(first));
            has_overdue |= !has_arrived_since;
        }
        readings.push_back(Reading { gate: gate.clone(), sent, undated });
        has_overdue
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Clock;

    #[test]
    fn waiter_without_an_age_is_overdue_unless_it_was_recently_absent() {
        let readings = GateReadings::default();
        let start = Clock::system().now();
        let is_overdue = |gate, millis, holders: &[u128]| {
            let waiters = Vec::from_iter(holders.iter().map(|&id| HeldBy::holder(Holder::from_u128(id))));
            readings.record(&LockName::new(gate).unwrap(), start.after(Duration::from_millis(millis)), &waiters)
        };
        assert!(!is_overdue("other", 0, &[]));
        assert!(is_overdue("gate", 0, &[1]));
        assert!(is_overdue("gate", 100, &[1, 2]));
        assert!(!is_overdue("gate", 200, &[2, 3]));
        assert!(!is_overdue("gate", 499, &[2, 3]));
        assert!(is_overdue("gate", 500, &[2, 3]));
        assert!(is_overdue("gate", 5000, &[4]));
        assert_eq!(locked(&readings.0).len(), 1);
    }
}
