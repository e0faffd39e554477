//! An error from a server that its store does not recognise.
//!
//! A proxy or a new server version can invent one at any time. For a store that has worked it is temporary. While a
//! store is being opened, it more likely means that the server is of the wrong kind.

use crate::types::cause::Cause;
use crate::types::{Effect, Error, ErrorKind};

/// What a store's [`Unavailable`](ErrorKind::Unavailable) error says in that case.
pub const UNKNOWN_ANSWER: &str = "unexpected response";

fn is_unknown_answer(error: &Error) -> bool {
    error.kind() == ErrorKind::Unavailable && error.has_cause(Cause::UnknownAnswer)
}

/// Returns true if a probe that failed with `error` may succeed later. Otherwise the server has refused it.
///
/// An interrupted probe must fail the opening of a store, which would otherwise keep weaker guarantees for ever.
pub fn is_interruption(error: &Error) -> bool {
    error.is_retryable() && !is_unknown_answer(error)
}

/// Converts the error of a store that has not worked yet, for which an unknown answer is final.
pub fn opening_error(error: Error) -> Error {
    if !is_unknown_answer(&error) {
        return error;
    }
    let effect = if error.may_have_taken_effect() { Effect::Unknown } else { Effect::None };
    let converted = Error::new(ErrorKind::Protocol, effect, error.to_string());
    match std::error::Error::source(&error) {
        Some(source) => converted.with_source(source.to_string()),
        None => converted,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_answer_is_final_only_while_opening() {
        let unknown = Error::refused(ErrorKind::Unavailable, "asking failed").with_cause(Cause::UnknownAnswer);
        assert!(unknown.is_retryable() && !is_interruption(&unknown));
        assert_eq!(opening_error(unknown).kind(), ErrorKind::Protocol);
        let broken = Error::refused(ErrorKind::Unavailable, "the connection broke");
        assert!(is_interruption(&opening_error(broken)));
    }

    #[test]
    fn quoted_text_does_not_make_an_outage_final() {
        let broken = Error::refused(ErrorKind::Unavailable, format!("cannot read \"{UNKNOWN_ANSWER}\""));
        assert!(opening_error(broken).is_retryable());
    }
}
