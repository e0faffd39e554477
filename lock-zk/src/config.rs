//! [`ZkConfig`]: the settings of a store in ZooKeeper.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use lock_core::kit::{host_and_port, refuse_tls_keys};
use lock_core::{Credentials, CredentialsProvider, Error, Result, StoreUrl, StoreUrlExt as _, Tls, TlsExt as _};

use crate::layout::keys::Layout;

/// Settings for the ZooKeeper store.
///
/// `Debug` shows no password.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ZkConfig {
    /// The servers' client addresses, as `host:port`.
    pub servers: Vec<String>,
    /// The prefix of every node's path, which is a path itself: `/app`, or `/`.
    pub prefix: String,
    /// The credentials of this client.
    pub login: Option<Login>,
    /// TLS settings, if the servers use TLS. A CA file is required.
    pub tls: Option<Tls>,
    /// How long a server may be unresponsive before the client tries another, limited to two fifths of the
    /// session TTL. The default is that limit, up to three seconds.
    pub response_timeout: Option<Duration>,
    /// The time limit for opening a session; by default five seconds. Unless it is changed, or set in the URL, the
    /// first session is attempted for 10 seconds or more.
    pub connect_timeout: Duration,
    /// The servers' `tickTime`. By default it is estimated from the session timeouts that they grant.
    pub tick: Option<Duration>,
    /// Whether the servers sync their log, if [declared](ZkConfig::durable()).
    pub durable: Option<bool>,
    /// Supplies the password of `login` for each new session.
    pub(crate) credentials: Option<CredentialsProvider>,
    pub(crate) is_connect_timeout_in_url: bool,
    /// True if connecting must not create the realm.
    pub(crate) must_exist: bool,
}

/// The credentials of a client.
#[derive(Clone)]
#[non_exhaustive]
pub enum Login {
    /// The `digest` scheme, with a user and password that need not be configured on the servers.
    Digest(String, String),
    /// SASL with DIGEST-MD5, with a user and password that are configured on the servers.
    Sasl(String, String),
}

const URL_KEYS: [&str; 5] = ["auth", "connect_timeout", "durable", "response_timeout", "tick"];
/// Wider than in other stores, because a documented URL may have a timeout of minutes.
const TIMEOUT_RANGE: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_hours(24);
pub(crate) const DEFAULT_PORT: u16 = 2181;
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_DEFAULT_RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

impl ZkConfig {
    /// The default settings for these servers, as `host:port`, and this prefix.
    pub fn new(servers: impl IntoIterator<Item = impl Into<String>>, prefix: impl Into<String>) -> ZkConfig {
        ZkConfig {
            servers: servers.into_iter().map(Into::into).collect(),
            prefix: prefix.into(),
            login: None,
            tls: None,
            response_timeout: None,
            connect_timeout: DEFAULT_CONNECT_TIMEOUT,
            must_exist: false,
            tick: None,
            durable: None,
            credentials: None,
            is_connect_timeout_in_url: false,
        }
    }

    /// Declares whether acknowledged writes survive a power loss. Clients cannot read this setting, so the
    /// store assumes ZooKeeper's default, which is that they do. Pass `false` for servers with `forceSync=no`.
    #[must_use]
    pub fn durable(mut self, durable: bool) -> ZkConfig {
        self.durable = Some(durable);
        self
    }

    pub(crate) fn has_explicit_connect_timeout(&self) -> bool {
        self.is_connect_timeout_in_url || self.connect_timeout != DEFAULT_CONNECT_TIMEOUT
    }

    /// Parses a URL: `zk://[user:password@]host[:port],host/prefix`, or `zks://` for TLS. The parameters are
    /// `auth` (`digest` or `sasl`), `connect_timeout`, `durable`, `response_timeout` and `tick`, and the TLS
    /// files `ca`, `certificate` and `key`.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig), with a message that says what is expected.
    pub fn from_url(url: &StoreUrl) -> Result<ZkConfig> {
        let url = &url.clone().with_standard_scheme();
        let is_tls = url.scheme() == "zks";
        let mut keys = URL_KEYS.to_vec();
        if is_tls {
            keys.extend(Tls::KEYS);
        } else {
            refuse_tls_keys(url, &Tls::KEYS, "zks")?;
        }
        url.only_keys(&keys)?;
        if url.hosts().is_empty() {
            let scheme = url.scheme();
            return Err(Error::invalid_config(format!("the URL has no host; use {scheme}://host1,host2/prefix")));
        }
        let servers = url.endpoints(DEFAULT_PORT).into_iter().map(|(host, port)| host_and_port(&host, port));
        let mut config = ZkConfig::new(servers, Layout::new(url.path())?.base());
        config.must_exist = url.must_exist();
        config.login = Login::from_url(url)?;
        config.credentials = url.credentials().cloned();
        config.tls = is_tls.then(|| Tls::from_url(url)).transpose()?;
        if config.tls.as_ref().is_some_and(|tls| tls.ca.is_none()) {
            return Err(missing_ca());
        }
        config.response_timeout = url.duration_in("response_timeout", &TIMEOUT_RANGE)?;
        let connect_timeout = url.duration_in("connect_timeout", &TIMEOUT_RANGE)?;
        config.is_connect_timeout_in_url = connect_timeout.is_some();
        config.connect_timeout = connect_timeout.unwrap_or(DEFAULT_CONNECT_TIMEOUT);
        config.tick = url.duration_in("tick", &TIMEOUT_RANGE)?;
        config.durable = url.flag("durable")?;
        Ok(config)
    }

