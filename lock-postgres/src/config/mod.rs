//! [`PostgresConfig`]: the store's settings.

pub(crate) mod database;
pub(crate) mod key_form;
pub(crate) mod libpq;
pub(crate) mod table;

use std::borrow::Cow;
use std::time::Duration;
use std::{fmt, io};

use lock_core::kit::{FailOver, refuse_beside};
use lock_core::{CredentialsProvider, Error, Result, StoreUrl, StoreUrlExt as _, Tls, TlsExt as _};
use lock_sql::TlsMode;

use crate::config::key_form::KeyForm;
use crate::config::table::Table;

pub(crate) const DEFAULT_PORT: u16 = 5432;

/// Settings for the PostgreSQL store, equivalent to a URL such as
/// `postgres://app:secret@10.0.0.1/orders?table=locks.lease`.
///
/// Omitted settings come from libpq's sources: the service file, `PGUSER` and related variables, and the
/// password file. `Debug` hides the password.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PostgresConfig {
    /// The hosts and ports, one of which is the primary. A host that starts with `/` is a socket directory.
    /// If empty, the environment is used.
    pub hosts: Vec<(String, Option<u16>)>,
    /// The user.
    pub user: Option<String>,
    /// The password.
    pub password: Option<String>,
    /// Supplies the credentials for each new connection, instead of the password.
    pub credentials: Option<CredentialsProvider>,
    /// The database.
    pub database: Option<String>,
    /// The TLS mode (`sslmode` in a URL). `None` uses `PGSSLMODE`, or libpq's default of `prefer`.
    pub tls_mode: Option<TlsMode>,
    /// The TLS files. Unless `tls_mode` is set, they require TLS and a verified server. A CA file is verified against
    /// in every mode, and replaces the system's CAs.
    pub tls: Tls,
    /// The connections' application name, by default `leasehold` and the table name.
    pub application_name: Option<String>,
    /// The lease table, by default [`Table::DEFAULT`], or [`Table::DEFAULT_ADVISORY`] with advisory locks.
    pub table: Table,
    /// Whether locks are lease rows or advisory locks.
    pub mode: Mode,
    /// Whether connections go through a transaction pooler, or `None` to detect it when connecting.
    pub pooler: Option<bool>,
    /// The database's failover mode, or `None` to detect it when connecting.
    pub failover: Option<FailOver>,
    /// Declares whether a commit survives a power loss, for a service whose storage does not depend on
    /// `fsync`. `None` reads the server's settings.
    pub durable: Option<bool>,
    /// The maximum number of connections, by default
    /// [`DEFAULT_CONNECTIONS`](PostgresConfig::DEFAULT_CONNECTIONS). A renewal that finds them all in use opens
    /// one more.
    pub connections: usize,
    /// Time limit for connecting, by default
    /// [`DEFAULT_CONNECT_TIMEOUT`](PostgresConfig::DEFAULT_CONNECT_TIMEOUT). Unless it is changed, or set in the URL or
    /// the environment, the first connection may take 10 seconds.
    pub connect_timeout: Duration,
    /// Time limit for the reply to one operation, by default
    /// [`DEFAULT_RESPONSE_TIMEOUT`](PostgresConfig::DEFAULT_RESPONSE_TIMEOUT).
    pub response_timeout: Duration,
    /// Poll interval of a waiter that cannot be notified of a release, by default
    /// [`DEFAULT_POLL_INTERVAL`](PostgresConfig::DEFAULT_POLL_INTERVAL).
    pub poll_interval: Duration,
    /// How long a name must be unused before its row may be pruned, by default
    /// [`DEFAULT_PRUNE_AFTER`](PostgresConfig::DEFAULT_PRUNE_AFTER). New names trigger pruning at random.
    /// Zero disables it.
    pub prune_after: Duration,
    /// The libpq parameters of the URL.
    pub(crate) libpq: libpq::Parameters,
    /// Why the client certificate in `~/.postgresql` is unusable, if it is.
    pub(crate) default_certificate_error: Option<String>,
}

