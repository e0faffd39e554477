//! The boot-time clock of Unix systems.

const NANOS_PER_SEC: u64 = 1_000_000_000;

/// Returns the nanoseconds since boot. The clock is the same in all processes, and never steps. On Linux and Android,
/// it counts suspended time.
#[cfg(not(target_vendor = "apple"))]
#[inline]
pub fn boot_time() -> u64 {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let clock = rustix::time::ClockId::Boottime;
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    let clock = rustix::time::ClockId::Monotonic;
    let time = rustix::time::clock_gettime(clock);
    time.tv_sec as u64 * NANOS_PER_SEC + time.tv_nsec as u64
}

/// Returns the nanoseconds since boot. The clock is the same in all processes, never steps, and counts suspended time.
#[cfg(target_vendor = "apple")]
pub fn boot_time() -> u64 {
    // By Apple's clock_gettime(3), both monotonic clocks count sleep, but only the raw one ignores time adjustments.
    // The other drifts against `Instant`, which would hide that much of a later sleep.
    let clock = nix::time::ClockId::from_raw(nix::libc::CLOCK_MONOTONIC_RAW);
    let time = clock.now().expect("BUG: every Apple system that Rust supports has this clock");
    time.tv_sec() as u64 * NANOS_PER_SEC + time.tv_nsec() as u64
}
