//! Waiting for a condition, with a time limit.

use std::fmt::Debug;
use std::panic::Location;
use std::time::{Duration, Instant};

/// The time limit for an expected event. It is generous because test machines can be slow.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(180);

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Many conditions start a client program, so long waits poll less often.
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The result of checking a condition once: a `bool`, an `Option` or a `Result`.
///
/// Prefer a `Result`, such as that of [`equal`], because a failed wait shows its error.
pub trait Check {
    /// What the wait returns.
    type Output;

    /// Returns the output if the condition holds.
    ///
    /// # Errors
    ///
    /// A description of the value that was seen instead.
    fn into_result(self) -> Result<Self::Output, String>;
}

impl Check for bool {
    type Output = ();

    fn into_result(self) -> Result<(), String> {
        if self { Ok(()) } else { Err("false".into()) }
    }
}

impl<T> Check for Option<T> {
    type Output = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(|| "None".into())
    }
}

impl<T, E: Debug> Check for Result<T, E> {
    type Output = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|seen| format!("{seen:?}"))
    }
}

/// The condition that two values are equal.
///
/// # Errors
///
/// `actual`, if they differ.
pub fn equal<A: PartialEq<E> + Debug, E>(actual: A, expected: E) -> Result<(), A> {
    if actual == expected { Ok(()) } else { Err(actual) }
}

/// Calls `check` until its condition holds, and returns its output.
///
/// # Panics
///
/// After [`WAIT_TIMEOUT`]. The message names `what`, the awaited condition, and the last value.
#[track_caller]
pub fn wait_until<C: Check>(what: &str, check: impl FnMut() -> C) -> C::Output {
    wait_at_most(WAIT_TIMEOUT, what, check)
}

/// [`wait_until`] for a condition that returns an `Option`.
///
/// # Panics
///
/// After [`WAIT_TIMEOUT`].
#[track_caller]
pub fn until<T>(what: &str, poll: impl FnMut() -> Option<T>) -> T {
    wait_until(what, poll)
}

/// [`wait_until`] with another time limit.
///
/// # Panics
///
/// After `limit`.
#[track_caller]
pub fn wait_at_most<C: Check>(limit: Duration, what: &str, mut check: impl FnMut() -> C) -> C::Output {
    let started = Instant::now();
    loop {
        match check().into_result() {
            Ok(output) => return output,
            Err(last) => assert!(started.elapsed() < limit, "{what}: not within {limit:?}; last value: {last}"),
        }
        std::thread::sleep(poll_interval(started));
    }
}

/// The async form of [`wait_until`]. The time limit also ends a check that hangs.
///
/// # Panics
///
/// After [`WAIT_TIMEOUT`].
#[track_caller]
pub fn eventually<C: Check>(what: &str, mut check: impl AsyncFnMut() -> C) -> impl Future<Output = C::Output> {
    let caller = Location::caller();
    async move {
        let (started, mut last) = (Instant::now(), "none, the first check did not return".to_owned());
        let polling = async {
            loop {
                match check().await.into_result() {
                    Ok(output) => return output,
                    Err(seen) => last = seen,
                }
                tokio::time::sleep(poll_interval(started)).await;
            }
        };
        let output = tokio::time::timeout(WAIT_TIMEOUT, polling).await;
        output.unwrap_or_else(|_| panic!("{what}: not within {WAIT_TIMEOUT:?}; last value: {last} ({caller})"))
    }
}

/// Awaits a future that must complete.
///
/// # Panics
///
/// After [`WAIT_TIMEOUT`].
pub async fn bounded<T>(what: &str, future: impl Future<Output = T>) -> T {
    let output = tokio::time::timeout(WAIT_TIMEOUT, future).await;
    output.unwrap_or_else(|_| panic!("{what}: not within {WAIT_TIMEOUT:?}"))
}

fn poll_interval(started: Instant) -> Duration {
    (started.elapsed() / 4).clamp(POLL_INTERVAL, MAX_POLL_INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_returns_the_value() {
        let mut polls = 0;
        let found = until("the third poll", || {
            polls += 1;
            (polls == 3).then_some("found")
        });
        assert_eq!(found, "found");
    }

    #[test]
    #[should_panic = "three waiters: not within 0ns; last value: 2"]
    fn failed_wait_reports_condition_and_last_value() {
        wait_at_most(Duration::ZERO, "three waiters", || equal(2, 3));
    }
}
