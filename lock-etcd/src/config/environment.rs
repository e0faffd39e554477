//! The variables of `etcdctl`, for settings that a URL omits.

use std::path::PathBuf;

use lock_core::internal::Cause;
use lock_core::{Error, StoreUrl};

use super::EtcdConfig;

pub(crate) const USER: &str = "ETCDCTL_USER";
const PASSWORD: &str = "ETCDCTL_PASSWORD";
pub(crate) const CERTIFICATE: &str = "ETCDCTL_CERT";

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The user and password. As in `etcdctl`, the user is split at a colon only if there is no separate password.
pub(crate) fn login() -> Option<(String, Option<String>)> {
    let user = variable(USER)?;
    let password = variable(PASSWORD);
    match user.split_once(':') {
        Some((user, own)) if password.is_none() => Some((user.to_owned(), Some(own.to_owned()))),
        _ => Some((user, password)),
    }
}

/// Adds the password to a URL that has only a user, unless the variables name a different user.
pub(crate) fn with_password(url: &StoreUrl) -> StoreUrl {
    let lacks_password = url.password().is_none() && url.credentials().is_none();
    let Some(user) = url.user().filter(|user| lacks_password && !user.is_empty()) else { return url.clone() };
    let password = match login() {
        Some((owner, password)) if owner == user => password,
        Some(_) => None,
        None => variable(PASSWORD),
    };
    url.clone().with_user(user, password)
}

pub(crate) fn add_tls_files(config: &mut EtcdConfig, used: &mut Vec<&'static str>) {
    let Some(tls) = &mut config.tls else { return };
    let mut file = |name| variable(name).map(PathBuf::from).inspect(|_| used.push(name));
    if tls.ca.is_none() {
        tls.ca = file("ETCDCTL_CACERT");
    }
    if tls.certificate.is_none() {
        tls.certificate = file(CERTIFICATE);
        tls.key = file("ETCDCTL_KEY");
    }
}

/// Extends the error message with the variables that were used, or that would help.
pub(crate) fn explain(error: Error, used: &[&str]) -> Error {
    let mut text = error.to_string();
    if error.has_cause(Cause::LoginRequired) {
        text += &match variable(USER) {
            Some(_) => format!(" or set {PASSWORD}, since {USER} has no password"),
            None => format!(" or set {USER} and {PASSWORD}"),
        };
    } else if used.is_empty() {
        return error;
    }
    if !used.is_empty() {
        text += &format!(" (using {})", used.join(", "));
    }
    Error::refused(error.kind(), text).with_causes_of(&error)
}