/// How locks are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// Lease rows in a table.
    Rows,
    /// Advisory locks on a connection (`mode=advisory`), to exclude existing code that uses advisory locks.
    Advisory(KeyForm),
}

impl PostgresConfig {
    /// 1, since concurrent operations share their round trips.
    pub const DEFAULT_CONNECTIONS: usize = 1;
    /// 2 seconds.
    pub const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
    /// 2 seconds.
    pub const DEFAULT_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
    /// 50 milliseconds.
    pub const DEFAULT_POLL_INTERVAL: Duration = Duration::from_millis(50);
    /// Seven days.
    pub const DEFAULT_PRUNE_AFTER: Duration = Duration::from_hours(7 * 24);

    const KEYS: [&str; 13] = [
        "table",
        "mode",
        "key_form",
        "pooler",
        "failover",
        "durable",
        "connections",
        "response_timeout",
        "poll_interval",
        "prune_after",
        "ca",
        "certificate",
        "key",
    ];

    /// Creates default settings for these hosts.
    pub fn new(hosts: impl IntoIterator<Item = (String, Option<u16>)>) -> PostgresConfig {
        PostgresConfig {
            hosts: hosts.into_iter().collect(),
            user: None,
            password: None,
            credentials: None,
            database: None,
            tls_mode: None,
            tls: Tls::default(),
            application_name: None,
            table: Table::default(),
            mode: Mode::Rows,
            pooler: None,
            failover: None,
            durable: None,
            connections: Self::DEFAULT_CONNECTIONS,
            connect_timeout: Self::DEFAULT_CONNECT_TIMEOUT,
            response_timeout: Self::DEFAULT_RESPONSE_TIMEOUT,
            poll_interval: Self::DEFAULT_POLL_INTERVAL,
            prune_after: Self::DEFAULT_PRUNE_AFTER,
            libpq: libpq::Parameters::default(),
            default_certificate_error: None,
        }
    }

    /// Parses a store URL.
    ///
    /// A login needs the `//`. Without it, `postgres:PASSWORD@HOST` would name a database on the default server, so it
    /// is refused if a port or a path follows the `@`. Otherwise it cannot be told from a name such as
    /// `postgres:my@db`. Errors hide what precedes an `@` in a database's name, but that server receives the name, and
    /// may log it.
    ///
    /// These settings differ from libpq:
    ///
    /// - A certificate that fails verification is an error even with `sslmode=prefer`. That mode retries without TLS
    ///   only if `pg_hba.conf` rejects TLS, and no TLS file is in use.
    /// - `channel_binding=require` is unavailable, so leasehold enforces `sslmode=verify-full` instead.
    /// - Other settings that it cannot enforce, such as `sslcrl` and `require_auth`, are refused.
    /// - Encrypted keys, X.509 version 1 certificates, GSSAPI and OAuth are not supported.
    /// - Standbys and read-only servers are skipped, whatever `target_session_attrs` says.
    /// - `connect_timeout=0` means 60 s, the maximum.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for an unsupported URL part, an unknown
    /// parameter or a value out of range.
    pub fn from_url(url: &StoreUrl) -> Result<PostgresConfig> {
        let url = &libpq::with_own_keys(url)?;
        url.only_keys(&Self::KEYS.into_iter().chain(libpq::known_keys(url)).collect::<Vec<_>>())?;
        let mut config = PostgresConfig::new(libpq::hosts(url)?);
        config.libpq = libpq::Parameters::from_url(url);
        config.user = url.value("user").or(url.user()).filter(|user| !user.is_empty()).map(str::to_owned);
        config.password = url.value("password").or(url.password()).map(str::to_owned);
        config.credentials = url.credentials().cloned();
        let database = url.value("dbname").unwrap_or(url.path().trim_start_matches('/'));
        config.database = (!database.is_empty()).then(|| database.to_owned());
        config.application_name = url.value("application_name").map(str::to_owned);
        let allows_primary = |value: &&str| ["any", "read-write", "primary", "prefer-standby"].contains(value);
        if let Some(other) = url.value("target_session_attrs").filter(|value| !allows_primary(value)) {
            return Err(Error::invalid_config(format!(
                "target_session_attrs={other} does not allow the primary, which has the locks; use read-write"
            )));
        }
        config.mode = Mode::from_url(url)?;
        config.tls_mode = TlsMode::from_url(url)?;
        config.tls = Tls::from_url(url)?;
        let default = if config.mode == Mode::Rows { Table::DEFAULT } else { Table::DEFAULT_ADVISORY };
        config.table = Table::parse(url.value("table").unwrap_or(default))?;
        config.pooler = url.flag("pooler")?;
        config.failover = FailOver::from_url(url)?;
        config.durable = url.flag("durable")?;
        let timeouts = [&mut config.connect_timeout, &mut config.response_timeout, &mut config.poll_interval];
        lock_sql::read_limits(url, &mut config.connections, timeouts, &mut config.prune_after)?;
        config.check()?;
        Ok(config)
    }

