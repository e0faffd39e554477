//! [`endpoint`]: how a connection to one host is made.

use std::net::SocketAddr;

use lock_core::kit::sql::TlsMode;
use lock_core::{Error, Result};
use sqlx::ConnectOptions as _;
use sqlx::postgres::{PgConnectOptions, PgSslMode};

use crate::config::{DEFAULT_PORT, PostgresConfig};
#[cfg(feature = "sqlx-pool")]
use crate::connection::set_session;
use crate::connection::{ConnectionKind, SETTINGS, set_local};
use crate::endpoint::Endpoint;

/// One of the configured hosts.
#[derive(Clone, Copy)]
pub(crate) struct Host<'a> {
    pub(crate) name: &'a str,
    pub(crate) port: u16,
    /// Its `hostaddr`.
    pub(crate) address: Option<SocketAddr>,
}

impl Host<'_> {
    pub(crate) fn at(config: &PostgresConfig, position: usize) -> Host<'_> {
        let (name, port) = &config.hosts[position];
        let port = port.unwrap_or(DEFAULT_PORT);
        let address = config.libpq.of_host("hostaddr", position).and_then(|address| address.parse().ok());
        Host { name, port, address: address.map(|address| SocketAddr::new(address, port)) }
    }

    pub(crate) fn is_socket(&self) -> bool {
        self.address.is_none() && self.name.starts_with(['/', '@'])
    }
}

/// The settings of a direct connection. A plan that was prepared while a table was empty must be
/// right for a large one too, and the server must notice when this process is gone.
const DIRECT_SETTINGS: [(&str, &str); 8] = [
    ("default_transaction_isolation", "read committed"),
    // Else a statement for a few entries seems cheaper with a plan of its own, and is planned anew each
    // time, which costs more than all that it does.
    ("plan_cache_mode", "force_generic_plan"),
    ("enable_seqscan", "off"),
    ("enable_hashjoin", "off"),
    ("enable_mergejoin", "off"),
    // A disabled plan type costs so much on paper that the server would compile the statement
    // first.
    ("jit", "off"),
    ("tcp_keepalives_idle", "15"),
    ("tcp_user_timeout", "30000"),
];

/// The setting by which a connection is known as direct: only this program gives it.
pub(crate) const MARK_SETTING: &str = "leasehold.connection";

/// How to connect to this host. A direct connection carries `mark`.
pub(crate) fn endpoint(config: &PostgresConfig, host: Host<'_>, kind: ConnectionKind, mark: &str) -> Result<Endpoint> {
    let options = of_host(config, host)?.ssl_mode(ssl_mode(config, host)?);
    let options = match kind {
        ConnectionKind::Pooled => options.extra_float_digits(None).statement_cache_capacity(0),
        ConnectionKind::Direct => {
            let statement_timeout = statement_timeout(config);
            options
                .options(SETTINGS)
                .options(DIRECT_SETTINGS)
                .options([("statement_timeout", statement_timeout.as_str()), (MARK_SETTING, mark)])
        }
    };
    Ok(Endpoint {
        options: options.disable_statement_logging(),
        address: host.address,
        tls: Some(config.tls.clone()),
        needs_tls13: config.libpq.get("ssl_min_protocol_version").is_some_and(|least| least.ends_with("1.3")),
    })
}

fn statement_timeout(config: &PostgresConfig) -> String {
    format!("{}ms", config.response_timeout.as_millis())
}

/// The statements that give one transaction behind a pooler its settings.
pub(crate) fn pooled_settings(config: &PostgresConfig) -> String {
    let statement_timeout = statement_timeout(config);
    let all = SETTINGS.into_iter().chain([("statement_timeout", statement_timeout.as_str())]);
    format!("set transaction isolation level read committed; {}", all.map(set_local).collect::<Vec<_>>().join("; "))
}

/// The statements that give an open connection the settings of a direct one.
#[cfg(feature = "sqlx-pool")]
pub(crate) fn direct_settings(config: &PostgresConfig, mark: &str) -> String {
    let statement_timeout = statement_timeout(config);
    let others = [("statement_timeout", statement_timeout.as_str()), (MARK_SETTING, mark)];
    let all = SETTINGS.into_iter().chain(DIRECT_SETTINGS).chain(others);
    all.map(set_session).collect::<Vec<_>>().join("; ")
}

fn of_host(config: &PostgresConfig, host: Host<'_>) -> Result<PgConnectOptions> {
    // sqlx takes unparsed `options` only from a URL, and from PGOPTIONS. `password=` keeps it from reading the
    // password file.
    let is_new = |text: &&str| std::env::var("PGOPTIONS").ok().as_deref() != Some(*text);
    let url = lock_core::StoreUrl::new("postgres").with_key("password", "");
    let url =
        config.libpq.get("options").filter(is_new).into_iter().fold(url, |url, text| url.with_key("options", text));
    let options: PgConnectOptions =
        url.reveal().parse().map_err(|error| Error::invalid_config(format!("options= is invalid: {error}")))?;
    let mut options = options.host(host.name).port(host.port);
    match (host.address, host.name.strip_prefix('@')) {
        (Some(address), _) if host.name.starts_with(['/', '@']) => options = options.host(&address.ip().to_string()),
        (None, Some(name)) => options = options.socket(format!("\0{name}")),
        _ => {}
    }
    options = with_login(options, config);
    if let Some(password) = config.password_for(host.name, host.port) {
        options = options.password(&password);
    }
    let database = config.database.clone().unwrap_or_else(|| options.get_username().to_owned());
    Ok(options.database(&database).application_name(&config.application_name()))
}

/// With the user and the password of the configuration, if it has them.
pub(crate) fn with_login(mut options: PgConnectOptions, config: &PostgresConfig) -> PgConnectOptions {
    if let Some(user) = &config.user {
        options = options.username(user);
    }
    if let Some(password) = &config.password {
        options = options.password(password);
    }
    options
}

fn ssl_mode(config: &PostgresConfig, host: Host<'_>) -> Result<PgSslMode> {
    if host.is_socket() && config.libpq.get("channel_binding") == Some("require") {
        let text = format!("channel_binding=require needs TLS, which the socket in {} lacks; remove it", host.name);
        return Err(Error::invalid_config(text));
    }
    // As in libpq, a socket never uses TLS.
    Ok(match if host.is_socket() { TlsMode::Disable } else { config.tls_mode.unwrap_or(TlsMode::Prefer) } {
        TlsMode::Disable => PgSslMode::Disable,
        TlsMode::Allow => PgSslMode::Allow,
        TlsMode::Prefer => PgSslMode::Prefer,
        TlsMode::Require => PgSslMode::Require,
        TlsMode::VerifyCa => PgSslMode::VerifyCa,
        TlsMode::VerifyFull => PgSslMode::VerifyFull,
    })
}
