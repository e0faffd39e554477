//! [`Refusal`]: why a request does not reach its handler.

use std::fmt;

use ::http::header::CONTENT_TYPE;
use ::http::{HeaderValue, Response, StatusCode};
use lock_core::{Error, ErrorKind, LockName};

use super::header::SEQUENCER;

/// Why a request does not reach its handler: a status, and one line that says what to do.
pub(super) struct Refusal {
    status: StatusCode,
    text: String,
}

impl Refusal {
    /// The service gave a name that no lock can have, which comes from the request.
    pub(super) fn no_name(error: &Error) -> Refusal {
        Refusal { status: StatusCode::BAD_REQUEST, text: error.to_string() }
    }

    pub(super) fn missing(name: &LockName) -> Refusal {
        let text = format!("this write requires the lock {name:?}; send its sequencer in the {SEQUENCER} header");
        Refusal { status: StatusCode::PRECONDITION_REQUIRED, text }
    }

    pub(super) fn malformed(why: impl fmt::Display) -> Refusal {
        Refusal { status: StatusCode::BAD_REQUEST, text: format!("invalid {SEQUENCER} header: {why}") }
    }

    pub(super) fn unreadable_body(why: impl fmt::Display) -> Refusal {
        Refusal { status: StatusCode::BAD_REQUEST, text: format!("cannot read the request body: {why}") }
    }

    /// The fence did not let the request in.
    pub(super) fn of_fence(error: &Error) -> Refusal {
        match error.kind() {
            // The proof is a precondition of the request, as If-Match is one, and it is false.
            ErrorKind::Fenced => Refusal { status: StatusCode::PRECONDITION_FAILED, text: error.to_string() },
            _ => {
                // For whoever runs the service: the text has paths of its machine.
                tracing::error!(%error, "rejected a write because the fence is unavailable");
                let text = "the fence is unavailable; nothing was written".to_owned();
                Refusal { status: StatusCode::SERVICE_UNAVAILABLE, text }
            }
        }
    }

    pub(super) fn into_response<B: From<String>>(self) -> Response<B> {
        let mut response = Response::new(B::from(self.text + "\n"));
        *response.status_mut() = self.status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        response
    }
}
