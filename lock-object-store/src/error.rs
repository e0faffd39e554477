//! Turns failures into one line each. Of a response they show only the error code, since the rest may quote a key.

use http::StatusCode;
use lock_core::kit::certificate_refusal;
use lock_core::{Effect, Error, ErrorKind};

/// A request that was never sent, because it could not be signed.
pub(crate) fn of_credentials(error: &object_store::Error) -> Error {
    let why = root_cause(error);
    let why = why.split(['\n', '<', '{']).next().unwrap_or_default().trim_end_matches([' ', ':']);
    let remedy = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give this host a role";
    // A credential service may be down only briefly.
    Error::refused(ErrorKind::Unavailable, format!("cannot get AWS credentials ({why}); {remedy}"))
}

/// A request without a complete response.
pub(crate) fn of_transport(place: &str, error: &object_store::Error, effect: Effect) -> Error {
    let why = root_cause(error);
    match certificate_refusal(&why) {
        Some(why) => Error::refused(ErrorKind::Denied, format!("cannot connect to {place}: {why}; check ca=")),
        None => Error::new(ErrorKind::Unavailable, effect, format!("no response from {place}: {why}")),
    }
}

/// A response that the client did not accept. `code` is S3's error code, or empty.
pub(crate) fn of_status(place: &str, status: StatusCode, code: &str, effect: Effect) -> Error {
    use ErrorKind::{Denied, InvalidConfig, Protocol, Unavailable};
    let (kind, effect, remedy) = match (status.as_u16(), code) {
        (_, "NoSuchBucket") => (InvalidConfig, Effect::None, "create the bucket first"),
        (301 | 307, _) | (_, "AuthorizationHeaderMalformed") => {
            (InvalidConfig, Effect::None, "set region= or AWS_REGION to the bucket's region")
        }
        // It ends by itself when the clock is synchronised.
        (_, "RequestTimeTooSkewed") => (Unavailable, Effect::None, "correct this machine's clock"),
        (_, "AccessDenied") => (Denied, Effect::None, "allow s3:GetObject, s3:PutObject and s3:ListBucket"),
        (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => (Denied, Effect::None, "check the access key"),
        (501, _) => (InvalidConfig, Effect::None, "use a server that supports conditional writes"),
        (429, _) => (Unavailable, Effect::None, "retry later"),
        (408 | 500.., _) | (_, "RequestTimeout") => (Unavailable, effect, "retry later"),
        // It comes from a front end without a route, or from another kind of server.
        (404, _) => (InvalidConfig, Effect::None, "check the endpoint"),
        (_, "") => (Protocol, effect, "check the endpoint"),
        _ => (Protocol, effect, "look up that code in the server's documentation"),
    };
    let answer = if code.is_empty() { status.to_string() } else { code.to_owned() };
    Error::new(kind, effect, format!("{place} answered {answer}; {remedy}"))
}

fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
