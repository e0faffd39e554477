//! [`Clock`]: the clock that measures a lease's validity.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use crate::types::sync::locked;

/// The clock that measures lease validity. It never steps, and keeps counting while the machine is
/// suspended.
///
/// It is tokio's clock, which tests can pause and advance, plus the time spent suspended on Linux, Android
/// and Apple systems. Elsewhere, suspended time counts only if the system's monotonic clock includes it. A
/// lease that expired while a laptop slept is lost when it wakes.
///
/// The clock also carries the **margin**: how long before its expiry in the store a lease is treated as
/// lost. The default is 1% of the TTL plus 2 ms, the allowance for clock drift that Redlock proposes.
#[derive(Clone)]
pub struct Clock {
    suspended: Suspended,
    margin: Option<Duration>,
}

#[derive(Clone)]
enum Suspended {
    Machine,
    Test(Arc<TestTime>),
}

#[derive(Debug)]
struct TestTime {
    suspended_nanos: AtomicU64,
    /// The time of day at one moment. From there it advances with tokio's clock.
    origin: Mutex<(SystemTime, Moment)>,
}

/// An instant on a [`Clock`]. All clocks in a process share the same origin.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Moment(u64);

/// Simulates machine suspension for a [`Clock::for_tests`].
#[derive(Clone, Debug)]
pub struct Suspender(Arc<TestTime>);

impl Suspender {
    /// Suspends the machine for this long: time passes, and timers do not run.
    pub fn suspend(&self, time: Duration) {
        self.0.suspended_nanos.fetch_add(nanos(time), Ordering::SeqCst);
    }

    /// Steps the clock's time of day. It is for this workspace's tests, and not part of the stable API.
    #[doc(hidden)]
    pub fn set_wall_time(&self, time: SystemTime) {
        let suspended = self.0.suspended_nanos.load(Ordering::SeqCst);
        *locked(&self.0.origin) = (time, Moment(awake().saturating_add(suspended)));
    }
}

/// Longest sleep between two readings of the clock. Timers stop during a suspend, so a longer sleep
/// would notice the suspended time too late.
const SUSPEND_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Clock {
    /// Returns the system clock, with a margin of 1% of the TTL plus 2 ms.
    pub fn system() -> Clock {
        Clock { suspended: Suspended::Machine, margin: None }
    }

    /// Returns a clock based on tokio's pausable clock, whose suspended time a test controls. The schedules of
    /// jobs follow it too.
    pub fn for_tests() -> (Clock, Suspender) {
        Clock::for_tests_at(SystemTime::now())
    }

    /// Like [`for_tests`](Clock::for_tests), with this as the current time of day.
    pub(crate) fn for_tests_at(now: SystemTime) -> (Clock, Suspender) {
        let origin = Mutex::new((now, Moment(awake())));
        let time = Arc::new(TestTime { suspended_nanos: AtomicU64::new(0), origin });
        (Clock { suspended: Suspended::Test(time.clone()), margin: None }, Suspender(time))
    }

    /// The time of day, for schedules. Unlike a [`Moment`], it can step.
    pub(crate) fn wall_time(&self) -> SystemTime {
        match &self.suspended {
            Suspended::Machine => SystemTime::now(),
            Suspended::Test(time) => {
                let (wall_time, moment) = *locked(&time.origin);
                wall_time + self.now().since(moment)
            }
        }
    }

    /// Sleeps until the time of day is `time`, or less, so that the caller notices if the system's clock is set.
    pub(crate) async fn sleep_towards(&self, time: SystemTime) {
        // A test may simulate years, so it checks less often.
        let limit = if matches!(self.suspended, Suspended::Machine) { 1 } else { 3600 } * SUSPEND_CHECK_INTERVAL;
        tokio::time::sleep(time.duration_since(self.wall_time()).unwrap_or_default().min(limit)).await;
    }

    /// Sets a fixed margin for all TTLs.
    #[must_use]
    pub fn with_margin(mut self, margin: Duration) -> Clock {
        self.margin = Some(margin);
        self
    }

    /// The present moment.
    pub fn now(&self) -> Moment {
        let awake = awake();
        let suspended = match &self.suspended {
            Suspended::Machine => suspended_by_machine(awake),
            Suspended::Test(time) => time.suspended_nanos.load(Ordering::SeqCst),
        };
        Moment(awake.saturating_add(suspended))
    }

    /// True if both clocks always show the same moment.
    pub(crate) fn has_time_of(&self, other: &Clock) -> bool {
        match (&self.suspended, &other.suspended) {
            (Suspended::Machine, Suspended::Machine) => true,
            (Suspended::Test(own), Suspended::Test(other)) => Arc::ptr_eq(own, other),
            _ => false,
        }
    }

    /// Returns the margin for this TTL: how long before its expiry in the store a lease is treated as lost.
    pub fn margin(&self, ttl: Duration) -> Duration {
        self.margin.unwrap_or(ttl / 100 + Duration::from_millis(2))
    }

    /// Returns when a lease with this TTL stops being valid, if its request was sent at `sent`.
    pub fn valid_until(&self, sent: Moment, ttl: Duration) -> Moment {
        sent.after(ttl.saturating_sub(self.margin(ttl)))
    }

    /// Time left until `moment`; zero if it has passed.
    pub fn until(&self, moment: Moment) -> Duration {
        moment.since(self.now())
    }

    /// Waits until `moment`, counting time during which the machine is suspended.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn sleep_until(&self, moment: Moment) {
        loop {
            let left = self.until(moment);
            if left.is_zero() {
                return;
            }
            tokio::time::sleep(left.min(SUSPEND_CHECK_INTERVAL)).await;
        }
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clock").field("now", &self.now()).field("margin", &self.margin).finish()
    }
}

