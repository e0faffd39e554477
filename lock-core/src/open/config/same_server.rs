//! Decides whether a password for one URL may be sent to another.

use crate::open::url::StoreUrl;

/// The parameters with which a URL selects a server.
const ADDRESS_PARAMETERS: [&str; 5] = ["host", "hostaddr", "port", "service", "socket"];

/// Returns true if `new` names only servers of `old`, so that it may be sent the same password. Names are compared
/// literally, so an alias counts as another server.
pub(super) fn is_same_server(old: &StoreUrl, new: &StoreUrl) -> bool {
    let (old_scheme, new_scheme) = (scheme(old), scheme(new));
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
