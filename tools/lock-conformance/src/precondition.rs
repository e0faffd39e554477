//! [`Missed`]: a failure that may not be the store's fault. Every other failure is a violation.

use std::fmt;

use lock_core::{Clock, Error, ErrorKind, LossReason, Moment, Validity};

use crate::ensure::CaseResult;
use crate::factory::Failure;

/// A missed precondition of a step.
#[derive(Clone, Debug)]
pub(crate) enum Missed {
    /// The step needed a lease or queue entry that had already expired by the case's own clock.
    Expired(String),
    /// A renewal or a reply came too late. The store may be the cause, so this needs evidence of overload.
    Late(String),
    /// The step needed a cluster that keeps its leader, but the deployment's term has changed.
    Election(String),
}

impl Missed {
    /// Returns `None` if the failure is a violation.
    pub(crate) fn of(failure: &Failure) -> Option<Missed> {
        let is_late = |error: &Error| error.loss() == Some(LossReason::Expired) || is_unanswered(error);
        match failure.downcast_ref::<Error>() {
            Some(error) => is_late(error).then(|| Missed::Late(error.to_string())),
            None => failure.downcast_ref().cloned(),
        }
    }
}

impl fmt::Display for Missed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Missed::Expired(text) | Missed::Late(text) | Missed::Election(text)) = self;
        f.write_str(text)
    }
}

impl std::error::Error for Missed {}

fn is_unanswered(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::Unavailable)
}

/// Checks the kind of an error that only the store's answer can reveal. Without an answer, the step counts as late.
pub(crate) fn expect_kind(error: &Error, kind: ErrorKind) -> CaseResult {
    if error.kind() == kind {
        return Ok(());
    }
    let text = format!("expected {kind:?}, got {error:?}");
    if is_unanswered(error) { Err(Missed::Late(text).into()) } else { Err(text.into()) }
}

/// The period in which no queue entry of a case can have lapsed.
pub(crate) struct QueueOrder {
    pub(crate) clock: Clock,
    /// `None` if entries do not lapse.
    pub(crate) first_lapse: Option<Moment>,
}

impl QueueOrder {
    /// Passes on the result of a step that checks only the order of waiters, and not exclusion.
    pub(crate) fn check<T>(&self, result: Result<T, Failure>) -> Result<T, Failure> {
        let now = self.clock.now();
        result.map_err(|failure| match self.first_lapse {
            Some(lapse) if now >= lapse => {
                Missed::Expired(format!("{failure}; a queue entry may have lapsed {:.0?} earlier", now.since(lapse)))
                    .into()
            }
            _ => failure,
        })
    }
}

/// Passes on the result of a step that needs a guard, which is renewed in the background.
pub(crate) fn while_renewed<T>(guard: &Validity, result: Result<T, Failure>) -> Result<T, Failure> {
    result.map_err(|failure| match guard.check() {
        Err(LossReason::Expired) => {
            let cause = guard.renewal_failure().map(|error| format!("; the last renewal failed: {error}"));
            Missed::Late(format!("{failure}{}", cause.unwrap_or_default())).into()
        }
        _ => failure,
    })
}

/// Checks that renewals have kept the guard valid.
pub(crate) fn expect_valid(guard: &Validity, what: impl fmt::Display) -> CaseResult {
    while_renewed(guard, guard.check().map_err(|why| format!("{what} was lost although it is renewed: {why}").into()))
}
