//! [`S3Config`], and its URL.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use lock_core::kit::{CredentialHelper, TIMEOUT_RANGE, check_duration};
use lock_core::{CredentialsProvider, Error, Result, StoreUrl, StoreUrlExt as _};

const KEYS: [&str; 9] = [
    "ca",
    "clock_skew",
    "connect_timeout",
    "durable",
    "endpoint",
    "login_timeout",
    "region",
    "response_timeout",
    "session_token",
];

/// The settings of an [`S3Store`](crate::S3Store).
///
/// What is not set here comes from the `AWS_` variables and the profile in `~/.aws`. These are ignored if both
/// `endpoint` and `credentials` are set.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct S3Config {
    /// The bucket.
    pub bucket: String,
    /// The directory of the objects, which should hold nothing else. The default is `leasehold`.
    pub prefix: String,
    /// The URL of a server other than Amazon S3, such as `https://minio.internal:9000`.
    pub endpoint: Option<String>,
    /// The bucket's region.
    pub region: Option<String>,
    /// A fixed access key.
    pub credentials: Option<S3Credentials>,
    /// A file of CA certificates to trust instead of the system's.
    pub ca: Option<PathBuf>,
    /// Declares whether an acknowledged write survives a crash, a power loss and a failover of the server. A custom
    /// endpoint needs it for correctness locks.
    pub durable: Option<bool>,
    /// The time limit for opening a TCP connection. The default is 2 s.
    pub connect_timeout: Duration,
    /// The time limit of one call. The default is 5 s.
    pub response_timeout: Duration,
    /// The time limit of the profile's `credential_process`. The default is 60 s.
    pub login_timeout: Duration,
    /// How far the clocks of the server's front ends may differ. The default is 1 s.
    pub clock_skew: Duration,
    /// The credentials provider of the URL.
    pub(crate) provided_key: Option<ProvidedKey>,
}

/// An access key whose secret comes from a provider.
#[derive(Clone)]
pub(crate) struct ProvidedKey {
    pub(crate) provider: CredentialsProvider,
    /// The key ID, unless the provider returns one as the user.
    pub(crate) key_id: String,
    pub(crate) session_token: Option<String>,
}

impl fmt::Debug for ProvidedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProvidedKey").finish_non_exhaustive()
    }
}

/// An access key. `Debug` hides it.
#[derive(Clone)]
pub struct S3Credentials {
    /// The access key ID.
    pub key_id: String,
    /// The secret access key.
    pub secret: String,
    /// The session token of a temporary key.
    pub session_token: Option<String>,
}

impl fmt::Debug for S3Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Credentials").finish_non_exhaustive()
    }
}

impl S3Config {
    /// Creates the default configuration for a bucket.
    pub fn new(bucket: impl Into<String>) -> S3Config {
        S3Config {
            bucket: bucket.into(),
            prefix: "leasehold".to_owned(),
            endpoint: None,
            region: None,
            credentials: None,
            ca: None,
            durable: None,
            connect_timeout: Duration::from_secs(2),
            response_timeout: Duration::from_secs(5),
            login_timeout: CredentialHelper::DEFAULT_TIMEOUT,
            clock_skew: Duration::from_secs(1),
            provided_key: None,
        }
    }

    /// Parses `s3://[KEY_ID:SECRET@]BUCKET[/PREFIX]`. Its parameters have the names of the fields.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for any other form, or an invalid parameter.
    pub fn from_url(url: &StoreUrl) -> Result<S3Config> {
        url.only_keys(&KEYS)?;
        let [(bucket, None)] = url.hosts() else {
            let text = "the URL is not of the form s3://BUCKET/PREFIX; name a server with endpoint=";
            return Err(Error::invalid_config(text));
        };
        let text = |key: &str| url.value(key).map(str::to_owned);
        let login = url.login()?;
        let session_token = text("session_token");
        let provided_key = url.credentials().map(|provider| ProvidedKey {
            provider: provider.clone(),
            key_id: url.user().unwrap_or_default().to_owned(),
            session_token: session_token.clone(),
        });
        if login.is_none() && provided_key.is_none() && session_token.is_some() {
            return Err(Error::invalid_config("session_token needs its key; use s3://KEY_ID:SECRET@BUCKET"));
        }
        let default = S3Config::new(bucket);
        let config = S3Config {
            bucket: default.bucket,
            prefix: prefix(url).unwrap_or(default.prefix),
            endpoint: text("endpoint"),
            region: text("region"),
            credentials: login.map(|(key_id, secret)| S3Credentials { key_id, secret, session_token }),
            ca: url.value("ca").map(PathBuf::from),
            durable: url.flag("durable")?,
            connect_timeout: url.duration("connect_timeout")?.unwrap_or(default.connect_timeout),
            response_timeout: url.duration("response_timeout")?.unwrap_or(default.response_timeout),
            login_timeout: url.duration("login_timeout")?.unwrap_or(default.login_timeout),
            clock_skew: url.duration("clock_skew")?.unwrap_or(default.clock_skew),
            provided_key,
        };
        config.check().map(|()| config)
    }

    pub(crate) fn check(&self) -> Result<()> {
        let bucket = &self.bucket;
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        if !bucket.starts_with(char::is_alphanumeric) || !bucket.bytes().all(is_valid) {
            return Err(Error::invalid_config(format!(
                "invalid bucket {bucket:?}; use letters, digits, dots and hyphens"
            )));
        }
        check_duration("connect_timeout", self.connect_timeout, &TIMEOUT_RANGE)?;
        check_duration("response_timeout", self.response_timeout, &TIMEOUT_RANGE)?;
        check_duration("login_timeout", self.login_timeout, &TIMEOUT_RANGE)?;
        check_duration("clock_skew", self.clock_skew, &TIMEOUT_RANGE)
    }
}

pub(crate) fn prefix(url: &StoreUrl) -> Option<String> {
    Some(url.path().trim_matches('/')).filter(|path| !path.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_names_a_bucket_and_hides_its_key() {
        let parse = |url: &str| S3Config::from_url(&url.parse().unwrap());
        let config = parse("s3://id:s3cret@data/app/locks/?session_token=s3cret").unwrap();
        assert_eq!((&*config.bucket, &*config.prefix), ("data", "app/locks"));
        assert!(!format!("{config:?}").contains("s3cret"));
        assert_eq!(parse("s3://data").unwrap().prefix, "leasehold");
        for rest in ["id:s3cret@host:9000/data", "a,b", "s3cret@data", "data?session_token=s3cret", "data?prefix=a"] {
            let error = parse(&format!("s3://{rest}")).unwrap_err().to_string();
            assert!(!error.contains("s3cret"), "{error}");
        }
    }
}
