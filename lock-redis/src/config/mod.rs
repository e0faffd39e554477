//! [`RedisConfig`]: the settings of the store.

mod other_clients;
mod topology;

use std::fmt;
use std::time::Duration;

use lock_core::kit::{FailOver, TIMEOUT_RANGE, check_duration};
use lock_core::{CredentialsProvider, Error, Result, StoreUrl, StoreUrlExt as _, Tls, TlsExt as _};

pub use self::topology::Topology;
pub(crate) use self::topology::suggested_url;

/// Settings for the Redis store, equivalent to a URL such as `redis://app:secret@10.0.0.1/0?prefix=lock:`.
///
/// `Debug` shows no password.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedisConfig {
    /// The servers.
    pub topology: Topology,
    /// The user; `None` for the default user.
    pub user: Option<String>,
    /// The password, if the user has one.
    pub password: Option<String>,
    /// Supplies the credentials for each new connection, instead of the password. Sentinels have separate
    /// credentials.
    pub credentials: Option<CredentialsProvider>,
    /// The user name for the sentinels, if they require one.
    pub sentinel_user: Option<String>,
    /// The password for the sentinels, if they require one.
    pub sentinel_password: Option<String>,
    /// The number of the database; a cluster has only 0.
    pub database: u32,
    /// TLS settings. Without a CA file, the system's CAs are trusted. In a URL, use the `rediss` scheme, or
    /// `tls=true`; `ca`, `certificate` and `key` name the files.
    pub tls: Option<Tls>,
    /// Whether the server's certificate is verified; by default true. With false, anyone on the network path can
    /// pose as the server. A CA file is verified against regardless, and then only the host name goes unchecked.
    pub verify_certificate: bool,
    /// Whether the server's certificate must name the host; by default true.
    pub verify_hostname: bool,
    /// The prefix of every key, before the lock's name; by default
    /// [`DEFAULT_PREFIX`](RedisConfig::DEFAULT_PREFIX).
    pub prefix: String,
    /// The timeout for connecting; by default [`DEFAULT_CONNECT_TIMEOUT`](RedisConfig::DEFAULT_CONNECT_TIMEOUT).
    /// Unless it is changed, or set in the URL, the first connection may take 10 seconds.
    pub connect_timeout: Duration,
    /// The timeout for one call; by default [`DEFAULT_RESPONSE_TIMEOUT`](RedisConfig::DEFAULT_RESPONSE_TIMEOUT).
    pub response_timeout: Duration,
    /// Number of replicas that must acknowledge a grant, a renewal or a run record; by default 0.
    pub wait: u32,
    /// The timeout for those acknowledgements; by default [`DEFAULT_WAIT_TIMEOUT`](RedisConfig::DEFAULT_WAIT_TIMEOUT).
    pub wait_timeout: Duration,
    /// Declares whether an acknowledged write survives a crash and a power loss, on a service whose storage
    /// cannot be probed. With `None`, the server's settings decide.
    pub durable: Option<bool>,
    /// Declares which server can take the master's place. With `None`, the topology and the replicas decide.
    pub failover: Option<FailOver>,
    /// Tried if the server requires a password and none is set. Only `from_url` reads the environment.
    pub(crate) env_passwords: Vec<EnvPassword>,
    pub(crate) is_connect_timeout_in_url: bool,
    /// True if connecting must not create the realm.
    pub(crate) must_exist: bool,
}

impl RedisConfig {
    /// `lock:`.
    pub const DEFAULT_PREFIX: &str = "lock:";
    /// 1 second.
    pub const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
    /// 2 seconds.
    pub const DEFAULT_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
    /// 500 milliseconds.
    pub const DEFAULT_WAIT_TIMEOUT: Duration = Duration::from_millis(500);

    /// The URL parameters common to all schemes.
    const KEYS: [&str; 14] = [
        "prefix",
        "connect_timeout",
        "response_timeout",
        "wait",
        "wait_timeout",
        "durable",
        "failover",
        "database",
        "tls",
        "ca",
        "certificate",
        "key",
        "verify_certificate",
        "verify_hostname",
    ];

    /// Creates default settings for these servers.
    pub fn new(topology: Topology) -> RedisConfig {
        RedisConfig {
            topology,
            user: None,
            password: None,
            credentials: None,
            sentinel_user: None,
            sentinel_password: None,
            database: 0,
            tls: None,
            verify_certificate: true,
            verify_hostname: true,
            prefix: Self::DEFAULT_PREFIX.to_owned(),
            connect_timeout: Self::DEFAULT_CONNECT_TIMEOUT,
            must_exist: false,
            response_timeout: Self::DEFAULT_RESPONSE_TIMEOUT,
            wait: 0,
            wait_timeout: Self::DEFAULT_WAIT_TIMEOUT,
            durable: None,
            failover: None,
            env_passwords: Vec::new(),
            is_connect_timeout_in_url: false,
        }
    }

