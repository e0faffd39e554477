//! Measures the host's speed, so that the pages can say how much it varied during a run.

use std::hint::black_box;
use std::time::{Duration, Instant};

/// Long enough to include the pauses in which a virtual machine's host runs other guests.
const READING_TIME: Duration = Duration::from_millis(500);
const STEPS_PER_ROUND: u64 = 100_000;

/// Returns the rounds of a fixed calculation per second.
///
/// Call this between workloads, so that the benchmark's own load does not lower the reading.
pub(crate) fn read_speed() -> f64 {
    let started = Instant::now();
    let mut rounds = 0.0;
    while started.elapsed() < READING_TIME {
        for step in 0..STEPS_PER_ROUND {
            black_box(step);
        }
        rounds += 1.0;
    }
    rounds / started.elapsed().as_secs_f64()
}
