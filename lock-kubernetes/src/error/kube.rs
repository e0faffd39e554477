//! The failures of the built-in client.

use kube_client::client::AuthError;
use kube_client::config::KubeconfigError;
use lock_core::{Effect, Error, ErrorKind};

pub(crate) fn of_kubeconfig(error: &KubeconfigError) -> Error {
    unusable_kubeconfig(&root_cause(error, true))
}

pub(crate) fn unusable_kubeconfig(why: &str) -> Error {
    Error::invalid_config(format!("cannot load the kubeconfig ({why}); check kubeconfig=, context= and KUBECONFIG"))
}

/// A failure to build the client, or to get a reply. `effect` applies if the request may have been sent.
pub(crate) fn of_client(server: &str, error: &kube_client::Error, effect: Effect) -> Error {
    let why = match error {
        kube_client::Error::Auth(error) => {
            let why = match error {
                // These may quote the plugin's output.
                AuthError::AuthExecRun { out, .. } => format!("the credential plugin ended with {}", out.status),
                AuthError::AuthExecParse(_) | AuthError::AuthExec(_) => "the credential plugin failed".to_owned(),
                other => root_cause(other, true),
            };
            return Error::refused(
                ErrorKind::Denied,
                format!("cannot log in to {server} ({why}); check the kubeconfig"),
            );
        }
        kube_client::Error::Service(_) | kube_client::Error::HyperError(_) => root_cause(error, false),
        // Its message would show the proxy's password.
        kube_client::Error::ProxyProtocolUnsupported { .. } => {
            return Error::invalid_config("the kubeconfig's proxy-url is not supported; use an http:// proxy");
        }
        other => return Error::invalid_config(format!("cannot use {server} ({other}); check the kubeconfig")),
    };
    super::no_response(server, &why, effect)
}

/// The innermost cause, after the error itself if `with_context`.
fn root_cause(error: &dyn std::error::Error, with_context: bool) -> String {
    let outer = error.to_string();
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    match cause.to_string() {
        cause if !with_context => cause,
        cause if outer.contains(&cause) => outer,
        cause => format!("{outer}: {cause}"),
    }
}