    /// Sets [`durable`](#structfield.durable), as the URL parameter `durable` does.
    #[must_use]
    pub fn durable(mut self, durable: bool) -> RedisConfig {
        self.durable = Some(durable);
        self
    }

    /// Parses a store URL, or the URL of another Redis client.
    ///
    /// If it has no password, those in `REDISCLI_AUTH` and `VALKEYCLI_AUTH` are used for a server that requires one.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for an unsupported URL part, an unknown
    /// parameter or a value out of range.
    pub fn from_url(url: &StoreUrl) -> Result<RedisConfig> {
        let url = &other_clients::translate(url)?;
        Self::check_keys(url)?;
        let (topology, database) = Topology::from_url(url)?;
        let mut config = RedisConfig::new(topology);
        config.must_exist = url.must_exist();
        config.database = database;
        config.set_logins(url)?;
        config.set_tls(url)?;
        if let Some(prefix) = url.value("prefix") {
            config.prefix = prefix.to_owned();
        }
        for (key, time) in [
            ("connect_timeout", &mut config.connect_timeout),
            ("response_timeout", &mut config.response_timeout),
            ("wait_timeout", &mut config.wait_timeout),
        ] {
            *time = url.duration_in(key, &TIMEOUT_RANGE)?.unwrap_or(*time);
        }
        config.is_connect_timeout_in_url = url.value("connect_timeout").is_some();
        if let Some(wait) = url.number("wait")? {
            config.wait = u32::try_from(wait).map_err(|_| {
                Error::invalid_config(format!("wait={wait} is too large; use at most the number of replicas"))
            })?;
        }
        config.durable = url.flag("durable")?;
        config.failover = FailOver::from_url(url)?;
        config.check()?;
        Ok(config)
    }

    /// Checks that the scheme is a Redis scheme, and accepts all of the URL's parameters.
    fn check_keys(url: &StoreUrl) -> Result<()> {
        let more: &[&str] = match url.scheme() {
            "redis" | "rediss" | "redis+unix" | "redis-cluster" => &[],
            "redis-sentinel" => &["sentinel_user", "sentinel_password"],
            other => {
                return Err(Error::invalid_config(format!(
                    "{other}: is not a Redis scheme; use redis, rediss, redis+unix, redis-sentinel or redis-cluster"
                )));
            }
        };
        other_clients::only_keys(url, &[&Self::KEYS[..], more].concat())
    }

    fn set_tls(&mut self, url: &StoreUrl) -> Result<()> {
        let certificate = url.flag("verify_certificate")?;
        let hostname = url.flag("verify_hostname")?;
        self.verify_certificate = certificate.unwrap_or(true);
        self.verify_hostname = hostname.unwrap_or(true);
        let is_tls = match (url.scheme(), url.flag("tls")?) {
            ("rediss", Some(false)) => {
                return Err(Error::invalid_config("tls=false contradicts rediss:; remove the parameter"));
            }
            ("redis+unix", Some(true)) => {
                return Err(Error::invalid_config("a Unix socket has no TLS; remove tls=true, or use rediss://HOST"));
            }
            (scheme, flag) => flag.unwrap_or(scheme == "rediss"),
        };
        let file = Tls::KEYS.into_iter().find(|key| url.value(key).is_some());
        let verification = [certificate, hostname].contains(&Some(true)).then_some("verifying the server");
        if !is_tls && let Some(setting) = file.or(verification) {
            return Err(Error::invalid_config(format!("{setting} requires TLS; use rediss:// or add tls=true")));
        }
        self.tls = is_tls.then(|| Tls::from_url(url)).transpose()?;
        Ok(())
    }

    fn set_logins(&mut self, url: &StoreUrl) -> Result<()> {
        self.user = url.user().filter(|user| !user.is_empty()).map(str::to_owned);
        self.password = url.password().map(str::to_owned);
        self.credentials = url.credentials().cloned();
        self.env_passwords = EnvPassword::all();
        if self.env_passwords.is_empty() {
            // Otherwise the client would silently connect as the default user.
            url.login()?;
        }
        self.sentinel_user = url.value("sentinel_user").map(str::to_owned);
        self.sentinel_password = url.value("sentinel_password").map(str::to_owned);
        Ok(())
    }

    pub(crate) fn has_explicit_connect_timeout(&self) -> bool {
        self.is_connect_timeout_in_url || self.connect_timeout != Self::DEFAULT_CONNECT_TIMEOUT
    }

    pub(crate) fn is_cluster(&self) -> bool {
        matches!(self.topology, Topology::Cluster(_))
    }

