//! [`MySqlConfig`]: the store's settings.

pub(crate) mod other_clients;
pub(crate) mod table;

use std::borrow::Cow;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use lock_core::kit::{FailOver, refuse_beside};
use lock_core::{Credentials, CredentialsProvider, Error, Result, StoreUrl, StoreUrlExt as _, Tls, TlsExt as _};
use lock_sql::TlsMode;

use crate::config::other_clients::translate;
use crate::config::table::Table;

/// Settings for the MySQL store, equivalent to a URL such as
/// `mysql://app:secret@10.0.0.1/orders?table=locks.lease`. `Debug` hides the password.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MySqlConfig {
    /// The hosts with their ports, of which one is the primary.
    pub hosts: Vec<(String, u16)>,
    /// The path of a Unix socket, instead of hosts.
    pub socket: Option<PathBuf>,
    /// The user. By default `root` is tried, and then the system user.
    pub user: Option<String>,
    /// The password. By default `MYSQL_PWD` is tried, and then none.
    pub password: Option<String>,
    /// Supplies the credentials for each new connection, instead of the password.
    pub credentials: Option<CredentialsProvider>,
    /// The TLS mode (`sslmode` in a URL). Beside a TLS file, the default `Prefer` means `VerifyFull`, unless the URL
    /// has chosen it or the server is at a socket.
    pub tls_mode: TlsMode,
    /// The TLS files. With a CA file, TLS is required and verified in every mode except `Disable`. The system's
    /// CAs are always trusted too.
    pub tls: Tls,
    /// The lease table, by default [`Table::DEFAULT`] in the database of the URL.
    pub table: Table,
    /// The kind of locks.
    pub mode: Mode,
    /// The database's failover mode, or `None` to detect it when connecting.
    pub failover: Option<FailOver>,
    /// Declares whether a commit survives a crash and a power loss, or `None` to derive it from the server's
    /// settings.
    pub durable: Option<bool>,
    /// The maximum number of connections, by default
    /// [`DEFAULT_CONNECTIONS`](MySqlConfig::DEFAULT_CONNECTIONS). A renewal that finds them all in use opens one
    /// more.
    pub connections: usize,
    /// Time limit for connecting, by default
    /// [`DEFAULT_CONNECT_TIMEOUT`](MySqlConfig::DEFAULT_CONNECT_TIMEOUT). Unless it is changed, or set in the URL, the
    /// first connection may take 10 seconds.
    pub connect_timeout: Duration,
    /// Time limit for the reply to one message, by default
    /// [`DEFAULT_RESPONSE_TIMEOUT`](MySqlConfig::DEFAULT_RESPONSE_TIMEOUT).
    pub response_timeout: Duration,
    /// How often a process polls for the locks that it waits for, by default
    /// [`DEFAULT_POLL_INTERVAL`](MySqlConfig::DEFAULT_POLL_INTERVAL). An observer polls at most once a second.
    pub poll_interval: Duration,
    /// How long a name must be unused before its row may be pruned, by default
    /// [`DEFAULT_PRUNE_AFTER`](MySqlConfig::DEFAULT_PRUNE_AFTER). New names trigger pruning at random. Zero
    /// disables it.
    pub prune_after: Duration,
    pub(crate) is_connect_timeout_in_url: bool,
    /// True if the URL says how far to verify the server.
    pub(crate) is_verification_in_url: bool,
}

/// The kind of locks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// Lease rows.
    #[default]
    Rows,
    /// Lease rows plus `GET_LOCK` locks, to exclude existing code that uses `GET_LOCK`.
    Advisory,
}

impl MySqlConfig {
    /// 1, since concurrent operations are batched into one message.
    pub const DEFAULT_CONNECTIONS: usize = 1;
    /// 2 seconds.
    pub const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
    /// 3 seconds: longer than a statement waits for a row.
    pub const DEFAULT_RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
    /// 50 milliseconds.
    pub const DEFAULT_POLL_INTERVAL: Duration = Duration::from_millis(50);
    /// Seven days.
    pub const DEFAULT_PRUNE_AFTER: Duration = Duration::from_hours(7 * 24);

    const DEFAULT_PORT: u16 = 3306;
    const KEYS: [&str; 22] = [
        "table",
        "mode",
        "failover",
        "durable",
        "connections",
        "connect_timeout",
        "response_timeout",
        "poll_interval",
        "prune_after",
        "sslmode",
        "ca",
        "certificate",
        "key",
        "socket",
        "host",
        "port",
        "user",
        "password",
        // The most common ones of other clients, so that typos of them get a suggestion.
        "charset",
        "reconnect",
        "sslaccept",
        "useSSL",
    ];

