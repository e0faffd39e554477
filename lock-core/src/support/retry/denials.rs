//! [`Denials`]: the limit on retries while a store refuses access.

use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

use crate::types::{Effect, Error, ErrorKind, Result};

/// How long a refusal of access is retried. It covers the rotation of a credential, and a server that is starting and
/// does not know its users yet.
pub const DENIAL_LIMIT: Duration = Duration::from_secs(30);

/// Tracks the refusals of access that one retry loop meets. A new value has seen none.
#[derive(Clone, Debug, Default)]
pub(super) struct Denials(Option<Series>);

#[derive(Clone, Debug)]
struct Series {
    first: Instant,
    last: Instant,
}

impl Denials {
    /// Notes a failed call.
    ///
    /// # Errors
    ///
    /// [`Denied`](ErrorKind::Denied) if the loop must end, because this refusal comes [`DENIAL_LIMIT`] after the first,
    /// or because an inner loop has reached that limit.
    pub(super) fn note(&mut self, error: &Error) -> Result<()> {
        let now = Instant::now();
        if !is_denial(error) {
            // A timeout between two refusals does not start the count again, but a long outage does.
            self.0.take_if(|series| now - series.last >= DENIAL_LIMIT);
            return Ok(());
        }
        if is_lasting_denial(error) {
            return Err(error.clone());
        }
        let series = self.0.get_or_insert(Series { first: now, last: now });
        series.last = now;
        if now - series.first < DENIAL_LIMIT {
            return Ok(());
        }
        let cause = LimitReached(error.clone());
        Err(Error::new(ErrorKind::Denied, effect_of(error), format!("{error}; {cause}")).with_source(cause))
    }

    /// Returns true if a refusal was noted, and no long outage has followed it.
    pub(super) fn is_ongoing(&self) -> bool {
        self.0.is_some()
    }
}

/// Returns true if the store refused access. A store that has worked may report that as an outage, with the refusal
/// as its source, so that even a caller's first request is retried.
pub fn is_denial(error: &Error) -> bool {
    match error.kind() {
        ErrorKind::Denied => true,
        ErrorKind::Unavailable => {
            sources(error).filter_map(|source| source.downcast_ref::<Error>()).any(|it| it.kind() == ErrorKind::Denied)
        }
        _ => false,
    }
}

/// Returns true if a refusal of access has already been retried for [`DENIAL_LIMIT`].
pub(crate) fn is_lasting_denial(error: &Error) -> bool {
    sources(error).any(|source| source.is::<LimitReached>())
}

/// Returns the error with which a retry loop ends: a refusal that was reported as an outage gets its own kind back.
pub fn final_error(error: Error) -> Error {
    if error.kind() == ErrorKind::Denied || !is_denial(&error) {
        return error;
    }
    Error::new(ErrorKind::Denied, effect_of(&error), error.to_string()).with_source(error)
}

fn effect_of(error: &Error) -> Effect {
    if error.may_have_taken_effect() { Effect::Unknown } else { Effect::None }
}

fn sources(error: &Error) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(std::error::Error::source(error), |&source| source.source())
}

/// The source of a lasting refusal, by which an outer loop knows not to retry it.
#[derive(Debug)]
struct LimitReached(Error);

impl fmt::Display for LimitReached {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "gave up after access was refused for {DENIAL_LIMIT:?}")
    }
}

impl std::error::Error for LimitReached {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.0)
    }
}
