//! [`ConsulConfig`]: the settings of the store.

pub(crate) mod environment;

use std::fmt;
use std::time::Duration;

use lock_core::kit::{TIMEOUT_RANGE, host_and_port, refuse_tls_keys};
use lock_core::{CredentialsProvider, Error, Result, StoreUrl, StoreUrlExt as _, Tls, TlsExt as _};

/// Settings for the Consul store.
///
/// `Debug` shows no token.
#[derive(Clone)]
#[non_exhaustive]
pub struct ConsulConfig {
    /// The agents' HTTP addresses, as `host:port`. They are tried in turn.
    pub endpoints: Vec<String>,
    /// Prefix of every key; empty to share locks with other programs that use none.
    pub prefix: String,
    /// The ACL token, if Consul requires one.
    pub token: Option<String>,
    /// Supplies the token for each new connection, instead of `token`. Any user name is ignored.
    pub credentials: Option<CredentialsProvider>,
    /// The datacenter that has the locks; by default that of the agent.
    pub datacenter: Option<String>,
    /// TLS settings, if the agents use TLS. Without a CA file, the system's CAs are trusted.
    pub tls: Option<Tls>,
    /// The name to verify in the agents' certificates instead of their hosts, such as `server.dc1.consul`.
    pub tls_server_name: Option<String>,
    /// How long Consul keeps a lock blocked after ending its holder's session. The default is the TTL, up to
    /// 60 seconds.
    ///
    /// The delay protects a holder whose session ends early, such as when an operator destroys it. If
    /// sessions belong to an agent's node, which the `leaving` finding reports, it is never shorter than the TTL.
    pub lock_delay: Option<Duration>,
    /// Declares whether the servers write their data to disk, which overrides the probe for development mode.
    pub durable: Option<bool>,
    /// The response timeout, after which another agent is tried. The default is two seconds.
    pub response_timeout: Duration,
    /// The timeout for connecting to one agent. The default is one second.
    pub connect_timeout: Duration,
    /// True if connecting must not create the realm.
    pub(crate) must_exist: bool,
}

const URL_KEYS: [&str; 5] = ["connect_timeout", "dc", "durable", "lock_delay", "response_timeout"];
/// The URL parameters that only Consul Enterprise could support.
const ENTERPRISE_KEYS: [&str; 3] = ["namespace", "ns", "partition"];
const DEFAULT_PORT: u16 = 8500;
const DEFAULT_TLS_PORT: u16 = 8501;
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const DEFAULT_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest lock-delay that Consul honours.
pub(crate) const MAX_LOCK_DELAY: Duration = Duration::from_secs(60);

impl ConsulConfig {
    /// Settings for these agents, as `host:port`, with the defaults for everything else.
    pub fn new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> ConsulConfig {
        ConsulConfig {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            prefix: String::new(),
            token: None,
            credentials: None,
            datacenter: None,
            tls: None,
            tls_server_name: None,
            lock_delay: None,
            durable: None,
            response_timeout: DEFAULT_RESPONSE_TIMEOUT,
            connect_timeout: DEFAULT_CONNECT_TIMEOUT,
            must_exist: false,
        }
    }

    /// Sets the prefix of every key.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> ConsulConfig {
        self.prefix = prefix.into();
        self
    }

    /// Declares whether the servers write their data to disk, for an agent or token that cannot show it.
    #[must_use]
    pub fn durable(mut self, durable: bool) -> ConsulConfig {
        self.durable = Some(durable);
        self
    }

    /// Parses a URL: `consul://[token@]host[:port],host/prefix`, or `consuls://` for TLS. The parameters are
    /// `dc`, `durable`, `lock_delay`, `connect_timeout` and `response_timeout`, and for TLS `ca`,
    /// `certificate`, `key` and `tls_server_name`. Unlike [`ConsulDriver`](crate::ConsulDriver), this reads no
    /// environment variables.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig), with a message that says what is expected.
    pub fn from_url(url: &StoreUrl) -> Result<ConsulConfig> {
        let is_tls = url.scheme() == "consuls";
        if let Some(key) = ENTERPRISE_KEYS.iter().find(|key| url.value(key).is_some()) {
            let text = format!(
                "the Consul Enterprise parameter {key} is not supported; separate locks with a prefix, as in \
                 {}://host/prefix",
                url.scheme()
            );
            return Err(Error::invalid_config(text));
        }
        let mut keys = URL_KEYS.to_vec();
        let tls_keys = [&Tls::KEYS[..], &["tls_server_name"]].concat();
        if is_tls {
            keys.extend(tls_keys);
        } else {
            refuse_tls_keys(url, &tls_keys, "consuls")?;
        }
        url.only_keys(&keys)?;
        if url.hosts().is_empty() {
            let text = format!("the URL has no host; use {}://host1,host2/prefix", url.scheme());
            return Err(Error::invalid_config(text));
        }
        let path = url.path().strip_prefix('/').unwrap_or(url.path());
        let port = if is_tls { DEFAULT_TLS_PORT } else { DEFAULT_PORT };
        let endpoints = url.endpoints(port).into_iter().map(|(host, port)| host_and_port(&host, port));
        let slash = if path.is_empty() || path.ends_with('/') { "" } else { "/" };
        let mut config = ConsulConfig::new(endpoints).prefix(format!("{path}{slash}"));
        config.must_exist = url.must_exist();
        config.token = token(url)?;
        config.credentials = url.credentials().cloned();
        if config.token.is_some() && config.credentials.is_some() {
            return Err(Error::invalid_config(format!(
                "{url} has a token, and a credentials provider is set too; remove one of them"
            )));
        }
        config.datacenter = url.value("dc").map(str::to_owned);
        config.durable = url.flag("durable")?;
        config.tls = is_tls.then(|| Tls::from_url(url)).transpose()?;
        config.tls_server_name = url.value("tls_server_name").map(str::to_owned);
        config.lock_delay = url.duration_in("lock_delay", &(Duration::ZERO..=MAX_LOCK_DELAY))?;
        config.response_timeout =
            url.duration_in("response_timeout", &TIMEOUT_RANGE)?.unwrap_or(config.response_timeout);
        config.connect_timeout = url.duration_in("connect_timeout", &TIMEOUT_RANGE)?.unwrap_or(config.connect_timeout);
        Ok(config)
    }
}