    /// Creates default settings for these hosts and this table.
    pub fn new(hosts: impl IntoIterator<Item = (String, u16)>, table: Table) -> MySqlConfig {
        MySqlConfig {
            hosts: hosts.into_iter().collect(),
            socket: None,
            user: None,
            password: None,
            credentials: None,
            tls_mode: TlsMode::Prefer,
            tls: Tls::default(),
            table,
            mode: Mode::default(),
            failover: None,
            durable: None,
            connections: Self::DEFAULT_CONNECTIONS,
            connect_timeout: Self::DEFAULT_CONNECT_TIMEOUT,
            response_timeout: Self::DEFAULT_RESPONSE_TIMEOUT,
            poll_interval: Self::DEFAULT_POLL_INTERVAL,
            prune_after: Self::DEFAULT_PRUNE_AFTER,
            is_connect_timeout_in_url: false,
            is_verification_in_url: false,
        }
    }

    /// Declares whether a commit survives a crash and a power loss, like `durable=` in a URL.
    #[must_use]
    pub fn durable(self, durable: bool) -> MySqlConfig {
        MySqlConfig { durable: Some(durable), ..self }
    }

    pub(crate) fn has_explicit_connect_timeout(&self) -> bool {
        self.is_connect_timeout_in_url || self.connect_timeout != Self::DEFAULT_CONNECT_TIMEOUT
    }

    /// True if the TLS files ask for a verified server. Its name must be checked too, because the client trusts the
    /// system's CAs beside a named one.
    fn files_require_verification(&self) -> bool {
        self.tls != Tls::default() && !self.is_verification_in_url && self.socket.is_none()
    }

    /// The mode that connections use.
    pub(crate) fn effective_tls_mode(&self) -> TlsMode {
        match self.tls_mode {
            TlsMode::Prefer if self.files_require_verification() => TlsMode::VerifyFull,
            mode => mode,
        }
    }

