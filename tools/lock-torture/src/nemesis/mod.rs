//! Fault injection. One nemesis targets the workers, and another the servers and connections.

mod leader_freeze;
mod leader_pause;
mod replica_lag;
mod store_nemesis;
mod worker_nemesis;

use std::time::{Duration, Instant};

use lock_conformance::Random;

pub(crate) use self::store_nemesis::StoreNemesis;
pub(crate) use self::worker_nemesis::WorkerNemesis;
use crate::fault::{Fault, FaultKind, Target};
use crate::time::now;

/// How often a nemesis checks whether a fault should start or end.
const TICK: Duration = Duration::from_millis(5);

/// Wall clock steps in seconds: far more than any TTL, and about one TTL, in both directions.
const CLOCK_STEPS: [i64; 4] = [-86_400, -2, 2, 86_400];

/// Sleeps for `time`, or until `is_done` returns true.
fn sleep_unless(time: Duration, is_done: impl Fn() -> bool) {
    let started = Instant::now();
    while started.elapsed() < time && !is_done() {
        std::thread::sleep(TICK);
    }
}

/// A fault in progress.
#[derive(Clone, Copy, Debug)]
struct ActiveFault {
    kind: FaultKind,
    target: Target,
    from: Duration,
    ends: Instant,
}

impl ActiveFault {
    /// Records a fault that has just started, and ends after `lasts`.
    fn begin(kind: FaultKind, target: Target, from: Duration, lasts: Duration) -> ActiveFault {
        ActiveFault { kind, target, from, ends: Instant::now() + lasts }
    }

    fn is_due(&self) -> bool {
        Instant::now() >= self.ends
    }

    /// Converts this into a fault that ended now.
    fn ended(self) -> Fault {
        Fault { kind: self.kind, target: self.target, from: self.from, until: now() }
    }
}

/// When the next fault is due.
#[derive(Debug)]
struct Schedule {
    interval: Duration,
    next: Instant,
}

impl Schedule {
    fn new(interval: Duration) -> Schedule {
        Schedule { interval, next: Instant::now() + interval }
    }

    /// True if a fault is due now; the next one is then due after a random time.
    fn is_due(&mut self, random: &mut Random) -> bool {
        let is_due = Instant::now() >= self.next;
        if is_due {
            self.next = Instant::now() + random.duration_below(2 * self.interval);
        }
        is_due
    }
}