    pub(crate) fn has_explicit_connect_timeout(&self) -> bool {
        self.libpq.get("connect_timeout").is_some() || self.connect_timeout != Self::DEFAULT_CONNECT_TIMEOUT
    }

    /// Checks the settings, as far as that is possible without a server.
    pub(crate) fn check(&self) -> Result<()> {
        let timeouts = [self.connect_timeout, self.response_timeout, self.poll_interval];
        lock_sql::check_limits(self.connections, timeouts, self.prune_after)?;
        self.tls.check()
    }

    /// Refuses settings that the application's pool determines.
    pub(crate) fn check_borrowing(&self) -> Result<()> {
        let default = PostgresConfig::default();
        let settings = [
            ("hosts", !self.hosts.is_empty()),
            ("user", self.user.is_some()),
            ("password", self.password.is_some()),
            ("credentials", self.credentials.is_some()),
            ("database", self.database.is_some()),
            ("tls_mode", self.tls_mode.is_some()),
            ("tls", self.tls != default.tls),
            ("libpq parameters", self.libpq.concerns_connections() && self.hosts.is_empty()),
            ("connections", self.connections != default.connections),
            ("mode", self.mode != default.mode),
        ];
        refuse_beside("your own pool", &settings)
    }

    /// Returns this configuration with the current credentials.
    pub(crate) async fn logged_in(&self) -> Result<Cow<'_, PostgresConfig>> {
        let Some(provider) = &self.credentials else { return Ok(Cow::Borrowed(self)) };
        let credentials = provider.credentials(self.connect_timeout).await?;
        let mut config = self.clone();
        config.user = credentials.user().map(str::to_owned).or(config.user);
        config.password = Some(credentials.password().to_owned());
        Ok(Cow::Owned(config))
    }

    /// The password for this host: the configured one, or else that of the password file.
    ///
    /// # Errors
    ///
    /// Why the password file is unusable, if it is needed.
    pub(crate) fn password_for(&self, host: &str, port: u16) -> io::Result<Option<String>> {
        if self.password.is_some() {
            return Ok(self.password.clone());
        }
        let user = self.user.as_deref().unwrap_or_default();
        let database = self.database.as_deref().unwrap_or(user);
        libpq::password_from_file(&self.libpq, [host, &port.to_string(), database, user])
    }

    /// The name of the connections.
    pub(crate) fn application_name(&self) -> Cow<'_, str> {
        match &self.application_name {
            Some(name) => Cow::Borrowed(name),
            None => Cow::Owned(format!("leasehold {}", self.table)),
        }
    }

    /// The hosts and the database, for messages.
    pub(crate) fn location(&self) -> String {
        let host = |(host, port): &(String, Option<u16>)| match port {
            Some(port) => format!("{host}:{port}"),
            None => host.clone(),
        };
        let hosts: Vec<_> = self.hosts.iter().map(host).collect();
        format!("postgres {}/{}", hosts.join(","), self.shown_database())
    }

    /// The database, for messages.
    pub(crate) fn shown_database(&self) -> String {
        database::shown(self.database.as_deref().unwrap_or_default())
    }
}

impl Default for PostgresConfig {
    /// The server that the environment names, with default settings.
    fn default() -> PostgresConfig {
        PostgresConfig::new([])
    }
}

