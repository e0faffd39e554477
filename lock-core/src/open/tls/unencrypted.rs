//! What a store reports when a URL asks for TLS, but does not get it.

use crate::contract::Finding;
use crate::open::url::StoreUrl;
use crate::types::{Error, Result};

/// Refuses these TLS parameters in a URL whose scheme is unencrypted.
///
/// # Errors
///
/// Invalid configuration that names the parameter, and `tls_scheme` as the remedy.
pub fn refuse_tls_keys(url: &StoreUrl, keys: &[&str], tls_scheme: &str) -> Result<()> {
    match keys.iter().find(|key| url.value(key).is_some()) {
        Some(key) => Err(Error::invalid_config(format!("{key} requires TLS; use {tls_scheme}://"))),
        None => Ok(()),
    }
}

/// The finding `tls`, for a connection that is unencrypted in spite of this URL parameter. A store logs its text when
/// it connects. It does not refuse the URL, because earlier releases accept it.
pub fn unencrypted_finding(parameter: &str, remedy: &str) -> Finding {
    Finding::warning(
        "tls",
        format!("the connection is unencrypted, although the URL has {parameter}=; to require TLS, {remedy}"),
    )
}
