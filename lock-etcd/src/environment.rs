//! The variables of `etcdctl`, for settings that a URL omits.

use std::path::PathBuf;

use lock_core::{Clock, Error, ErrorKind, Result, StoreUrl};

use crate::config::EtcdConfig;
use crate::error::{LOGIN_DISABLED, LOGIN_REQUIRED};
use crate::store::EtcdStore;

const USER: &str = "ETCDCTL_USER";
const PASSWORD: &str = "ETCDCTL_PASSWORD";
const CERTIFICATE: &str = "ETCDCTL_CERT";

/// Connects with the URL, and with the variables if etcd or TLS needs more.
///
/// The variables may be meant for another cluster, so they must not break a URL that works or change its user.
pub(crate) async fn connect(url: &StoreUrl, clock: &Clock) -> Result<EtcdStore> {
    let alone = EtcdConfig::from_url(&with_password(url))?;
    let (mut config, mut used) = (alone.clone(), Vec::new());
    add_tls_files(&mut config, &mut used);
    let has_files = !used.is_empty();
    if config.login.is_none()
        && config.credentials.is_none()
        && let Some((user, Some(password))) = login()
    {
        config.login = Some((user, password));
        used.push(USER);
    }
    if used.contains(&CERTIFICATE) {
        // A missing certificate can look like a broken connection, which takes seconds to fail. Trying it first
        // changes no user: etcd takes the user from a certificate only where it requires one.
        return match connect_with_variables(config, used, clock).await {
            Ok(store) => Ok(store),
            Err(error) => EtcdStore::connect(alone, clock).await.map_err(|_| error),
        };
    }
    match EtcdStore::connect(alone, clock).await {
        Err(error) if !used.is_empty() && (error.kind() == ErrorKind::Denied || has_files) => {
            connect_with_variables(config, used, clock).await
        }
        connected => connected.map_err(|error| explain(error, &[])),
    }
}

async fn connect_with_variables(config: EtcdConfig, mut used: Vec<&str>, clock: &Clock) -> Result<EtcdStore> {
    let connected = match EtcdStore::connect(config.clone(), clock).await {
        // `etcdctl` also continues without its login.
        Err(error) if used.contains(&USER) && error.to_string().contains(LOGIN_DISABLED) => {
            used.retain(|name| *name != USER);
            EtcdStore::connect(EtcdConfig { login: None, ..config }, clock).await
        }
        connected => connected,
    };
    connected.map_err(|error| explain(error, &used))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The user and password. As in `etcdctl`, the user is split at a colon only if there is no separate password.
fn login() -> Option<(String, Option<String>)> {
    let (user, password) = (variable(USER)?, variable(PASSWORD));
    match user.split_once(':') {
        Some((user, own)) if password.is_none() => Some((user.to_owned(), Some(own.to_owned()))),
        _ => Some((user, password)),
    }
}

/// Completes a URL that has only a user, unless the variables are another user's.
fn with_password(url: &StoreUrl) -> StoreUrl {
    let lacks_password = url.password().is_none() && url.credentials().is_none();
    let Some(user) = url.user().filter(|user| lacks_password && !user.is_empty()) else { return url.clone() };
    let password = match login() {
        Some((owner, password)) => password.filter(|_| owner == user),
        None => variable(PASSWORD),
    };
    url.clone().with_user(user, password)
}

fn add_tls_files(config: &mut EtcdConfig, used: &mut Vec<&'static str>) {
    let Some(tls) = &mut config.tls else { return };
    let mut file = |name| variable(name).map(PathBuf::from).inspect(|_| used.push(name));
    if tls.ca.is_none() {
        tls.ca = file("ETCDCTL_CACERT");
    }
    if tls.certificate.is_none() {
        (tls.certificate, tls.key) = (file(CERTIFICATE), file("ETCDCTL_KEY"));
    }
}

/// Adds the variables that were used, or that would help.
fn explain(error: Error, used: &[&str]) -> Error {
    let mut text = error.to_string();
    if text.ends_with(LOGIN_REQUIRED) {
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
    Error::refused(error.kind(), text)
}