impl Mode {
    fn from_url(url: &StoreUrl) -> Result<Mode> {
        match (url.value("mode"), url.value("key_form")) {
            (None | Some("rows"), None) => Ok(Mode::Rows),
            (None | Some("rows"), Some(form)) => Err(Error::invalid_config(format!(
                "key_form={form} applies only to advisory locks; add mode=advisory or remove it"
            ))),
            (Some("advisory"), form) => Ok(Mode::Advisory(form.map_or(Ok(KeyForm::default()), KeyForm::parse)?)),
            (Some(other), _) => Err(Error::invalid_config(format!("invalid mode={other}; use rows or advisory"))),
        }
    }
}

impl fmt::Debug for PostgresConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresConfig")
            .field("hosts", &self.hosts)
            .field("user", &self.user)
            .field("password", &self.password.as_ref().map(|_| "***"))
            .field("credentials", &self.credentials)
            .field("database", &self.database.as_deref().map(database::shown))
            .field("tls_mode", &self.tls_mode)
            .field("tls", &self.tls)
            .field("table", &self.table)
            .field("mode", &self.mode)
            .field("pooler", &self.pooler)
            .field("failover", &self.failover)
            .field("durable", &self.durable)
            .field("connections", &self.connections)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use lock_core::ErrorKind;

    use super::*;

    fn read(url: &str) -> Result<PostgresConfig> {
        PostgresConfig::from_url(&url.parse().unwrap())
    }

    #[test]
    fn all_url_forms_are_parsed() {
        let config = read("postgres://me:p%40ss@a:7000,b/orders?table=locks.lease&sslmode=verify-full&failover=none");
        let config = config.unwrap();
        assert_eq!(config.hosts, [("a".to_owned(), Some(7000)), ("b".to_owned(), None)]);
        assert_eq!((config.user.as_deref(), config.password.as_deref()), (Some("me"), Some("p@ss")));
        assert_eq!((config.database.as_deref(), config.failover), (Some("orders"), Some(FailOver::None)));
        assert_eq!(config.tls_mode, Some(TlsMode::VerifyFull));
        assert_eq!(config.table.to_string(), "locks.lease");
        let config = read("postgresql:///db?host=/run/postgresql&mode=advisory&key_form=sqlx&pooler=false").unwrap();
        assert_eq!(config.hosts, [("/run/postgresql".to_owned(), None)]);
        assert_eq!((config.mode, config.pooler), (Mode::Advisory(KeyForm::Sqlx), Some(false)));
        assert_eq!(config.table.to_string(), Table::DEFAULT_ADVISORY);
    }

    #[test]
    fn invalid_url_error_names_the_remedy() {
        for (url, says) in [
            ("postgres://a?tpyo=1", "table, mode"),
            ("postgres://a?table=x;drop", "letters"),
            ("postgres://a?table=a.b.c", "schema.name"),
            ("postgres://a?mode=row", "rows or advisory"),
            ("postgres://a?key_form=sqlx", "mode=advisory"),
            ("postgres://a?mode=advisory&key_form=md5", "sqlx"),
            ("postgres://a?failover=maybe", "synchronous"),
            ("postgres://a?connections=0", "1 to 1000"),
            ("postgres://a?connect_timeout=0s", "1ms to 60s"),
            ("postgres://a?sslmode=on", "verify-full"),
            ("postgres://a?certificate=x", "both or neither"),
            ("postgres://a?mode=advisory&key=sqlx", "certificate"),
            ("postgres://a?cert=x", "use certificate"),
            ("postgres://a?timeout=1s", "use response_timeout"),
            ("postgres://a,b?port=1,2,3", "one for each host"),
            ("postgres://a?target_session_attrs=standby", "read-write"),
        ] {
            let error = read(url).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{url}");
            assert!(error.to_string().contains(says), "{url}: {error}");
        }
    }

    #[test]
    fn debug_hides_the_password() {
        for url in ["postgres://me:hunter2@a/db", "postgres:hunter2@a"] {
            let config = read(url).unwrap();
            assert!(!format!("{config:?}").contains("hunter"), "{config:?}");
        }
    }
}
