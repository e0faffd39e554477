//! [`Endpoint`]: opens connections to one server.

mod relay;
mod verifier;

use std::net::SocketAddr;

use lock_core::Tls;
use sqlx::postgres::{PgConnectOptions, PgSslMode};

/// Everything that is needed to open a connection to one server.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) options: PgConnectOptions,
    /// Used instead of looking up the host's name.
    pub(crate) address: Option<SocketAddr>,
    /// Read for each connection, so that certificates can be rotated. `None` if `options` has them.
    pub(crate) tls: Option<Tls>,
    pub(crate) needs_tls13: bool,
}

impl Endpoint {
    /// The endpoint of the application's own pool.
    pub(crate) fn of_pool(options: PgConnectOptions) -> Endpoint {
        Endpoint { options, address: None, tls: None, needs_tls13: false }
    }

    pub(crate) fn with_ssl_mode(&self, mode: PgSslMode) -> Endpoint {
        Endpoint { options: self.options.clone().ssl_mode(mode), ..self.clone() }
    }

    /// Calls `connect` with options that are good for one connection.
    pub(crate) async fn open<T, F>(&self, connect: impl FnOnce(PgConnectOptions) -> F) -> sqlx::Result<T>
    where
        F: Future<Output = sqlx::Result<T>>,
    {
        let mut options = self.options.clone();
        let is_plain = matches!(options.get_ssl_mode(), PgSslMode::Disable | PgSslMode::Allow);
        let Some(tls) = self.tls.as_ref().filter(|_| !is_plain) else {
            if let Some(address) = self.address {
                options = options.host(&address.ip().to_string()).port(address.port());
            }
            return connect(options).await;
        };
        let files = tls.load().map_err(|error| sqlx::Error::Configuration(error.into()))?;
        // sqlx reads these variables itself, and cannot be told to forget them.
        let is_set = |variable| std::env::var_os(variable).is_some();
        let has_stray_identity = files.identity.is_none() && (is_set("PGSSLCERT") || is_set("PGSSLKEY"));
        if files.ca.is_some() || self.address.is_some() || self.needs_tls13 || has_stray_identity {
            // Boxed, because the TLS state would enlarge every future that may connect.
            return Box::pin(relay::open(self, &files, connect)).await;
        }
        // Replaces what sqlx took from PGSSLROOTCERT.
        options = options.ssl_root_cert_from_pem(Vec::new());
        if let Some((certificate, key)) = &files.identity {
            options = options.ssl_client_cert_from_pem(certificate.bytes()).ssl_client_key_from_pem(key.bytes());
        }
        connect(options).await
    }
}
