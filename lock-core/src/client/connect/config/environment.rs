//! The environment variables that a profile uses, and whether an overriding URL names the same server.

use std::env::{self, VarError};
use std::path::PathBuf;

use crate::open::url::StoreUrl;
use crate::types::{Error, Result};

/// The profile's store URL from the environment, if it is set.
pub(super) fn override_of(profile: &str) -> Result<Option<String>> {
    url_in(override_variable(profile))
}

/// The profile's `move-from` URL from the environment, if it is set.
pub(super) fn old_store_of(profile: &str) -> Result<Option<String>> {
    url_in(old_store_variable(profile))
}

/// An empty value may be a missing secret, and ignoring it would not exclude the processes that have the URL.
fn url_in(variable: String) -> Result<Option<String>> {
    match env::var(&variable) {
        Ok(url) if url.trim().is_empty() => {
            Err(Error::invalid_config(format!("{variable} is empty; give it a value, or unset it")))
        }
        Ok(url) => Ok(Some(url)),
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => Err(not_utf8(&variable)),
    }
}

pub(super) fn old_store_variable(profile: &str) -> String {
    variable(profile, "MOVE_FROM")
}

/// The name of the variable that overrides the store.
pub(super) fn override_variable(profile: &str) -> String {
    variable(profile, "URL")
}

/// The profile's password file from the environment, if it is set.
pub(super) fn password_file_of(profile: &str) -> Option<PathBuf> {
    env::var_os(password_file_variable(profile)).filter(|path| !path.is_empty()).map(PathBuf::from)
}

pub(super) fn password_file_variable(profile: &str) -> String {
    variable(profile, "PASSWORD_FILE")
}

fn variable(profile: &str, key: &str) -> String {
    let letter = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
    format!("LEASEHOLD_LOCKS_{}_{key}", profile.chars().map(letter).collect::<String>())
}

/// The value of a variable that must be set. Its name is not quoted, because a secret may stand in its place.
pub(super) fn required(variable: &str) -> Result<String> {
    match env::var(variable) {
        Ok(value) if !value.is_empty() => Ok(value),
        Err(VarError::NotPresent) if variable.contains([':', '=', '@', '/']) => Err(Error::invalid_config(
            "`url-env` takes the name of an environment variable; for the URL itself, write `url =`",
        )),
        Ok(_) | Err(VarError::NotPresent) => {
            Err(Error::invalid_config("the environment variable that `url-env` names is empty or not set"))
        }
        Err(VarError::NotUnicode(_)) => Err(not_utf8(variable)),
    }
}

fn not_utf8(variable: &str) -> Error {
    Error::invalid_config(format!("the environment variable {variable} is not valid UTF-8"))
}

/// The parameters with which a URL selects a server.
const ADDRESS_PARAMETERS: [&str; 5] = ["host", "hostaddr", "port", "service", "socket"];

/// Returns true if `new` names only servers of `old`, so that it may be sent the same password. Names are compared
/// literally, so an alias counts as another server.
pub(super) fn is_same_server(old: &StoreUrl, new: &StoreUrl) -> bool {
    let old_scheme = scheme(old);
    let new_scheme = scheme(new);
    // A final s adds TLS, as in `rediss`.
    let is_same_kind = new_scheme == old_scheme || new_scheme.strip_suffix('s') == Some(old_scheme.as_str());
    // The path of these names a socket or a Sentinel master, rather than a database or prefix.
    let path_is_address = ["redis+unix", "redis-sentinel"].contains(&old_scheme.as_str());
    is_same_kind
        && new.hosts().is_empty() == old.hosts().is_empty()
        && new.hosts().iter().all(|host| old.hosts().contains(host))
        && ADDRESS_PARAMETERS.iter().all(|key| new.value(key) == old.value(key))
        && (!path_is_address || new.path() == old.path())
}

fn scheme(url: &StoreUrl) -> String {
    match url.clone().with_standard_scheme().scheme() {
        "postgresql" => "postgres".to_owned(),
        "mariadb" => "mysql".to_owned(),
        other => other.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_profile_name_maps_to_a_variable() {
        assert_eq!(override_variable("nightly-reports.2"), "LEASEHOLD_LOCKS_NIGHTLY_REPORTS_2_URL");
    }
}
