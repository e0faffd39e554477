//! [`Refusal`]: why a request does not reach its handler.

use std::fmt;

use ::http::header::CONTENT_TYPE;
use ::http::{HeaderValue, Response, StatusCode};
use http_body_util::LengthLimitError;
use lock_core::{Error, ErrorKind, LockName};

use super::request::SEQUENCER;

/// A rejected request: a status code and a one-line remedy.
pub(super) struct Refusal {
    status: StatusCode,
    text: String,
}

impl Refusal {
    /// The name derived from the request is not a valid lock name.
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

    pub(super) fn unreadable_body(why: &(dyn std::error::Error + 'static)) -> Refusal {
        let mut causes = std::iter::successors(Some(why), |cause| cause.source());
        let is_too_long = causes.any(|cause| cause.is::<LengthLimitError>());
        let status = if is_too_long { StatusCode::PAYLOAD_TOO_LARGE } else { StatusCode::BAD_REQUEST };
        Refusal { status, text: format!("cannot read the request body: {why}") }
    }

    /// The fence rejected the request, or failed.
    pub(super) fn of_fence(error: &Error) -> Refusal {
        match error.kind() {
            // Like `If-Match`, the sequencer is a precondition of the request.
            ErrorKind::Fenced => Refusal { status: StatusCode::PRECONDITION_FAILED, text: error.to_string() },
            _ => {
                // Only log the details, because they contain local paths.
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
