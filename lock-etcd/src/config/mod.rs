//! [`EtcdConfig`]: the settings of the store.

pub(crate) mod environment;

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use lock_core::kit::{host_and_port, refuse_tls_keys};
use lock_core::{Credentials, CredentialsProvider, Error, Result, StoreUrl, StoreUrlExt as _, Tls, TlsExt as _};

/// Settings for the etcd store.
///
/// `Debug` shows no password.
#[derive(Clone)]
#[non_exhaustive]
pub struct EtcdConfig {
    /// The members' client addresses, as `host:port`.
    pub endpoints: Vec<String>,
    /// Prefix of every key; empty to share locks with other programs that use none.
    pub prefix: String,
    /// User and password. They may be set before the cluster's authentication is turned on.
    pub login: Option<(String, String)>,
    /// Supplies the credentials for each login, instead of `login`.
    pub credentials: Option<CredentialsProvider>,
    /// TLS settings, if the cluster uses TLS. Without a CA file, the system's CAs are trusted.
    pub tls: Option<Tls>,
    /// The response timeout, after which another member is tried. The default is one second.
    pub response_timeout: Duration,
    /// The timeout for connecting to one member. The default is one second. Unless it is changed, or set in the URL,
    /// the first connection may take 10 seconds.
    pub connect_timeout: Duration,
    /// Declares whether acknowledged writes survive a power loss. See [`durable`](EtcdConfig::durable()).
    pub durable: Option<bool>,
    pub(crate) is_connect_timeout_in_url: bool,
    /// True if connecting must not create the realm.
    pub(crate) must_exist: bool,
    /// True if `login` must not be sent until etcd denies a call without it.
    pub(crate) defers_login: bool,
}

const URL_KEYS: [&str; 3] = ["connect_timeout", "response_timeout", "durable"];
/// Wider than in other stores, because a documented URL may have a timeout of minutes.
const TIMEOUT_RANGE: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_hours(24);
const DEFAULT_PORT: u16 = 2379;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(1);

impl EtcdConfig {
    /// Settings for these members, as `host:port`, with the defaults for everything else.
    pub fn new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> EtcdConfig {
        EtcdConfig {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            prefix: String::new(),
            login: None,
            credentials: None,
            tls: None,
            response_timeout: DEFAULT_TIMEOUT,
            connect_timeout: DEFAULT_TIMEOUT,
            must_exist: false,
            defers_login: false,
            durable: None,
            is_connect_timeout_in_url: false,
        }
    }

    /// Sets the prefix of every key.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> EtcdConfig {
        self.prefix = prefix.into();
        self
    }

    /// Declares whether acknowledged writes survive a power loss. Pass `false` for members that run with
    /// `--unsafe-no-fsync`, which cannot be detected when connecting.
    #[must_use]
    pub fn durable(mut self, durable: bool) -> EtcdConfig {
        self.durable = Some(durable);
        self
    }

    /// Parses a URL: `etcd://[user:password@]host[:port],host/prefix`, or `etcds://` for TLS. The parameters
    /// are `connect_timeout`, `response_timeout` and `durable`, and the TLS files `ca`, `certificate` and `key`.
    /// The `ETCDCTL_` variables are not read here, but by [`EtcdDriver`](crate::EtcdDriver).
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig), with a message that says what is expected.
    pub fn from_url(url: &StoreUrl) -> Result<EtcdConfig> {
        let is_tls = url.scheme() == "etcds";
        let mut keys = URL_KEYS.to_vec();
        if is_tls {
            keys.extend(Tls::KEYS);
        } else {
            refuse_tls_keys(url, &Tls::KEYS, "etcds")?;
        }
        url.only_keys(&keys)?;
        if url.hosts().is_empty() {
            let scheme = url.scheme();
            return Err(Error::invalid_config(format!("the URL has no host; use {scheme}://host1,host2/prefix")));
        }
        let path = url.path().strip_prefix('/').unwrap_or(url.path());
        let prefix = if path.is_empty() || path.ends_with('/') { path.to_owned() } else { format!("{path}/") };
        let endpoints = url.endpoints(DEFAULT_PORT).into_iter().map(|(host, port)| host_and_port(&host, port));
        let mut config = EtcdConfig::new(endpoints).prefix(prefix);
        config.must_exist = url.must_exist();
        config.login = url.login()?;
        config.credentials = match (url.credentials(), url.user()) {
            (Some(provider), Some(user)) if !user.is_empty() => Some(with_default_user(provider.clone(), user)),
            (provider, _) => provider.cloned(),
        };
        config.tls = is_tls.then(|| Tls::from_url(url)).transpose()?;
        let timeout = |key: &str| url.duration_in(key, &TIMEOUT_RANGE).map(|given| given.unwrap_or(DEFAULT_TIMEOUT));
        config.response_timeout = timeout("response_timeout")?;
        config.connect_timeout = timeout("connect_timeout")?;
        config.is_connect_timeout_in_url = url.value("connect_timeout").is_some();
        config.durable = url.flag("durable")?;
        Ok(config)
    }

    pub(crate) fn has_explicit_connect_timeout(&self) -> bool {
        self.is_connect_timeout_in_url || self.connect_timeout != DEFAULT_TIMEOUT
    }
}

