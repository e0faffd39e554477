//! The clock that the supervisor and the watchdog share.

/// Returns the nanoseconds since boot, including time spent suspended. The clock is the same in all processes, and
/// never steps.
pub(crate) fn now() -> u64 {
    leasehold::internal::boot_time()
}

/// Returns the time until `then`, or zero if it has passed.
pub(crate) fn until(then: u64) -> std::time::Duration {
    std::time::Duration::from_nanos(then.saturating_sub(now()))
}