impl Moment {
    /// The moment that is `time` later.
    #[must_use]
    pub fn after(self, time: Duration) -> Moment {
        Moment(self.0.saturating_add(nanos(time)))
    }

    /// Time from `earlier` to this moment; zero if this moment is not later.
    pub fn since(self, earlier: Moment) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    pub(crate) const fn as_nanos(self) -> u64 {
        self.0
    }

    pub(crate) const fn from_nanos(nanos: u64) -> Moment {
        Moment(nanos)
    }
}

impl fmt::Debug for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&Duration::from_nanos(self.0), f)
    }
}

fn nanos(time: Duration) -> u64 {
    const NANOS_PER_SEC: u64 = 1_000_000_000;
    match time.as_secs() {
        secs if secs < u64::MAX / NANOS_PER_SEC => secs * NANOS_PER_SEC + time.subsec_nanos() as u64,
        _ => u64::MAX,
    }
}

/// Returns the nanoseconds from the origin of all moments of this process to `instant`.
///
/// The origin is a day before the first reading, so that a paused test clock, which stands at the moment when it was
/// paused, is later too. It is not an `Instant`, because on Windows those cannot lie before the boot.
fn since_origin(instant: std::time::Instant) -> u64 {
    const DAY_NANOS: u64 = 86_400_000_000_000;
    static FIRST_READING: OnceLock<std::time::Instant> = OnceLock::new();

    let first = *FIRST_READING.get_or_init(std::time::Instant::now);
    match instant.checked_duration_since(first) {
        Some(later) => DAY_NANOS.saturating_add(nanos(later)),
        None => DAY_NANOS.saturating_sub(nanos(first.duration_since(instant))),
    }
}

/// The present reading of tokio's clock, in nanoseconds.
fn awake() -> u64 {
    since_origin(tokio::time::Instant::now().into_std())
}

/// Time for which this machine was suspended since the first reading in this process, in
/// nanoseconds; `awake_before` was read just before. It never decreases.
#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
fn suspended_by_machine(awake_before: u64) -> u64 {
    static SUSPENDED: SuspendedTime = SuspendedTime::new();

    SUSPENDED.read(awake_before, super::boot_time::boot_time, || since_origin(std::time::Instant::now()), awake)
}

#[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
fn suspended_by_machine(_awake: u64) -> u64 {
    0
}

/// Measures suspended time by comparing a clock that counts it with one that does not. Their origins differ, so
/// differences between them wrap.
#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
struct SuspendedTime {
    seen: AtomicU64,
    /// How far the boot-time clock was ahead of the monotonic clock, and of tokio's, at the first
    /// reading.
    before: OnceLock<(u64, u64)>,
}

#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
impl SuspendedTime {
    /// Two clocks cannot be read at once: a difference below this is the time between the two
    /// readings.
    const MAX_NOISE_NANOS: u64 = 1_000_000;

