//! [`connect_options`]: how a connection to one server is made.

use std::fmt;
use std::path::Path;

use lock_core::kit::host_and_port;
use lock_core::kit::sql::TlsMode;
use lock_core::{Error, Result};
use sqlx::ConnectOptions as _;
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};

use crate::config::MySqlConfig;

/// The address of a server.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Address<'a> {
    Host(&'a str, u16),
    Socket(&'a Path),
}

impl fmt::Display for Address<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Host(host, port) => write!(f, "mysql {}", host_and_port(host, *port)),
            Address::Socket(path) => write!(f, "mysql {}", path.display()),
        }
    }
}

/// The addresses of a configuration, in its order.
pub(crate) fn addresses(config: &MySqlConfig) -> Vec<Address<'_>> {
    let hosts = config.hosts.iter().map(|(host, port)| Address::Host(host, *port));
    hosts.chain(config.socket.as_deref().map(Address::Socket)).collect()
}

/// The options of a connection to this server. The settings of its session come later, all at once.
pub(crate) fn connect_options(config: &MySqlConfig, address: Address<'_>) -> Result<MySqlConnectOptions> {
    let options = MySqlConnectOptions::new().set_names(false).timezone(None);
    let mut options = options.pipes_as_concat(false).no_engine_substitution(false);
    options = match address {
        Address::Host(host, port) => options.host(host).port(port),
        Address::Socket(path) => options.socket(path),
    };
    if let Some(user) = &config.user {
        options = options.username(user);
    }
    if let Some(password) = &config.password {
        options = options.password(password);
    }
    Ok(with_tls(options, config)?.disable_statement_logging())
}

fn with_tls(mut options: MySqlConnectOptions, config: &MySqlConfig) -> Result<MySqlConnectOptions> {
    let tls = &config.tls;
    options = options.ssl_mode(match config.tls_mode {
        TlsMode::Disable => MySqlSslMode::Disabled,
        TlsMode::Allow | TlsMode::Prefer => MySqlSslMode::Preferred,
        TlsMode::Require => MySqlSslMode::Required,
        TlsMode::VerifyCa => MySqlSslMode::VerifyCa,
        TlsMode::VerifyFull => MySqlSslMode::VerifyIdentity,
    });
    if config.tls_mode == TlsMode::VerifyCa {
        ensure_tls_provider()?;
    }
    if let Some(ca) = &tls.ca {
        options = options.ssl_ca(ca);
    }
    if let (Some(certificate), Some(key)) = (&tls.certificate, &tls.key) {
        options = options.ssl_client_cert(certificate).ssl_client_key(key);
    }
    Ok(options)
}

/// Makes sure that the process has a TLS provider. With `verify-ca` alone the client takes the
/// provider that the process has chosen, and panics where a program links two and chose none. A
/// choice of the program is kept.
fn ensure_tls_provider() -> Result<()> {
    if rustls::crypto::CryptoProvider::get_default().is_none() {
        // Another thread may choose first: then that is the choice.
        drop(rustls::crypto::ring::default_provider().install_default());
    }
    match rustls::crypto::CryptoProvider::get_default() {
        Some(_) => Ok(()),
        None => Err(Error::invalid_config("sslmode=verify-ca needs a rustls crypto provider, and none is installed")),
    }
}
