//! [`HostReadings`]: tells whether the host disturbed a store's measurement. No result of a workload counts for that.

use std::hint::black_box;
use std::time::{Duration, Instant};

use crate::field::ROUND_TRIP;

/// A reading may differ by this share from the expected one.
const TOLERANCE: f64 = 0.25;
/// Long enough to include the pauses in which a virtual machine's host runs other guests.
const READING_TIME: Duration = Duration::from_millis(500);
const STEPS_PER_ROUND: u64 = 100_000;

/// The state of the host while one store was measured.
#[derive(Default)]
pub(crate) struct HostReadings {
    /// Rounds of a fixed calculation per second, before the first workload and after each.
    pub(crate) speeds: Vec<f64>,
    /// The delay that the proxy was measured to add, if the store has a server.
    pub(crate) round_trip: Option<Duration>,
}

impl HostReadings {
    /// Call this between workloads, so that the benchmark's own load does not lower the reading.
    pub(crate) fn read_speed(&mut self) {
        let started = Instant::now();
        let mut rounds = 0.0;
        while started.elapsed() < READING_TIME {
            for step in 0..STEPS_PER_ROUND {
                black_box(step);
            }
            rounds += 1.0;
        }
        self.speeds.push(rounds / started.elapsed().as_secs_f64());
    }

    pub(crate) fn is_disturbed(&self, usual_speed: f64) -> bool {
        if let Some(round_trip) = self.round_trip
            && is_off(round_trip.as_secs_f64(), ROUND_TRIP.as_secs_f64())
        {
            return true;
        }
        self.speeds.iter().any(|&speed| is_off(speed, usual_speed))
    }
}

/// The median of a run's readings. Its first reading would not do, because the host may have been busy then.
pub(crate) fn usual_speed<'a>(readings: impl Iterator<Item = &'a HostReadings>) -> Option<f64> {
    let mut speeds: Vec<f64> = readings.flat_map(|of_store| &of_store.speeds).copied().collect();
    speeds.sort_by(f64::total_cmp);
    speeds.get(speeds.len() / 2).copied()
}

fn is_off(reading: f64, expected: f64) -> bool {
    (reading - expected).abs() > TOLERANCE * expected
}
