//! [`AzureConfig`], and its URL.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use lock_core::kit::{TIMEOUT_RANGE, check_duration};
use lock_core::{CredentialsProvider, Error, Result, StoreUrl, StoreUrlExt as _};

use crate::config::{S3Config, prefix};

const KEYS: [&str; 8] =
    ["account", "ca", "clock_skew", "connect_timeout", "durable", "endpoint", "response_timeout", "sas_token"];

/// The settings of an [`AzureStore`](super::AzureStore).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AzureConfig {
    /// The container.
    pub container: String,
    /// The directory of the blobs, which should hold nothing else. The default is `leasehold`.
    pub prefix: String,
    /// The storage account.
    pub account: Option<String>,
    /// The account's URL, if it is not `https://ACCOUNT.blob.core.windows.net`.
    pub endpoint: Option<String>,
    /// Fixed credentials. Without them, the `AZURE_` variables are read.
    pub credentials: Option<AzureCredentials>,
    /// A file of CA certificates to trust instead of the system's.
    pub ca: Option<PathBuf>,
    /// Declares whether an acknowledged write survives a crash, a power loss and a failover of the server.
    pub durable: Option<bool>,
    /// The time limit for opening a TCP connection. The default is 2 s.
    pub connect_timeout: Duration,
    /// The time limit of one call. The default is 5 s.
    pub response_timeout: Duration,
    /// How far the clocks of the server's front ends may differ. The default is 1 s.
    pub clock_skew: Duration,
    /// Supplies the account's key, unless `credentials` is set.
    pub(super) key_provider: Option<CredentialsProvider>,
}

/// A secret of a storage account. `Debug` hides it.
#[derive(Clone)]
#[non_exhaustive]
pub enum AzureCredentials {
    /// The account's access key.
    Key(String),
    /// A shared access signature, as a query string.
    Sas(String),
    /// A connection string, which also names the account.
    ConnectionString(String),
}

impl fmt::Debug for AzureCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AzureCredentials").finish_non_exhaustive()
    }
}

impl AzureConfig {
    /// Creates the default configuration for a container.
    pub fn new(container: impl Into<String>) -> AzureConfig {
        let S3Config { bucket: container, prefix, ca, durable, connect_timeout, response_timeout, clock_skew, .. } =
            S3Config::new(container);
        let account = None;
        let endpoint = None;
        let credentials = None;
        AzureConfig {
            container,
            prefix,
            account,
            endpoint,
            credentials,
            ca,
            durable,
            connect_timeout,
            response_timeout,
            clock_skew,
            key_provider: None,
        }
    }

    /// Parses `az://[ACCOUNT:KEY@]CONTAINER[/PREFIX]`. Its parameters are `sas_token` and the names of the fields.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for any other form, or an invalid parameter.
    pub fn from_url(url: &StoreUrl) -> Result<AzureConfig> {
        url.only_keys(&KEYS)?;
        let [(container, None)] = url.hosts() else {
            return Err(Error::invalid_config("the URL is not of the form az://CONTAINER/PREFIX"));
        };
        let mut config = AzureConfig::new(container);
        let text = |key: &str| url.value(key).map(str::to_owned);
        (config.account, config.credentials) = match (url.login()?, text("account"), text("sas_token")) {
            (None, account, sas) => (account, sas.map(AzureCredentials::Sas)),
            (Some((account, key)), None, None) => (Some(account), Some(AzureCredentials::Key(key))),
            _ => return Err(Error::invalid_config("a URL with ACCOUNT:KEY takes no account= or sas_token=")),
        };
        if let Some(provider) = url.credentials() {
            let account = url.user().filter(|account| !account.is_empty());
            if account.is_none() || config.account.is_some() || config.credentials.is_some() {
                return Err(Error::invalid_config(
                    "a password file or credentials provider supplies the account's key; use az://ACCOUNT@CONTAINER, \
                     without account= or sas_token=",
                ));
            }
            config.account = account.map(str::to_owned);
            config.key_provider = Some(provider.clone());
        }
        config.prefix = prefix(url).unwrap_or(config.prefix);
        config.endpoint = text("endpoint");
        config.ca = url.value("ca").map(PathBuf::from);
        config.durable = url.flag("durable")?;
        config.connect_timeout = url.duration("connect_timeout")?.unwrap_or(config.connect_timeout);
        config.response_timeout = url.duration("response_timeout")?.unwrap_or(config.response_timeout);
        config.clock_skew = url.duration("clock_skew")?.unwrap_or(config.clock_skew);
        config.check().map(|()| config)
    }

    pub(super) fn check(&self) -> Result<()> {
        let name = &self.container;
        let is_valid = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        if !(3..=63).contains(&name.len()) || !name.bytes().all(is_valid) {
            let text = format!("invalid container {name:?}; use 3 to 63 lowercase letters, digits and hyphens");
            return Err(Error::invalid_config(text));
        }
        check_duration("connect_timeout", self.connect_timeout, &TIMEOUT_RANGE)?;
        check_duration("response_timeout", self.response_timeout, &TIMEOUT_RANGE)?;
        check_duration("clock_skew", self.clock_skew, &TIMEOUT_RANGE)
    }
}