    /// Validates everything that needs no server.
    pub(crate) fn check(&self) -> Result<()> {
        for (key, time) in [
            ("connect_timeout", self.connect_timeout),
            ("response_timeout", self.response_timeout),
            ("wait_timeout", self.wait_timeout),
        ] {
            check_duration(key, time, &TIMEOUT_RANGE)?;
        }
        if cfg!(not(unix)) && matches!(self.topology, Topology::Socket(_)) {
            return Err(Error::invalid_config("this platform has no Unix sockets; use redis://HOST"));
        }
        if self.is_cluster() && self.database != 0 {
            let text = format!(
                "leasehold uses only database 0 in a cluster, not database {}; remove it from the URL",
                self.database
            );
            return Err(Error::invalid_config(text));
        }
        if let (Topology::Sentinels { .. }, Some(FailOver::None | FailOver::Synchronous)) =
            (&self.topology, self.failover)
        {
            return Err(Error::invalid_config(
                "sentinels always fail over asynchronously; remove the failover parameter",
            ));
        }
        self.tls.as_ref().map_or(Ok(()), Tls::check)
    }
}

/// The password in a variable of `redis-cli` or `valkey-cli`.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct EnvPassword {
    pub(crate) variable: &'static str,
    pub(crate) password: String,
}

impl EnvPassword {
    /// Returns the passwords that are set, in the order in which they are tried.
    pub(crate) fn all() -> Vec<EnvPassword> {
        let read = |variable| {
            let password = std::env::var(variable).ok().filter(|password| !password.is_empty())?;
            Some(EnvPassword { variable, password })
        };
        ["REDISCLI_AUTH", "VALKEYCLI_AUTH"].into_iter().filter_map(read).collect()
    }
}

impl Default for RedisConfig {
    /// Default settings for `RedisStore::from_connection`.
    fn default() -> RedisConfig {
        RedisConfig::new(Topology::OwnConnection)
    }
}

