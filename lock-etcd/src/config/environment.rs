//! The variables of `etcdctl`, for settings that a URL omits.

use std::path::PathBuf;

use lock_core::kit::Cause;
use lock_core::{Error, StoreUrl};

use super::EtcdConfig;

const USER: &str = "ETCDCTL_USER";
const PASSWORD: &str = "ETCDCTL_PASSWORD";
const CA: &str = "ETCDCTL_CACERT";
const CERTIFICATE: &str = "ETCDCTL_CERT";
const KEY: &str = "ETCDCTL_KEY";

/// Which settings of a configuration come from the variables.
#[derive(Clone, Copy, Default)]
pub(crate) struct Supplied {
    ca: bool,
    pub(crate) certificate: bool,
    key: bool,
    pub(crate) login: bool,
}

impl Supplied {
    fn variables(self) -> Vec<&'static str> {
        let mut names = Vec::new();
        for (name, is_used) in [(CA, self.ca), (CERTIFICATE, self.certificate), (KEY, self.key), (USER, self.login)] {
            if is_used {
                names.push(name);
            }
        }
        names
    }
}

fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

/// The user and password. As in `etcdctl`, the user is split at a colon only if there is no separate password.
fn login() -> Option<(String, Option<String>)> {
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

/// Adds the TLS files and the login that `config` lacks.
pub(crate) fn complete(config: &mut EtcdConfig) -> Supplied {
    let mut supplied = Supplied::default();
    if let Some(tls) = &mut config.tls {
        if tls.ca.is_none() {
            tls.ca = variable(CA).map(PathBuf::from);
            supplied.ca = tls.ca.is_some();
        }
        if tls.certificate.is_none() {
            tls.certificate = variable(CERTIFICATE).map(PathBuf::from);
            tls.key = variable(KEY).map(PathBuf::from);
            supplied.certificate = tls.certificate.is_some();
            supplied.key = tls.key.is_some();
        }
    }
    if config.login.is_none()
        && config.credentials.is_none()
        && let Some((user, Some(password))) = login()
    {
        config.login = Some((user, password));
        supplied.login = true;
    }
    supplied
}

/// Extends the error message with the variables that were used, or that would help.
pub(crate) fn explain(error: Error, supplied: Supplied) -> Error {
    let used = supplied.variables();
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
    error.reworded(text)
}
