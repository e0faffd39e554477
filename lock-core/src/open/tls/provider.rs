//! Finds the application's crypto provider, without choosing one for it.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

use super::Tls;
use crate::types::{Error, Result};

/// For the stores of this workspace. Not a stable API.
#[doc(hidden)]
impl Tls {
    /// Returns the provider that the process has installed, or else one that is compiled into `rustls`.
    ///
    /// # Errors
    ///
    /// [`Tls::not_compiled_in`] if there is none.
    pub fn provider() -> Result<Arc<CryptoProvider>> {
        CryptoProvider::get_default().cloned().or_else(|| compiled_in().map(Arc::new)).ok_or_else(Tls::not_compiled_in)
    }

    /// Makes [`Tls::provider`] the default of the process. Call it only for a client that accepts no provider, and
    /// would panic if `rustls` has two.
    ///
    /// # Errors
    ///
    /// As [`Tls::provider`].
    pub fn install_provider() -> Result<()> {
        // This fails if one is installed already.
        let _ = Arc::unwrap_or_clone(Tls::provider()?).install_default();
        Ok(())
    }

    /// The error for a connection that needs TLS in a build that has none.
    pub fn not_compiled_in() -> Error {
        Error::invalid_config(
            "TLS is not compiled in for this store; enable leasehold's feature `tls-ring` or `tls-aws-lc-rs`, \
             whichever provider the program already uses",
        )
    }
}

/// `rustls` reports which providers the application has enabled only by panicking. So this relies on name
/// resolution: the inner import shadows each stand-in for which `rustls` has a real module.
#[allow(unused_imports, dead_code, clippy::useless_conversion, reason = "what is used depends on rustls's features")]
fn compiled_in() -> Option<CryptoProvider> {
    mod absent {
        pub(super) fn default_provider() -> Option<rustls::crypto::CryptoProvider> {
            None
        }
    }
    use {absent as aws_lc_rs, absent as ring};
    {
        use rustls::crypto::*;
        #[allow(deprecated, reason = "rustls deprecates it from 0.23.49, so `expect` would fail with older versions")]
        let with_ring = || Option::<CryptoProvider>::from(ring::default_provider());
        let with_aws_lc = || Option::<CryptoProvider>::from(aws_lc_rs::default_provider());
        if cfg!(feature = "tls-ring") { with_ring() } else { with_aws_lc().or_else(with_ring) }
    }
}
