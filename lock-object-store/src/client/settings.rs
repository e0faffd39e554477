//! Settings and checks that the S3 and Azure clients share.

use std::env;
use std::time::Duration;

use lock_core::{Error, Result};
use object_store::RetryConfig;
use object_store::path::Path;

use crate::error::own_error;

/// Returns a variable, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the first of these variables that is not empty.
pub(crate) fn first_variable(names: &[&str]) -> Option<String> {
    names.iter().find_map(|name| variable(name))
}

/// Returns the first of these variables that is set. An empty one counts, and is refused later, because ignoring it
/// would select the locks on another server.
pub(crate) fn endpoint_variable(names: &[&str]) -> Option<String> {
    let value = names.iter().find_map(env::var_os)?;
    Some(value.to_string_lossy().into_owned())
}

/// Reads a flag as `object_store` does.
pub(crate) fn is_on(value: String) -> bool {
    ["1", "true", "on", "yes", "y"].contains(&value.to_ascii_lowercase().as_str())
}

pub(crate) fn directory(prefix: &str) -> Result<Path> {
    let path = Path::parse(prefix).ok().filter(|path| !path.as_ref().is_empty());
    path.ok_or_else(|| Error::invalid_config(format!("invalid prefix {prefix:?}; use a path such as app/locks")))
}

/// The client panics if it cannot put a value into a header.
pub(crate) fn is_header_safe(value: &str) -> bool {
    value.bytes().all(|byte| byte.is_ascii_graphic())
}

pub(crate) fn check_endpoint(endpoint: &str) -> Result<()> {
    let is_valid = |uri: http::Uri| {
        let host = uri.host().unwrap_or_default();
        let authority = uri.authority().map_or("", |it| it.as_str());
        let is_host = !host.is_empty() && (authority == host || uri.port().is_some());
        matches!(uri.scheme_str(), Some("http" | "https")) && is_host && !endpoint.contains(['@', '?', '#'])
    };
    if endpoint.parse().is_ok_and(is_valid) {
        Ok(())
    } else {
        let shown = endpoint.rsplit('@').next().and_then(|rest| rest.split('?').next()).unwrap_or_default();
        Err(Error::invalid_config(format!("invalid endpoint {shown:?}; use https://HOST:PORT, without a login")))
    }
}

/// Refuses a CA for an unencrypted endpoint.
pub(crate) fn check_tls(endpoint: &str, ca: Option<&std::path::Path>) -> Result<()> {
    if ca.is_some() && endpoint.starts_with("http://") {
        let text = format!("ca requires TLS, but the endpoint is {endpoint}; use an https:// endpoint, or remove ca");
        return Err(Error::invalid_config(text));
    }
    Ok(())
}

/// The store decides what a failed write may have done, and whether to repeat it.
pub(crate) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

/// A request to a credential service is safe to repeat.
pub(crate) fn service_retries() -> RetryConfig {
    RetryConfig { max_retries: 3, retry_timeout: Duration::from_secs(2), ..RetryConfig::default() }
}

pub(crate) fn setup_error(prefix: &str, error: &object_store::Error) -> Error {
    let text = || format!("cannot set up the client ({error}); check the URL and the {prefix} variables");
    own_error(error).unwrap_or_else(|| Error::invalid_config(text()))
}
