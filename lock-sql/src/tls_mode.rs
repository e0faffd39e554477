//! [`TlsMode`]: the URL parameter `sslmode`.

use lock_core::{Error, Result, StoreUrl};

/// The level of TLS that is required.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsMode {
    /// No TLS.
    Disable,
    /// TLS only if the server insists. A client that cannot tell takes it as `Prefer`.
    Allow,
    /// TLS if the server supports it; the server is not authenticated.
    Prefer,
    /// Always TLS; the server is not authenticated.
    Require,
    /// The server's certificate must be from a trusted CA. For MySQL, this mode installs a `rustls` crypto provider
    /// if the process has none.
    VerifyCa,
    /// The certificate must also match the host name.
    VerifyFull,
}

impl TlsMode {
    /// The mode that the URL asks for by `sslmode=`, in the words of PostgreSQL's clients or of
    /// MySQL's.
    ///
    /// # Errors
    ///
    /// Invalid configuration for another value.
    pub fn from_url(url: &StoreUrl) -> Result<Option<TlsMode>> {
        let Some(text) = url.value("sslmode") else { return Ok(None) };
        Ok(Some(match text.to_ascii_lowercase().as_str() {
            "disable" | "disabled" => TlsMode::Disable,
            "allow" => TlsMode::Allow,
            "prefer" | "preferred" => TlsMode::Prefer,
            "require" | "required" => TlsMode::Require,
            "verify-ca" | "verify_ca" => TlsMode::VerifyCa,
            "verify-full" | "verify_identity" => TlsMode::VerifyFull,
            _ => {
                let text = format!(
                    "sslmode={text} is invalid: expected disable, allow, prefer, require, verify-ca or verify-full"
                );
                return Err(Error::invalid_config(text));
            }
        }))
    }
}