    /// Parses a store URL, which may have the parameters of other MySQL clients. Without a host or socket, it
    /// uses `MYSQL_HOST`, `MYSQL_TCP_PORT` and `MYSQL_UNIX_PORT`.
    ///
    /// `tls=true`, `sslaccept=strict` and `ssl_verify_identity=true` mean `verify-full`. `verifyServerCertificate=true`
    /// and `ssl_verify_cert=true` mean `verify-ca`. `ssl=true`, `useSSL=true` and `requireSSL=true` mean `require`, or
    /// `verify-full` beside a TLS file. You can also write `ssl-mode`, `ssl-ca`, `ssl-cert` and `ssl-key`, and the
    /// schemes `jdbc:mysql`, `mysql2`, `trilogy` and `mysql+DRIVER`. Key stores, cipher lists and revocation lists are
    /// refused.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for a missing URL part, an unknown parameter or
    /// a value out of range.
    pub fn from_url(url: &StoreUrl) -> Result<MySqlConfig> {
        MySqlConfig::from_url_in(url, &|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
    }

    fn from_url_in(url: &StoreUrl, variable: Environment<'_>) -> Result<MySqlConfig> {
        let (url, choice) = &translate(url)?;
        url.only_keys(&Self::KEYS)?;
        let database = url.path().trim_start_matches('/');
        let database = (!database.is_empty()).then_some(database);
        let table = Table::parse(url.value("table").unwrap_or(Table::DEFAULT), database)?;
        let mut config = MySqlConfig::new([], table);
        config.set_address(url, variable)?;
        config.user = given_once(url, "user", url.user().filter(|user| !user.is_empty()))?;
        config.password = given_once(url, "password", url.password())?;
        config.credentials = url.credentials().cloned();
        config.tls = Tls::from_url(url)?;
        config.is_verification_in_url = choice.covers_verification;
        if config.files_require_verification() {
            config.tls_mode = TlsMode::VerifyFull;
        } else if let Some(mode) = choice.mode {
            config.tls_mode = mode;
        }
        config.mode = Mode::from_url(url)?;
        config.failover = FailOver::from_url(url)?;
        config.durable = url.flag("durable")?;
        config.is_connect_timeout_in_url = url.value("connect_timeout").is_some();
        let timeouts = [&mut config.connect_timeout, &mut config.response_timeout, &mut config.poll_interval];
        lock_sql::read_limits(url, &mut config.connections, timeouts, &mut config.prune_after)?;
        config.check()?;
        if config.tls_mode == TlsMode::Disable && config.tls != Tls::default() {
            tracing::warn!(target: "leasehold", store = "mysql", "TLS is disabled, so the TLS files are not used");
        }
        Ok(config)
    }

    /// Takes the hosts or the socket from the URL, or from the environment if it has neither.
    fn set_address(&mut self, url: &StoreUrl, variable: Environment<'_>) -> Result<()> {
        let parse = |key: &str, text: &str| {
            let invalid = |_| Error::invalid_config(format!("{key}={text} is invalid: expected a port, such as 3306"));
            text.parse::<u16>().map_err(invalid)
        };
        let mut port = url.value("port").map(|text| parse("port", text)).transpose()?;
        let mut hosts = url.hosts().to_vec();
        if let Some(host) = given_once(url, "host", hosts.first().map(|_| ""))?
            && hosts.is_empty()
        {
            hosts.push((host, None));
        }
        self.socket = url.value("socket").map(PathBuf::from);
        let default_port = variable("MYSQL_TCP_PORT");
        if self.socket.is_some() {
            // Other clients need a host in the URL even for a socket.
            hosts.retain(|(host, _)| !["localhost", "127.0.0.1"].contains(&host.as_str()));
        } else if hosts.is_empty() {
            let host = variable("MYSQL_HOST");
            if port.is_none() && host.as_deref().is_none_or(|host| host == "localhost") {
                self.socket = variable("MYSQL_UNIX_PORT").map(PathBuf::from);
            }
            if port.is_none() {
                port = default_port.map(|text| parse("MYSQL_TCP_PORT", &text)).transpose()?;
            }
            let host = host.or_else(|| port.map(|_| "localhost".to_owned()));
            if let Some(host) = host
                && self.socket.is_none()
            {
                hosts.push((host, None));
            }
        } else if port.is_some() && hosts.iter().all(|(_, own)| own.is_some_and(|own| Some(own) != port)) {
            return Err(Error::invalid_config("the port is given twice; remove port= from the URL"));
        } else if hosts.iter().any(|(_, own)| own.or(port).is_none()) && default_port.is_some_and(|it| it != "3306") {
            tracing::warn!(target: lock_core::kit::MISTAKE_TARGET, store = "mysql", may_not_exclude = true,
                "MYSQL_TCP_PORT is ignored for a host in the URL, which uses 3306; add the port to the URL");
        }
        self.hosts = hosts.into_iter().map(|(host, own)| (host, own.or(port).unwrap_or(Self::DEFAULT_PORT))).collect();
        Ok(())
    }

    /// Checks the settings, as far as that is possible without a server.
    pub(crate) fn check(&self) -> Result<()> {
        match (self.hosts.is_empty(), &self.socket) {
            (true, None) => return Err(Error::invalid_config("a host is missing; use mysql://host/database")),
            (false, Some(socket)) => {
                let text = format!(
                    "socket={} cannot be combined with a host; use mysql:///database?socket=PATH",
                    socket.display()
                );
                return Err(Error::invalid_config(text));
            }
            _ => {}
        }
        self.check_limits()?;
        self.tls.check()
    }

    fn check_limits(&self) -> Result<()> {
        let timeouts = [self.connect_timeout, self.response_timeout, self.poll_interval];
        lock_sql::check_limits(self.connections, timeouts, self.prune_after)
    }

    /// Checks the settings, and refuses those that the application's pool determines.
    pub(crate) fn check_borrowing(&self) -> Result<()> {
        let default = MySqlConfig::new([], self.table.clone());
        let settings = [
            ("hosts", !self.hosts.is_empty()),
            ("socket", self.socket.is_some()),
            ("user", self.user.is_some()),
            ("password", self.password.is_some()),
            ("credentials", self.credentials.is_some()),
            ("tls_mode", self.tls_mode != default.tls_mode),
            ("tls", self.tls != default.tls),
            ("connections", self.connections != default.connections),
            ("mode", self.mode != default.mode),
        ];
        refuse_beside("your own pool", &settings)?;
        self.check_limits()
    }

    /// Returns this configuration with the provider's credentials, if there are any.
    pub(crate) fn logged_in(&self, credentials: Option<&Credentials>) -> Cow<'_, MySqlConfig> {
        let Some(credentials) = credentials else { return Cow::Borrowed(self) };
        let mut config = self.clone();
        config.user = credentials.user().map(str::to_owned).or(config.user);
        config.password = Some(credentials.password().to_owned());
        Cow::Owned(config)
    }
}