impl fmt::Debug for RedisConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hidden = |secret: &Option<String>| secret.as_ref().map(|_| "***");
        f.debug_struct("RedisConfig")
            .field("topology", &self.topology)
            .field("user", &self.user)
            .field("password", &hidden(&self.password))
            .field("credentials", &self.credentials)
            .field("sentinel_password", &hidden(&self.sentinel_password))
            .field("database", &self.database)
            .field("tls", &self.tls)
            .field("verify_certificate", &self.verify_certificate)
            .field("verify_hostname", &self.verify_hostname)
            .field("prefix", &self.prefix)
            .field("wait", &self.wait)
            .field("durable", &self.durable)
            .field("failover", &self.failover)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use lock_core::ErrorKind;

    use super::*;

    fn read(url: &str) -> Result<RedisConfig> {
        RedisConfig::from_url(&url.parse().unwrap())
    }

    #[test]
    fn urls_of_the_manual_are_accepted() {
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/stores/redis.md")).unwrap();
        let (_, rest) = page.split_once("| Deployment | URL |").unwrap();
        let (table, _) = rest.split_once("\n\n").unwrap();
        let urls: Vec<_> = table.split('`').skip(1).step_by(2).collect();
        assert!(!urls.is_empty(), "the table lists no URL");
        for url in urls {
            read(url).expect(url);
        }
    }

    #[test]
    fn examples_in_errors_keep_tls() {
        for (url, example) in [
            ("rediss://a,b", "rediss://host:6379/0"),
            ("rediss://a?master_name=m", "redis-sentinel://HOST,HOST/m?tls=true"),
            ("rediss://a?addr=b", "tls=true"),
            ("redis-sentinel://a?ssl=True", "/service?tls=true"),
            ("redis-cluster://a/1?tls=true", "h3?tls=true"),
        ] {
            let error = read(url).unwrap_err().to_string();
            assert!(error.contains(example), "{url}: {error}");
        }
    }

    #[test]
    fn every_url_form_is_parsed() {
        let server = |host: &str, port| Topology::Server(host.to_owned(), port);
        let config = read("redis://me:p%40ss@h:7000/2?prefix=app:&wait=1&wait_timeout=1s&response_timeout=3s").unwrap();
        assert_eq!((config.topology, config.database, config.tls), (server("h", 7000), 2, None));
        assert_eq!((config.user.as_deref(), config.password.as_deref()), (Some("me"), Some("p@ss")));
        assert_eq!((config.prefix.as_str(), config.wait, config.wait_timeout.as_secs()), ("app:", 1, 1));
        let config = read("rediss://:pw@[::1]?ca=/ca.pem").unwrap();
        assert_eq!((config.topology, config.user), (server("::1", 6379), None));
        assert_eq!(config.tls.unwrap().ca, Some("/ca.pem".into()));
        assert_eq!(
            read("redis+unix:///run/r.sock?database=3").unwrap().topology,
            Topology::Socket("/run/r.sock".into())
        );
        let Topology::Sentinels { hosts, service } = read("redis-sentinel://a,b:1/locks").unwrap().topology else {
            panic!("expected a sentinel topology")
        };
        assert_eq!((hosts, service.as_str()), (vec![("a".to_owned(), 26379), ("b".to_owned(), 1)], "locks"));
        assert_eq!(read("redis-cluster://a").unwrap().topology, Topology::Cluster(vec![("a".to_owned(), 6379)]));
    }

    #[test]
    fn invalid_urls_are_refused_with_a_remedy() {
        for (url, expected_text) in [
            ("redis:", "one host"),
            ("redis://a,b", "one host"),
            ("redis://a/x", "a number"),
            ("redis://a/1?db=2", "databases 1 and 2"),
            ("redis://a?db=1&database=2", "db contradicts"),
            ("redis-cluster://a?db=1", "only database 0 in a cluster, not database 1"),
            ("redis://:a@a?password=b", "remove one"),
            ("redis://a?pasword=b", "did you mean password?"),
            ("rediss://a?ssl_cert_req=none", "did you mean ssl_cert_reqs?"),
            ("rediss://a?ssl_cert_reqs=maybe", "required or none"),
            ("rediss://a?ssl_cert_reqs=required&skip_verify=true", "contradicts"),
            ("rediss://a?ssl=False", "contradicts rediss"),
            ("rediss://a?ssl_ca_path=/etc", "name it with ca"),
            ("redis://a?ssl_cert_reqs=required", "requires TLS"),
            ("unix:///s?ssl=true", "no TLS"),
            ("redis://a?keyPrefix=app:", "use prefix"),
            ("redis://a?master_name=m", "redis-sentinel://HOST,HOST/m"),
            ("redis://a?tpyo=1", "prefix, connect_timeout"),
            ("redis://a?ca=x", "ca requires TLS"),
            ("rediss://a?key=x", "both or neither"),
            ("redis+unix://h/x", "redis+unix:///"),
            ("redis-sentinel://a", "service"),
            ("redis-cluster://a/1", "no path"),
            ("redis://a?connect_timeout=0s", "1ms to 60s"),
            ("redis://a?wait=many", "whole number"),
            ("redis://a?failover=maybe", "none, synchronous or asynchronous"),
            ("redis-sentinel://a/s?failover=synchronous", "remove the failover parameter"),
        ] {
            let error = read(url).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{url}");
            assert!(error.to_string().contains(expected_text), "{url}: {error}");
        }
    }

    #[test]
    fn urls_of_other_clients_are_translated() {
        for (theirs, ours) in [
            ("valkeys://pw@h/1/", "rediss://:pw@h/1"),
            ("redis://me@h/2?password=pw&db=2&ssl=True", "rediss://me:pw@h/2"),
            ("redis://pw@h?username=me", "redis://me:pw@h"),
            ("unix:///s?user=me&pass=pw&db=3&protocol=resp3", "redis+unix://me:pw@/s?database=3"),
            ("rediss://h?protocol=3#insecure", "rediss://h?verify_certificate=false"),
            ("rediss://h?ssl_certfile=c&ssl_keyfile=k&ssl_ca_certs=a", "rediss://h?certificate=c&key=k&ca=a"),
            (
                "redis://h?socket_timeout=0.5&connectTimeout=2500",
                "redis://h?response_timeout=500ms&connect_timeout=2500ms",
            ),
            ("redis://h?dial_timeout=3s&timeout=5m", "redis://h?connect_timeout=3s&response_timeout=60s"),
            ("redis://h?read_timeout=-1&dial_timeout=0&timeout=5&socket_timeout=nan", "redis://h"),
            (
                "redis://h?socket_timeout=9&response_timeout=1s&maxRetriesPerRequest=null",
                "redis://h?response_timeout=1s",
            ),
            ("redis-sentinel://a,b/4?sentinelMasterId=m&clientName=web", "redis-sentinel://a,b/m?database=4"),
            ("redis-cluster://a/0", "redis-cluster://a"),
        ] {
            assert_eq!(read(theirs).unwrap(), read(ours).unwrap(), "{theirs}");
        }
        let config = read("rediss://h?prefix=a%23insecure").unwrap();
        assert_eq!((config.prefix.as_str(), config.verify_certificate), ("a#insecure", true));
    }

    #[test]
    fn debug_hides_passwords() {
        let config = read("redis-sentinel://me:hunter2@a/s?sentinel_password=hunter3").unwrap();
        assert!(!format!("{config:?}").contains("hunter"), "{config:?}");
    }
}