/// Adds the URL's user to the answers that have only a password.
fn with_default_user(provider: CredentialsProvider, user: &str) -> CredentialsProvider {
    let user = user.to_owned();
    CredentialsProvider::new(move || {
        let provider = provider.clone();
        let user = user.clone();
        async move {
            // The caller limits the time.
            let answer = provider.credentials(Duration::MAX).await?;
            Ok::<_, Error>(Credentials::new(answer.user().unwrap_or(&user), answer.password()))
        }
    })
}

impl Default for EtcdConfig {
    /// Default settings for `EtcdStore::from_client`.
    fn default() -> EtcdConfig {
        EtcdConfig::new(std::iter::empty::<String>())
    }
}

impl fmt::Debug for EtcdConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdConfig")
            .field("endpoints", &self.endpoints)
            .field("prefix", &self.prefix)
            .field("user", &self.login.as_ref().map(|(user, _)| user))
            .field("credentials", &self.credentials)
            .field("tls", &self.tls)
            .field("response_timeout", &self.response_timeout)
            .field("connect_timeout", &self.connect_timeout)
            .field("durable", &self.durable)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use lock_core::ErrorKind;

    use super::*;

    fn config(url: &str) -> Result<EtcdConfig> {
        EtcdConfig::from_url(&url.parse().expect("a URL"))
    }

    #[test]
    fn url_sets_members_prefix_login_and_timeouts() {
        let config = config("etcd://app:s3cret@10.0.0.1,[::1]:77/locks?response_timeout=200ms").unwrap();
        assert_eq!(config.endpoints, ["10.0.0.1:2379", "[::1]:77"]);
        assert_eq!(config.prefix, "locks/");
        assert_eq!(config.login.as_ref().unwrap().1, "s3cret");
        assert_eq!(config.response_timeout, Duration::from_millis(200));
        assert!(config.tls.is_none());
        assert!(!format!("{config:?}").contains("s3cret"));
    }

    #[test]
    fn url_without_path_has_an_empty_prefix() {
        assert_eq!(config("etcd://h").unwrap().prefix, "");
        assert_eq!(config("etcd://h/").unwrap().prefix, "");
    }

    #[test]
    fn incomplete_or_invalid_urls_are_refused() {
        for url in [
            "etcd://app@h",
            "etcds://h?certificate=c.pem",
            "etcds://h?key=k.pem",
            "etcd:",
            "etcd://h?response_timeout=0s",
        ] {
            assert_eq!(config(url).unwrap_err().kind(), ErrorKind::InvalidConfig, "{url}");
        }
    }

    #[test]
    fn unknown_parameter_is_refused_with_the_right_name() {
        for (query, remedy) in [("timeout=1s", "use response_timeout"), ("cert=c.pem&key=k.pem", "use certificate")] {
            let error = config(&format!("etcds://h?ca=ca.pem&{query}")).unwrap_err().to_string();
            assert!(error.contains(remedy), "{error}");
        }
    }

    #[test]
    fn tls_files_are_refused_without_tls() {
        let error = config("etcd://h?ca=ca.pem").unwrap_err();
        assert!(error.to_string().contains("ca requires TLS; use etcds://"), "{error}");
    }
}