/// Returns the ACL token, which takes the place of the user in the URL because Consul has no users.
fn token(url: &StoreUrl) -> Result<Option<String>> {
    let given = |text: &&str| !text.is_empty();
    match (url.user().filter(given), url.password().filter(given)) {
        (Some(_), Some(_)) => {
            let scheme = url.scheme();
            let text =
                format!("the URL has a user and a password, but Consul takes only a token; use {scheme}://TOKEN@HOST");
            Err(Error::invalid_config(text))
        }
        (user, password) => Ok(user.or(password).map(str::to_owned)),
    }
}

impl fmt::Debug for ConsulConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsulConfig")
            .field("endpoints", &self.endpoints)
            .field("prefix", &self.prefix)
            .field("has_token", &self.token.is_some())
            .field("credentials", &self.credentials)
            .field("datacenter", &self.datacenter)
            .field("tls", &self.tls)
            .field("tls_server_name", &self.tls_server_name)
            .field("lock_delay", &self.lock_delay)
            .field("durable", &self.durable)
            .field("response_timeout", &self.response_timeout)
            .field("connect_timeout", &self.connect_timeout)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use lock_core::ErrorKind;

    use super::*;

    fn config(url: &str) -> Result<ConsulConfig> {
        ConsulConfig::from_url(&url.parse().expect("a URL"))
    }

    #[test]
    fn url_sets_agents_prefix_token_and_timeouts() {
        let config =
            config("consul://s3cret@10.0.0.1,[::1]:77/app?dc=east&response_timeout=200ms&lock_delay=0s").unwrap();
        assert_eq!(config.endpoints, ["10.0.0.1:8500", "[::1]:77"]);
        assert_eq!(config.prefix, "app/");
        assert_eq!(config.token.as_deref(), Some("s3cret"));
        assert_eq!(config.datacenter.as_deref(), Some("east"));
        assert_eq!(config.response_timeout, Duration::from_millis(200));
        assert_eq!(config.lock_delay, Some(Duration::ZERO));
        assert!(!format!("{config:?}").contains("s3cret"));
        for url in ["consul://s3cret:@h", "consul://:s3cret@h"] {
            assert_eq!(super::tests::config(url).unwrap().token.as_deref(), Some("s3cret"), "{url}");
        }
    }

    #[test]
    fn tls_url_sets_default_port_and_files() {
        let config = config("consuls://h?ca=ca.pem").unwrap();
        assert_eq!(config.endpoints, ["h:8501"]);
        assert_eq!(config.tls, Some(Tls::with_ca("ca.pem")));
        assert!(super::tests::config("consul://h?ca=ca.pem").unwrap_err().to_string().contains("use consuls://"));
    }

    #[test]
    fn invalid_urls_are_refused_without_leaking_the_token() {
        for (url, expected_text) in [
            ("consul://s3cret@h?ns=team", "Consul Enterprise"),
            ("consul://s3cret@h?partition=a", "Consul Enterprise"),
            ("consul://user:s3cret@h", "consul://TOKEN@HOST"),
            ("consul://h?lock_delay=61s", "0s to 60s"),
            ("consul://h?response_timeout=0s", "response_timeout"),
            ("consul:", "has no host"),
        ] {
            let error = config(url).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{url}");
            assert!(error.to_string().contains(expected_text) && !format!("{error:?}").contains("s3cret"), "{error}");
        }
    }
}
