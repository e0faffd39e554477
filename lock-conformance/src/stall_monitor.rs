//! [`StallMonitor`]: measures stalls of the machine.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Measures scheduling delays of this machine while a case runs. A failure during a delay that is
/// long compared to the TTL says nothing about the store.
///
/// The scheduler favours a thread that sleeps, as this monitor does, and lets a server wait that
/// needs the processor for longer. So the delay of a server is estimated, by the number of those
/// that want to run. A server also waits for its disk, so a time in which the disk is saturated counts too.
pub(crate) struct StallMonitor {
    longest: Arc<AtomicU64>,
    stopped: Arc<AtomicBool>,
}

/// Sleep between two measurements.
const TICK_INTERVAL: Duration = Duration::from_millis(5);

/// Number of ticks between two looks at the run queue.
const TICKS_PER_LOOK: u32 = 20;

/// Processor time that a server needs for its part in a step, at most: a Java server does, while it
/// is still compiling itself.
const SERVER_BURST: Duration = Duration::from_millis(10);

impl StallMonitor {
    /// Starts to measure; with `servers` also the delays of those that the store may have.
    pub(crate) fn start(servers: bool) -> StallMonitor {
        let stall = StallMonitor { longest: Arc::default(), stopped: Arc::default() };
        let (longest, over) = (stall.longest.clone(), stall.stopped.clone());
        std::thread::spawn(move || {
            let note = |delay: Duration| longest.fetch_max(delay.as_nanos() as u64, Ordering::Relaxed);
            let mut disk = DiskStall::default();
            for tick in 0_u32.. {
                if over.load(Ordering::Relaxed) {
                    break;
                }
                let before = Instant::now();
                std::thread::sleep(TICK_INTERVAL);
                note(before.elapsed().saturating_sub(TICK_INTERVAL));
                if servers && tick % TICKS_PER_LOOK == 0 {
                    note(server_delay().unwrap_or_default());
                    note(disk.sample().unwrap_or_default());
                    // All cases of a program renew on this one thread.
                    if let Ok(background) = lock_core::runtime::background() {
                        let (longest, sent) = (longest.clone(), Instant::now());
                        background.spawn(async move {
                            longest.fetch_max(sent.elapsed().as_nanos() as u64, Ordering::Relaxed)
                        });
                    }
                }
            }
        });
        stall
    }

    /// The longest time that a ready thread had to wait.
    pub(crate) fn longest(&self) -> Duration {
        Duration::from_nanos(self.longest.load(Ordering::Relaxed))
    }
}

impl Drop for StallMonitor {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
    }
}

/// Measures for how long tasks have been waiting for I/O nearly all the time.
#[derive(Default)]
struct DiskStall {
    /// When it was last sampled, and the system's total waiting time then.
    last: Option<(Instant, Duration)>,
    length: Duration,
}

impl DiskStall {
    /// The length of the current stall; `None` where the system does not report I/O pressure.
    fn sample(&mut self) -> Option<Duration> {
        let pressure = std::fs::read_to_string("/proc/pressure/io").ok()?;
        let total = Duration::from_micros(pressure.lines().next()?.split_once("total=")?.1.parse().ok()?);
        let (then, before) = self.last.replace((Instant::now(), total))?;
        let is_stalled = total.saturating_sub(before) >= then.elapsed() / 2;
        self.length = if is_stalled { self.length + then.elapsed() } else { Duration::ZERO };
        Some(self.length)
    }
}

/// Estimate of the time that a server waits for its burst of processor time; `None` where the system
/// does not tell how many want to run.
fn server_delay() -> Option<Duration> {
    let load = std::fs::read_to_string("/proc/loadavg").ok()?;
    let running: u32 = load.split(' ').nth(3)?.split('/').next()?.parse().ok()?;
    let processors = std::thread::available_parallelism().ok()?.get();
    Some(SERVER_BURST * running / u32::try_from(processors).ok()?)
}
