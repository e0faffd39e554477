//! Timeouts, jitter and errors for calls to quorum members.

use std::future::Future;
use std::time::Duration;

use super::forming::majority;
use crate::types::{Effect, Error, ErrorKind, Result, random};

/// Makes one call to one member, within its timeout.
pub(super) async fn bounded<T>(at: usize, limit: Duration, call: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| Err(Error::no_answer(format_args!("member {}", at + 1), limit, Effect::Unknown));
    tokio::time::timeout(limit, call).await.unwrap_or_else(late)
}

/// Returns a random duration in this range, so that callers do not split the vote repeatedly.
pub(super) fn random_between(least: Duration, most: Duration) -> Duration {
    let part = random::bits128() as u32;
    least + (most.saturating_sub(least) / 1024) * (part % 1025)
}

/// Prefixes a member's error with its name.
pub(super) fn explained(label: &str, error: &Error) -> Error {
    let effect = if error.may_have_taken_effect() { Effect::Unknown } else { Effect::None };
    Error::new(error.kind(), effect, format!("{label}: {error}")).with_source(error.clone())
}

/// Error of a call whose task was cancelled.
pub(super) fn interrupted() -> Error {
    Error::new(ErrorKind::Unavailable, Effect::Unknown, "a call to a quorum member was interrupted")
}

/// The error when too few members responded.
pub(super) fn too_few(there: usize, of: usize, failed: &[Error], effect: Effect) -> Error {
    undecided(format!("{there} of {of} members responded, {} required", majority(of)), failed, effect)
}

/// The error when the result depends on members that did not respond.
pub(super) fn undecided(text: String, failed: &[Error], effect: Effect) -> Error {
    let kinds: Vec<_> = failed.iter().map(Error::kind).collect();
    let kind = match kinds.split_first() {
        Some((first, rest)) if rest.iter().all(|kind| kind == first) => *first,
        _ => ErrorKind::Unavailable,
    };
    match failed.first() {
        Some(first) => {
            let each: Vec<_> = failed.iter().map(ToString::to_string).collect();
            Error::new(kind, effect, format!("{text}: {}", each.join("; "))).with_source(first.clone())
        }
        None => Error::new(kind, effect, text),
    }
}