/// Looks up an environment variable.
type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A setting that is either in the URL's authority or in the parameter `key`.
fn given_once(url: &StoreUrl, key: &str, in_authority: Option<&str>) -> Result<Option<String>> {
    match (in_authority, url.value(key)) {
        (Some(one), Some(other)) if one != other => {
            Err(Error::invalid_config(format!("the {key} is given twice; remove {key}= from the URL")))
        }
        (one, other) => Ok(one.or(other).map(str::to_owned)),
    }
}

impl Mode {
    fn from_url(url: &StoreUrl) -> Result<Mode> {
        match url.value("mode") {
            None | Some("rows") => Ok(Mode::Rows),
            Some("advisory") => Ok(Mode::Advisory),
            Some(other) => Err(Error::invalid_config(format!("invalid mode={other}; use rows or advisory"))),
        }
    }
}

impl fmt::Debug for MySqlConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MySqlConfig")
            .field("hosts", &self.hosts)
            .field("socket", &self.socket)
            .field("user", &self.user)
            .field("password", &self.password.as_ref().map(|_| "***"))
            .field("credentials", &self.credentials)
            .field("tls_mode", &self.tls_mode)
            .field("tls", &self.tls)
            .field("table", &self.table)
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

    fn read(url: &str) -> Result<MySqlConfig> {
        MySqlConfig::from_url_in(&url.parse().unwrap(), &|_| None)
    }

    #[test]
    fn environment_is_used_only_without_an_address() {
        let all = [("MYSQL_HOST", "env"), ("MYSQL_TCP_PORT", "7"), ("MYSQL_UNIX_PORT", "/s")];
        for (url, variables, same) in [
            ("mysql://h/d", &all[..], "mysql://h:3306/d"),
            ("mysql:///d?socket=/own", &all, "mysql://localhost/d?socket=/own"),
            ("mysql:///d?host=h&port=8", &all, "mysql://h:8/d"),
            ("mysql:///d", &all, "mysql://env:7/d"),
            ("mysql:///d", &all[1..], "mysql:///d?socket=/s"),
            ("mysql:///d", &all[1..2], "mysql://localhost:7/d"),
        ] {
            let variable = |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, it)| (*it).to_owned());
            let config = MySqlConfig::from_url_in(&url.parse().unwrap(), &variable).unwrap();
            assert_eq!(config, read(same).unwrap(), "{url} with {variables:?}");
        }
    }

    #[test]
    fn all_url_forms_are_parsed() {
        let config = read("mysql://me:p%40ss@a:7000,b/orders?table=locks.lease&sslmode=verify-full&failover=none");
        let config = config.unwrap();
        assert_eq!(config.hosts, [("a".to_owned(), 7000), ("b".to_owned(), 3306)]);
        assert_eq!((config.user.as_deref(), config.password.as_deref()), (Some("me"), Some("p@ss")));
        assert_eq!((config.tls_mode, config.failover), (TlsMode::VerifyFull, Some(FailOver::None)));
        assert_eq!(config.table.to_string(), "locks.lease");
        let config = read("mariadb:///orders?socket=/run/mysqld/mysqld.sock&ssl-mode=DISABLED").unwrap();
        assert_eq!(config.socket, Some("/run/mysqld/mysqld.sock".into()));
        assert_eq!((config.tls_mode, config.table.to_string()), (TlsMode::Disable, "orders.leasehold".to_owned()));
    }

    #[test]
    fn invalid_url_error_names_the_remedy() {
        for (url, expected_text) in [
            ("mysql://a/d?tpyo=1", "table, mode, failover"),
            ("mysql://a", "no database is given"),
            ("mysql:///d", "a host is missing"),
            ("mysql://a/d?table=x;drop", "letters"),
            ("mysql://a/d?failover=maybe", "synchronous"),
            ("mysql://a/d?connections=0", "1 to 1000"),
            ("mysql://a/d?connect_timeout=0s", "1ms to 60s"),
            ("mysql://a/d?prune_after=1ms", "1s or more"),
            ("mysql://a/d?sslmode=on", "verify-full"),
            ("mysql://a/d?certificate=x", "both or neither"),
            ("mysql://a/d?timeout=1s", "use response_timeout"),
            ("mysql://me@a/d?user=you", "user is given twice"),
            ("mysql://a/d?host=b", "host is given twice"),
            ("mysql://a:1/d?port=2", "port is given twice"),
            ("mysql://a/d?socket=/run/s", "combined with a host"),
        ] {
            let error = read(url).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{url}");
            assert!(error.to_string().contains(expected_text), "{url}: {error}");
        }
    }

    #[test]
    fn debug_hides_the_password() {
        let config = read("mysql://me:hunter2@a/db").unwrap();
        assert!(!format!("{config:?}").contains("hunter"), "{config:?}");
    }
}
