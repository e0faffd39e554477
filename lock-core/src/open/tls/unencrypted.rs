//! Refuses a URL that asks for TLS, but whose scheme has none.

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
