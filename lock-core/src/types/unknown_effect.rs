//! The error of a step that follows one which may have been applied.

use crate::types::{Effect, Error};

/// Returns the same error with an unknown effect. The original is its source, so that a refusal of access is still
/// recognised, and is not retried without end.
pub fn with_unknown_effect(error: Error) -> Error {
    Error::new(error.kind(), Effect::Unknown, error.to_string()).with_source(error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::retry::is_denial;
    use crate::types::ErrorKind;

    #[test]
    fn refusal_of_access_is_still_recognised() {
        let denied = Error::refused(ErrorKind::Denied, "forbidden");
        let outage = Error::refused(ErrorKind::Unavailable, "the login failed").with_source(denied);
        let error = with_unknown_effect(outage);
        assert!(error.may_have_taken_effect());
        assert!(is_denial(&error));
        assert_eq!(error.to_string(), "the login failed");
    }
}
