//! [`Endpoint`]: opens connections to one server.

mod relay;
mod verifier;

use std::net::SocketAddr;
use std::sync::{Arc, Once};

use lock_core::kit::MISTAKE_TARGET;
use lock_core::{Error, Tls, TlsFiles};
use sqlx::postgres::{PgConnectOptions, PgSslMode};

/// Everything that is needed to open a connection to one server.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) options: PgConnectOptions,
    /// Used instead of looking up the host's name.
    pub(crate) address: Option<SocketAddr>,
    /// `None` if `options` has them.
    pub(crate) tls: Option<Arc<TlsFiles>>,
    pub(crate) needs_tls13: bool,
}

/// What does the TLS handshake of a connection.
enum Handshake {
    Sqlx,
    Relay,
    /// TLS is optional, and this build lacks it for the given reason.
    Skipped(Error),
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
        let mode = self.options.get_ssl_mode();
        if matches!(mode, PgSslMode::Disable | PgSslMode::Allow) {
            return connect(self.addressed_options()).await;
        }
        let Some(files) = self.tls.as_ref() else {
            return connect(self.addressed_options()).await;
        };
        match self.choose_handshake(files).await? {
            Handshake::Sqlx => {
                let mut options = self.options.clone();
                if let Some((certificate, key)) = &files.identity {
                    options = options.ssl_client_cert_from_pem(certificate.bytes());
                    options = options.ssl_client_key_from_pem(key.bytes());
                }
                connect(options).await
            }
            // Boxed, because the TLS state would enlarge every future that may connect.
            Handshake::Relay => Box::pin(relay::open(self, files, connect)).await,
            Handshake::Skipped(why) => {
                warn_unencrypted(&why);
                connect(self.addressed_options()).await
            }
        }
    }

    /// Prefers sqlx to the relay. Fails if neither can do what the settings demand.
    async fn choose_handshake(&self, files: &TlsFiles) -> sqlx::Result<Handshake> {
        let mode = self.options.get_ssl_mode();
        let sqlx_has_tls = sqlx_core::net::tls::available();
        let suits_sqlx = sqlx_has_tls && files.ca.is_none() && !self.needs_tls13 && !has_stray_file(files);
        let Err(no_provider) = Tls::provider() else {
            // For `verify-ca`, sqlx would need a default provider for the whole process.
            let needs_relay = !suits_sqlx || self.address.is_some() || matches!(mode, PgSslMode::VerifyCa);
            return Ok(if needs_relay { Handshake::Relay } else { Handshake::Sqlx });
        };
        // The relay needs a provider, but the application's sqlx may have native-tls.
        if suits_sqlx && self.name_resolves_to_address().await {
            return Ok(Handshake::Sqlx);
        }
        let is_tls_optional = matches!(mode, PgSslMode::Prefer) && files.ca.is_none();
        if is_tls_optional && !sqlx_has_tls {
            return Ok(Handshake::Skipped(no_provider));
        }
        Err(invalid(no_provider))
    }

    /// The options, with the address in place of the host's name.
    fn addressed_options(&self) -> PgConnectOptions {
        let options = self.options.clone();
        self.address
            .iter()
            .fold(options, |options, address| options.host(&address.ip().to_string()).port(address.port()))
    }

    /// False for a `hostaddr` that a connection by name would miss.
    async fn name_resolves_to_address(&self) -> bool {
        let Some(address) = self.address else { return true };
        let found = tokio::net::lookup_host((self.options.get_host(), self.options.get_port())).await;
        found.is_ok_and(|mut found| found.any(|found| found == address))
    }
}

/// True if sqlx would take a file from the environment. It reads these variables itself, and cannot be told to forget
/// them.
fn has_stray_file(files: &TlsFiles) -> bool {
    let is_set = |variable| std::env::var_os(variable).is_some();
    let has_stray_identity = files.identity.is_none() && (is_set("PGSSLCERT") || is_set("PGSSLKEY"));
    has_stray_identity || is_set("PGSSLROOTCERT")
}

fn invalid(error: Error) -> sqlx::Error {
    sqlx::Error::Configuration(error.into())
}

fn warn_unencrypted(why: &Error) {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        tracing::warn!(target: MISTAKE_TARGET, store = "postgres", "connecting unencrypted: {why}, or set sslmode=disable");
    });
}
