//! [`TlsRequest`]: whether a URL that asks for TLS without enforcing it gets it.
//!
//! The client has to find that out itself. Behind a pooler, `pg_stat_ssl` describes the pooler's connection.

use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::Finding;
use lock_core::kit::{MISTAKE_TARGET, unencrypted_finding};
use sqlx::PgConnection;
use sqlx::postgres::PgSslMode;

use crate::client::sqlx_calls;
use crate::client::tls::Endpoint;

/// A URL parameter that asks for TLS, and what the latest connection got.
#[derive(Debug)]
pub(crate) struct TlsRequest {
    parameter: &'static str,
    is_unmet: AtomicBool,
}

impl TlsRequest {
    pub(crate) fn new(parameter: &'static str) -> TlsRequest {
        TlsRequest { parameter, is_unmet: AtomicBool::new(false) }
    }

    /// Opens a connection in the endpoint's mode, and notes whether it is encrypted.
    pub(crate) async fn open(&self, endpoint: &Endpoint) -> sqlx::Result<PgConnection> {
        let mode = endpoint.options.get_ssl_mode();
        if matches!(mode, PgSslMode::Prefer) {
            // sqlx does not tell what `prefer` has chosen, so the first attempt leaves it no choice.
            match endpoint.with_ssl_mode(PgSslMode::Require).open(sqlx_calls::connect).await {
                Ok(client) => {
                    self.note(true);
                    return Ok(client);
                }
                // The server or this build may have no TLS. Any other cause fails the next attempt too.
                Err(sqlx::Error::Tls(_) | sqlx::Error::Configuration(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let client = endpoint.open(sqlx_calls::connect).await?;
        let is_encrypted = matches!(mode, PgSslMode::Require | PgSslMode::VerifyCa | PgSslMode::VerifyFull);
        self.note(is_encrypted);
        Ok(client)
    }

    /// Warns of the first in a series of unencrypted connections.
    fn note(&self, is_encrypted: bool) {
        let was_unmet = self.is_unmet.swap(!is_encrypted, Ordering::Relaxed);
        if !was_unmet && let Some(finding) = self.finding() {
            tracing::warn!(target: MISTAKE_TARGET, store = "postgres", "{}", finding.text);
        }
    }

    /// The finding `tls`, if the latest connection is unencrypted.
    pub(crate) fn finding(&self) -> Option<Finding> {
        let is_unmet = self.is_unmet.load(Ordering::Relaxed);
        is_unmet.then(|| unencrypted_finding(self.parameter, "set sslmode=verify-full"))
    }
}