    const fn new() -> SuspendedTime {
        SuspendedTime { seen: AtomicU64::new(0), before: OnceLock::new() }
    }

    /// Returns the suspended time so far; tokio's clock was read just before.
    fn read(
        &self,
        awake_before: u64,
        boot_time: impl Fn() -> u64,
        monotonic: impl Fn() -> u64,
        awake: impl Fn() -> u64,
    ) -> u64 {
        let boot = boot_time();
        let seen = self.seen.load(Ordering::Relaxed);
        // Most readings end here. A preemption since `awake_before` was read can only cause the slower check below.
        if let Some((_, before)) = self.before.get()
            && boot.wrapping_sub(*before) <= awake_before.saturating_add(seen).saturating_add(Self::MAX_NOISE_NANOS)
        {
            return seen;
        }
        // Tokio's clock may be that of a test, which says nothing about the machine. The boot-time
        // clock was read first: from here on a preemption can only make a difference too small.
        let difference = boot.wrapping_sub(monotonic());
        let (before, _) = *self.before.get_or_init(|| (difference, boot_time().wrapping_sub(awake())));
        let suspended = difference.wrapping_sub(before).cast_signed().max(0).cast_unsigned();
        if suspended > seen.saturating_add(Self::MAX_NOISE_NANOS) {
            return self.seen.fetch_max(suspended, Ordering::Relaxed).max(suspended);
        }
        seen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn the_clock_follows_tokio_and_counts_a_suspend() {
        let (clock, suspender) = Clock::for_tests();
        let start = clock.now();
        tokio::time::advance(SECOND).await;
        assert_eq!(clock.now().since(start), SECOND);
        suspender.suspend(60 * SECOND);
        assert_eq!(clock.now().since(start), 61 * SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn setting_the_time_of_day_does_not_move_the_clock() {
        let (clock, suspender) = Clock::for_tests();
        suspender.suspend(60 * SECOND);
        let start = clock.now();
        suspender.set_wall_time(SystemTime::UNIX_EPOCH);
        tokio::time::advance(SECOND).await;
        assert_eq!(clock.wall_time(), SystemTime::UNIX_EPOCH + SECOND);
        assert_eq!(clock.now().since(start), SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn a_sleeper_wakes_within_a_second_of_a_suspend() {
        let (clock, suspender) = Clock::for_tests();
        let until = clock.now().after(3600 * SECOND);
        suspender.suspend(3599 * SECOND);
        let start = tokio::time::Instant::now();
        clock.sleep_until(until).await;
        assert!(start.elapsed() <= SECOND);
    }

    #[test]
    fn validity_counts_from_sending_and_ends_a_margin_early() {
        let clock = Clock::system();
        let sent = clock.now();
        assert_eq!(clock.valid_until(sent, 10 * SECOND).since(sent), Duration::from_millis(10_000 - 100 - 2));
        assert_eq!(clock.valid_until(sent, Duration::from_millis(1)), sent);
        assert_eq!(clock.with_margin(SECOND).valid_until(sent, 10 * SECOND).since(sent), 9 * SECOND);
    }

    #[test]
    fn time_passes_before_the_first_reading_too() {
        let now = std::time::Instant::now();
        assert_eq!(since_origin(now) - since_origin(now - 30 * SECOND), nanos(30 * SECOND));
    }

    #[test]
    #[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
    fn a_suspend_is_seen_however_long_the_machine_was_up() {
        const DAY: u64 = 86_400_000_000_000;
        const MINUTE: u64 = 60_000_000_000;
        for uptime in [MINUTE, 2 * DAY] {
            let suspended = SuspendedTime::new();
            // Moments count from a day before the first reading.
            let read = |awake: u64, asleep: u64| {
                suspended.read(DAY + awake, || uptime + awake + asleep, || DAY + awake, || DAY + awake)
            };
            assert_eq!([read(0, 0), read(1, 0), read(2, MINUTE), read(3, MINUTE)], [0, 0, MINUTE, MINUTE], "{uptime}");
        }
    }

    #[test]
    fn the_machine_clock_never_goes_back() {
        let clock = Clock::system();
        let mut last = clock.now();
        for _ in 0..10_000 {
            let now = clock.now();
            assert!(now >= last);
            last = now;
        }
    }
}
