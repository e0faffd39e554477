//! [`StallMonitor`]: measures whether the machine is overloaded.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Measures overload while a case runs: how late a sleeping thread wakes, and for how long the kernel reports the CPUs
/// or the disk as saturated, or a CPU as stolen by the hypervisor.
///
/// It uses neither the store nor leasehold's background thread, so blocked renewals do not look like overload.
#[derive(Debug)]
pub struct StallMonitor {
    longest: Arc<AtomicU64>,
    stopped: Arc<AtomicBool>,
}

const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

// The share of waiting time from which each resource counts as saturated.
const CPU_THRESHOLD: f64 = 0.8;
const IO_THRESHOLD: f64 = 0.5;
const STEAL_THRESHOLD: f64 = 0.5;

impl StallMonitor {
    /// Starts measuring, until the monitor is dropped.
    pub fn start() -> StallMonitor {
        let monitor = StallMonitor { longest: Arc::default(), stopped: Arc::default() };
        let (longest, stopped) = (monitor.longest.clone(), monitor.stopped.clone());
        std::thread::spawn(move || {
            let note = |stall: Duration| longest.fetch_max(stall.as_nanos() as u64, Ordering::Relaxed);
            let mut counters = KernelCounters::new();
            while !stopped.load(Ordering::Relaxed) {
                let before = Instant::now();
                note(counters.sample());
                std::thread::sleep(SAMPLE_INTERVAL);
                note(before.elapsed().saturating_sub(SAMPLE_INTERVAL));
            }
        });
        monitor
    }

    /// The longest stall so far.
    pub fn longest(&self) -> Duration {
        Duration::from_nanos(self.longest.load(Ordering::Relaxed))
    }
}

impl Drop for StallMonitor {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
    }
}

/// Linux's counters of time that tasks spent waiting. Other systems have none, and report no stall.
struct KernelCounters {
    cpu: WaitCounter,
    io: WaitCounter,
    /// One per CPU, because a server stalls when the hypervisor takes only its CPU away.
    steal: Vec<WaitCounter>,
}

impl KernelCounters {
    fn new() -> KernelCounters {
        KernelCounters { cpu: WaitCounter::new(CPU_THRESHOLD), io: WaitCounter::new(IO_THRESHOLD), steal: Vec::new() }
    }

    /// Reads the counters, and returns the length of the longest ongoing stall.
    fn sample(&mut self) -> Duration {
        let now = Instant::now();
        let mut longest = Duration::ZERO;
        for (path, counter) in [("/proc/pressure/cpu", &mut self.cpu), ("/proc/pressure/io", &mut self.io)] {
            let pressure = fs::read_to_string(path).unwrap_or_default();
            if let Some(total) = pressure_total(&pressure) {
                longest = longest.max(counter.record(now, total));
            }
        }

        let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
        let totals = steal_totals(&stat);
        if totals.len() != self.steal.len() {
            self.steal = vec![WaitCounter::new(STEAL_THRESHOLD); totals.len()];
        }
        for (counter, total) in self.steal.iter_mut().zip(totals) {
            longest = longest.max(counter.record(now, total));
        }
        longest
    }
}

/// Parses a file in `/proc/pressure`: the total time in which some task waited.
fn pressure_total(pressure: &str) -> Option<Duration> {
    let (_, micros) = pressure.lines().next()?.split_once("total=")?;
    Some(Duration::from_micros(micros.parse().ok()?))
}

/// Parses `/proc/stat`: for each CPU, the total time in which the hypervisor ran something else.
fn steal_totals(stat: &str) -> Vec<Duration> {
    const STEAL_COLUMN: usize = 8;
    const MILLIS_PER_TICK: u64 = 10;
    // The line that starts with "cpu " is the sum of the others.
    let cpus = stat.lines().filter(|line| line.starts_with("cpu") && !line.starts_with("cpu "));
    let ticks = cpus.filter_map(|line| line.split_whitespace().nth(STEAL_COLUMN)?.parse::<u64>().ok());
    ticks.map(|ticks| Duration::from_millis(ticks * MILLIS_PER_TICK)).collect()
}

/// Turns the samples of a total waiting time into the length of the current stall.
#[derive(Clone)]
struct WaitCounter {
    /// The share of waiting time from which the resource counts as saturated.
    threshold: f64,
    last: Option<Sample>,
    saturated_for: Duration,
}

#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    total: Duration,
}

impl WaitCounter {
    fn new(threshold: f64) -> WaitCounter {
        WaitCounter { threshold, last: None, saturated_for: Duration::ZERO }
    }

    /// Records a sample, and returns for how long the resource has been saturated.
    fn record(&mut self, at: Instant, total: Duration) -> Duration {
        let Some(last) = self.last.replace(Sample { at, total }) else { return Duration::ZERO };
        let elapsed = at.duration_since(last.at);
        let waited = total.saturating_sub(last.total);
        if waited >= elapsed.mul_f64(self.threshold) {
            // Stolen time is reported all at once when the CPU runs again, so it can exceed the interval.
            self.saturated_for += elapsed.max(waited);
        } else {
            self.saturated_for = Duration::ZERO;
        }
        self.saturated_for
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn steal_is_read_for_each_cpu() {
        let stat = "cpu  30 0 20 90 4 0 2 15 0 0\ncpu0 10 0 10 45 2 0 1 3 0 0\ncpu1 20 0 10 45 2 0 1 12 0 0\nctxt 7\n";
        assert_eq!(steal_totals(stat), [millis(30), millis(120)]);
        assert!(steal_totals("").is_empty());
    }

    #[test]
    fn pressure_is_read_from_the_first_line() {
        let pressure = "some avg10=1.00 avg60=0.50 avg300=0.10 total=7000\nfull avg10=0 avg60=0 avg300=0 total=1000\n";
        assert_eq!(pressure_total(pressure), Some(millis(7)));
    }

    #[test]
    fn stall_lasts_while_the_waiting_time_exceeds_the_threshold() {
        let start = Instant::now();
        let mut counter = WaitCounter::new(0.5);
        let mut record = |at, total| counter.record(start + millis(at), millis(total));
        assert_eq!(record(0, 9000), Duration::ZERO);
        assert_eq!(record(50, 9030), millis(50));
        assert_eq!(record(100, 9060), millis(100));
        assert_eq!(record(150, 9070), Duration::ZERO);
        assert_eq!(record(200, 9470), millis(400), "time that is reported late counts in full");
    }
}
