//! Maps client failures and HTTP statuses to one-line errors.

#[cfg(feature = "kubeconfig")]
pub(crate) mod kube;

use std::error::Error as StdError;

use http::StatusCode;
use lock_core::kit::certificate_refusal;
use lock_core::{Effect, Error, ErrorKind};

pub(crate) type BoxError = Box<dyn StdError + Send + Sync>;

/// A failure to get a reply. `effect` applies if the request may have been sent.
pub(crate) fn of_client(server: &str, error: &BoxError, effect: Effect) -> Error {
    // From the built-in client's login.
    if let Some(error) = error.downcast_ref::<Error>() {
        return error.clone();
    }
    #[cfg(feature = "kubeconfig")]
    if let Some(error) = error.downcast_ref() {
        return kube::of_client(server, error, effect);
    }
    let mut causes = std::iter::successors(Some(&**error as &(dyn StdError + 'static)), |&cause| cause.source());
    let why = match causes.find(|cause| cause.is::<std::io::Error>()) {
        Some(cause) => cause.to_string(),
        // The details may quote the output of a credential plugin.
        None => error.to_string().split([':', '\n']).next().unwrap_or_default().to_owned(),
    };
    no_response(server, &why, effect)
}

fn no_response(server: &str, why: &str, effect: Effect) -> Error {
    match certificate_refusal(why) {
        Some(why) => Error::refused(ErrorKind::Denied, format!("cannot connect to {server}: {why}")),
        None => Error::new(ErrorKind::Unavailable, effect, format!("no response from Kubernetes at {server}: {why}")),
    }
}

/// A refusal to `verb` Leases. `message` is the server's.
pub(crate) fn of_status(status: StatusCode, message: &str, verb: &str, namespace: &str, effect: Effect) -> Error {
    let message = message.lines().next().unwrap_or_default();
    let failed = format!("cannot {verb} Leases in the namespace {namespace:?}");
    let (kind, effect, text) = match status.as_u16() {
        401 => (ErrorKind::Denied, Effect::None, "the credentials were rejected; renew them".to_owned()),
        403 => {
            let verbs = if matches!(verb, "list" | "watch" | "delete") { verb } else { "get, create and update" };
            let remedy = format!("check that the namespace exists, and allow {verbs} on leases.coordination.k8s.io");
            (ErrorKind::Denied, Effect::None, format!("{message}; {remedy}"))
        }
        // The API server always gives a message.
        404 if message.is_empty() => {
            (ErrorKind::InvalidConfig, Effect::None, format!("{status}; check the server's address"))
        }
        404 => (ErrorKind::InvalidConfig, Effect::None, "it does not exist; create it first".to_owned()),
        429 => (ErrorKind::Unavailable, Effect::None, "the server is limiting requests; retry later".to_owned()),
        408 | 500.. => (ErrorKind::Unavailable, effect, format!("{status} {message}")),
        _ => (ErrorKind::Protocol, effect, format!("{status} {message}")),
    };
    Error::new(kind, effect, format!("{failed}: {text}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn application_client_error_hides_plugin_output() {
        let text = |error: BoxError| of_client("here", &error, Effect::None).to_string();
        assert!(text("auth error: plugin printed s3cret".into()).ends_with("here: auth error"));
        assert!(text(std::io::Error::other("refused: by peer").into()).ends_with("refused: by peer"));
    }
}
