//! Maps failures of the ZooKeeper client to the core's errors.

use std::borrow::Borrow;

use lock_core::kit::{Cause, UNKNOWN_ANSWER};
use lock_core::{Effect, Error, ErrorKind};
use zookeeper_client::Error as ZkError;

pub(crate) type CallResult<T> = Result<T, CallError>;

/// The failure of a call.
#[derive(Clone, Debug)]
pub(crate) struct CallError {
    pub(crate) error: Error,
    /// The session on which it was made has ended.
    pub(crate) session_is_gone: bool,
}

impl Borrow<Error> for CallError {
    fn borrow(&self) -> &Error {
        &self.error
    }
}

impl From<CallError> for Error {
    fn from(failed: CallError) -> Error {
        failed.error
    }
}

impl From<Error> for CallError {
    fn from(error: Error) -> CallError {
        CallError { error, session_is_gone: false }
    }
}

/// Interprets the reply to a request.
pub(crate) trait Reply<T> {
    /// Turns a missing node into `None`.
    fn or_missing(self) -> Result<Option<T>, ZkError>;
    /// Classifies the failure of a request that cannot have changed a lock.
    fn reading(self, action: &str) -> CallResult<T>;
    /// Classifies the failure of a request that may have taken effect.
    fn writing(self, action: &str) -> CallResult<T>;
}

impl<T> Reply<T> for Result<T, ZkError> {
    fn or_missing(self) -> Result<Option<T>, ZkError> {
        self.map(Some).or_else(|failure| if failure == ZkError::NoNode { Ok(None) } else { Err(failure) })
    }

    fn reading(self, action: &str) -> CallResult<T> {
        self.map_err(|failure| classify(action, failure, false))
    }

    fn writing(self, action: &str) -> CallResult<T> {
        self.map_err(|failure| classify(action, failure, true))
    }
}

/// Turns the end of the session into `None`.
pub(crate) fn unless_session_gone<T>(result: CallResult<T>) -> CallResult<Option<T>> {
    result.map(Some).or_else(|failed| if failed.session_is_gone { Ok(None) } else { Err(failed) })
}

// ZooKeeper's codes for failures that the client has no name for.
const CONNECTION_LOSS: i32 = -4;
const OPERATION_TIMEOUT: i32 = -7;
const REQUEST_TIMEOUT: i32 = -122;

/// Maps a failure of `action` to an error. A call that does not write has no effect, however it fails.
pub(crate) fn classify(action: &str, failure: ZkError, writes: bool) -> CallError {
    let unknown = if writes { Effect::Unknown } else { Effect::None };
    let (kind, effect, session_is_gone) = match &failure {
        // The session of all pending requests has ended, so any nodes that they create are deleted with it.
        ZkError::SessionExpired | ZkError::ClientClosed | ZkError::SessionMoved => {
            (ErrorKind::Unavailable, unknown, true)
        }
        // The client's own task has ended.
        ZkError::UnexpectedError(_) => (ErrorKind::Unavailable, unknown, true),
        ZkError::AuthFailed => (ErrorKind::Denied, Effect::None, true),
        ZkError::NoAuth | ZkError::InvalidAcl => (ErrorKind::Denied, Effect::None, false),
        // The client has tried all servers, and none opened a session.
        ZkError::NoHosts => (ErrorKind::Unavailable, Effect::None, false),
        ZkError::Throttled | ZkError::NotReadOnly | ZkError::QuotaExceeded => {
            (ErrorKind::Unavailable, Effect::None, false)
        }
        // The server lost its connection to the others, or they did not answer in time.
        ZkError::UnexpectedErrorCode(CONNECTION_LOSS | OPERATION_TIMEOUT | REQUEST_TIMEOUT) => {
            (ErrorKind::Unavailable, unknown, false)
        }
        ZkError::BadArguments(_) | ZkError::NoChildrenForEphemerals => (ErrorKind::InvalidConfig, Effect::None, false),
        ZkError::Unimplemented => (ErrorKind::InvalidConfig, Effect::None, false),
        ZkError::Timeout => (ErrorKind::TimedOut, unknown, false),
        // The client reports a connection that was idle for too long as a custom error.
        ZkError::ConnectionLoss | ZkError::Custom(_) => (ErrorKind::Unavailable, unknown, false),
        ZkError::UnexpectedErrorCode(_) => {
            let text = format!("{action} failed: {UNKNOWN_ANSWER}: {failure}");
            return Error::new(ErrorKind::Unavailable, unknown, text).with_cause(Cause::UnknownAnswer).into();
        }
        _ => (ErrorKind::Protocol, unknown, false),
    };
    let cause = matches!(failure, ZkError::ConnectionLoss | ZkError::Custom(_)).then_some(Cause::ConnectionLost);
    let text = match failure {
        ZkError::Unimplemented => format!("{action} failed: not supported by this server; use ZooKeeper 3.6 or later"),
        failure => format!("{action} failed: {failure}"),
    };
    CallError { error: Error::new(kind, effect, text).with_cause(cause), session_is_gone }
}

/// The error for a call on a session that has ended locally.
pub(crate) fn session_ended() -> CallError {
    let error = Error::refused(ErrorKind::Unavailable, "the ZooKeeper session has ended");
    CallError { error, session_is_gone: true }
}

/// Marks the effect as unknown, for a failure after a node may have been created.
pub(crate) fn with_unknown_effect(failed: CallError) -> CallError {
    let error = lock_core::kit::with_unknown_effect(failed.error);
    CallError { error, ..failed }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transient_errors_are_retryable() {
        let transient = [ZkError::Throttled, ZkError::QuotaExceeded, ZkError::ConnectionLoss, ZkError::NotReadOnly];
        let codes = [-1, -4, -7, -122].map(ZkError::UnexpectedErrorCode);
        for failure in transient.into_iter().chain(codes) {
            let failed = classify("asking", failure.clone(), true);
            assert!(failed.error.is_retryable() && !failed.session_is_gone, "{failure:?}");
        }
        assert!(!classify("asking", ZkError::BadVersion, true).error.is_retryable());
    }

    #[test]
    fn throttled_writes_and_failed_reads_have_no_effect() {
        assert!(!classify("asking", ZkError::Throttled, true).error.may_have_taken_effect());
        assert!(classify("asking", ZkError::UnexpectedErrorCode(-122), true).error.may_have_taken_effect());
        assert!(!classify("looking", ZkError::UnexpectedErrorCode(-122), false).error.may_have_taken_effect());
    }
}