    /// The login, with the provider's credentials if there are any.
    pub(crate) fn login_with(&self, credentials: Option<&Credentials>) -> Option<Login> {
        let mut login = self.login.clone();
        if let (Some(Login::Digest(user, password) | Login::Sasl(user, password)), Some(credentials)) =
            (&mut login, credentials)
        {
            if let Some(other) = credentials.user() {
                other.clone_into(user);
            }
            credentials.password().clone_into(password);
        }
        login
    }

    /// The response timeout for a session with this TTL.
    pub(crate) fn response_timeout_of(&self, session: Duration) -> Duration {
        self.response_timeout.unwrap_or(MAX_DEFAULT_RESPONSE_TIMEOUT).min(session * 2 / 5)
    }

    /// The servers as the client's connect string.
    pub(crate) fn connect_string(&self) -> Result<String> {
        if self.servers.is_empty() {
            return Err(Error::invalid_config("the list of ZooKeeper servers is empty; add at least one host:port"));
        }
        // The client would treat a comma or slash as the end of an address, and panics on an invalid host.
        let is_host = |c: char| c.is_ascii_alphanumeric() || "-._:[]%".contains(c);
        match self.servers.iter().find(|server| !server.chars().all(is_host)) {
            Some(server) => Err(Error::invalid_config(format!("invalid ZooKeeper server {server:?}; use host:port"))),
            None => Ok(self.servers.join(",")),
        }
    }
}

impl Login {
    fn from_url(url: &StoreUrl) -> Result<Option<Login>> {
        let scheme = url.value("auth");
        let login = match url.credentials() {
            Some(_) => Some((url.user().unwrap_or_default().to_owned(), String::new())),
            None => url.login()?,
        };
        let Some((user, password)) = login else {
            return match scheme {
                None => Ok(None),
                Some(_) => Err(Error::invalid_config(format!(
                    "{url} sets auth without a login; add user:password@ before the hosts"
                ))),
            };
        };
        if user.contains(':') {
            return Err(Error::invalid_config(format!(
                "the user name in {url} contains a colon; use a name without one"
            )));
        }
        match scheme {
            None | Some("digest") => Ok(Some(Login::Digest(user, password))),
            Some("sasl") => Ok(Some(Login::Sasl(user, password))),
            Some(other) => Err(Error::invalid_config(format!("invalid auth={other}; use digest or sasl"))),
        }
    }
}

pub(crate) fn missing_ca() -> Error {
    Error::invalid_config("ZooKeeper over TLS needs a CA certificate; add ca=FILE to the zks: URL")
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Login::Digest(user, _) => f.debug_tuple("Digest").field(user).finish_non_exhaustive(),
            Login::Sasl(user, _) => f.debug_tuple("Sasl").field(user).finish_non_exhaustive(),
        }
    }
}

#[cfg(test)]
mod tests {
    use lock_core::ErrorKind;

    use super::*;

    fn config(url: &str) -> Result<ZkConfig> {
        ZkConfig::from_url(&url.parse().expect("a URL"))
    }

    #[test]
    fn url_sets_servers_prefix_login_and_timeouts() {
        let config = config("zk://app:s3cret@10.0.0.1,[::1]:77/a/b/?response_timeout=200ms&tick=1s").unwrap();
        assert_eq!(config.connect_string().unwrap(), "10.0.0.1:2181,[::1]:77");
        assert_eq!(config.prefix, "/a/b");
        assert!(matches!(&config.login, Some(Login::Digest(_, password)) if password == "s3cret"));
        assert_eq!(config.response_timeout_of(Duration::from_secs(30)), Duration::from_millis(200));
        assert_eq!(config.response_timeout_of(Duration::from_millis(400)), Duration::from_millis(160));
        assert_eq!(config.tick, Some(Duration::from_secs(1)));
        assert!(config.tls.is_none());
        assert!(!format!("{config:?}").contains("s3cret"));
    }

    #[test]
    fn url_without_path_uses_the_root() {
        assert_eq!(config("zk://h").unwrap().prefix, "/");
        assert_eq!(config("zk://h/").unwrap().prefix, "/");
    }

    #[test]
    fn login_defaults_to_digest() {
        assert!(matches!(config("zk://u:p@h?auth=sasl").unwrap().login, Some(Login::Sasl(..))));
        assert!(matches!(config("zk://u:p@h?auth=digest").unwrap().login, Some(Login::Digest(..))));
    }

    #[test]
    fn unknown_parameter_is_refused_with_the_right_name() {
        for (query, remedy) in [("timeout=1s", "use response_timeout"), ("cert=c.pem&key=k.pem", "use certificate")] {
            let error = config(&format!("zks://h?ca=ca.pem&{query}")).unwrap_err().to_string();
            assert!(error.contains(remedy), "{error}");
        }
    }

    #[test]
    fn incomplete_or_invalid_settings_are_refused() {
        for url in [
            "zk:",
            "zk://app@h",
            "zk://h?auth=sasl",
            "zk://u:p@h?auth=kerberos",
            "zks://h",
            "zks://h?ca=ca.pem&certificate=c.pem",
            "zk://h?response_timeout=0s",
            "zk://h?durable=maybe",
            "zk://h?ca=ca.pem",
            "zk://h//a",
            "zk://h/a/../b",
            "zk://h/zookeeper",
        ] {
            assert_eq!(config(url).unwrap_err().kind(), ErrorKind::InvalidConfig, "{url}");
        }
        assert!(ZkConfig::new(["a,b/c"], "/").connect_string().is_err());
        assert!(ZkConfig::new(Vec::<String>::new(), "/").connect_string().is_err());
    }
}
