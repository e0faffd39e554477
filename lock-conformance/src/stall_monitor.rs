//! [`StallMonitor`]: measures whether the machine is overloaded.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Measures overload while a case runs: how late a sleeping thread wakes, and for how long the kernel reports the CPUs
/// or the disk as saturated.
///
/// It uses neither the store nor leasehold's background thread, so blocked renewals do not look like overload.
pub(crate) struct StallMonitor {
    longest: Arc<AtomicU64>,
    stopped: Arc<AtomicBool>,
}

const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

impl StallMonitor {
    pub(crate) fn start() -> StallMonitor {
        let monitor = StallMonitor { longest: Arc::default(), stopped: Arc::default() };
        let (longest, stopped) = (monitor.longest.clone(), monitor.stopped.clone());
        std::thread::spawn(move || {
            let note = |stall: Duration| longest.fetch_max(stall.as_nanos() as u64, Ordering::Relaxed);
            let mut resources = [Pressure::new("/proc/pressure/cpu", 0.8), Pressure::new("/proc/pressure/io", 0.5)];
            while !stopped.load(Ordering::Relaxed) {
                let before = Instant::now();
                for resource in &mut resources {
                    note(resource.sample().unwrap_or_default());
                }
                std::thread::sleep(SAMPLE_INTERVAL);
                note(before.elapsed().saturating_sub(SAMPLE_INTERVAL));
            }
        });
        monitor
    }

    /// The longest stall so far.
    pub(crate) fn longest(&self) -> Duration {
        Duration::from_nanos(self.longest.load(Ordering::Relaxed))
    }
}

impl Drop for StallMonitor {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
    }
}

/// Linux's pressure stall information for one resource.
struct Pressure {
    path: &'static str,
    /// The share of time with waiting tasks from which the resource counts as saturated.
    threshold: f64,
    /// The time of the last sample, and the total waiting time then.
    last: Option<(Instant, Duration)>,
    saturated_for: Duration,
}

impl Pressure {
    fn new(path: &'static str, threshold: f64) -> Pressure {
        Pressure { path, threshold, last: None, saturated_for: Duration::ZERO }
    }

    /// Returns for how long the resource has been saturated, or `None` if the system does not report it.
    fn sample(&mut self) -> Option<Duration> {
        let pressure = std::fs::read_to_string(self.path).ok()?;
        let total = Duration::from_micros(pressure.lines().next()?.split_once("total=")?.1.parse().ok()?);
        let (then, before) = self.last.replace((Instant::now(), total))?;
        let is_saturated = total.saturating_sub(before) >= then.elapsed().mul_f64(self.threshold);
        self.saturated_for = if is_saturated { self.saturated_for + then.elapsed() } else { Duration::ZERO };
        Some(self.saturated_for)
    }
}
