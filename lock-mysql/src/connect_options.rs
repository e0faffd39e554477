//! [`connect_options`]: how a connection to one server is made.

use std::fmt;
use std::path::Path;

use lock_core::kit::host_and_port;
use lock_core::kit::sql::TlsMode;
use lock_core::{Result, Tls};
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

/// The options of a connection to this server, without the login. The settings of its session come later, all at once.
pub(crate) fn connect_options(config: &MySqlConfig, address: Address<'_>) -> Result<MySqlConnectOptions> {
    let options = MySqlConnectOptions::new().set_names(false).timezone(None);
    let mut options = options.pipes_as_concat(false).no_engine_substitution(false);
    options = match address {
        Address::Host(host, port) => options.host(host).port(port),
        Address::Socket(path) => options.socket(path),
    };
    Ok(with_tls(options, config)?.disable_statement_logging())
}

/// Reads the files for each connection, so that renewed certificates are used.
fn with_tls(mut options: MySqlConnectOptions, config: &MySqlConfig) -> Result<MySqlConnectOptions> {
    let mode = match config.tls_mode {
        TlsMode::Disable => return Ok(options.ssl_mode(MySqlSslMode::Disabled)),
        TlsMode::VerifyFull => MySqlSslMode::VerifyIdentity,
        TlsMode::VerifyCa => MySqlSslMode::VerifyCa,
        _ if config.tls.ca.is_some() => MySqlSslMode::VerifyCa,
        TlsMode::Require => MySqlSslMode::Required,
        TlsMode::Allow | TlsMode::Prefer => MySqlSslMode::Preferred,
    };
    // Loading installs a crypto provider for the whole process, which sqlx needs only for `VerifyCa`.
    if matches!(mode, MySqlSslMode::VerifyCa) || config.tls != Tls::default() {
        let files = config.tls.load()?;
        if let Some(ca) = files.ca {
            options = options.ssl_ca_from_pem(ca.bytes().to_vec());
        }
        if let Some((certificate, key)) = files.identity {
            options = options.ssl_client_cert_from_pem(certificate.bytes()).ssl_client_key_from_pem(key.bytes());
        }
    }
    Ok(options.ssl_mode(mode))
}
