//! [`Config`]: the settings of a `nats:` URL.

use std::path::{self, PathBuf};
use std::time::Duration;

use lock_cas::CasConfig;
use lock_core::kit::{TIMEOUT_RANGE, example_url, host_and_port};
use lock_core::{Credentials, CredentialsProvider, Error, Result, StoreUrl, StoreUrlExt as _, Tls, TlsExt as _};

const KEYS: [&str; 11] = [
    "ca",
    "certificate",
    "clock_skew",
    "connect_timeout",
    "creds",
    "durable",
    "key",
    "nkey",
    "prune_after",
    "response_timeout",
    "tls",
];
const DEFAULT_PORT: u16 = 4222;
/// A stream's name has at most 255 bytes, which include the prefix `KV_`.
const MAX_BUCKET_BYTES: usize = 252;

#[derive(Debug)]
pub(crate) struct Config {
    /// Each is `HOST:PORT`.
    pub(crate) servers: Vec<String>,
    pub(crate) bucket: String,
    pub(crate) login: LoginMethod,
    pub(crate) tls: Option<Tls>,
    pub(crate) durable: Option<bool>,
    pub(crate) connect_timeout: Duration,
    pub(crate) response_timeout: Duration,
    pub(crate) clock_skew: Duration,
    pub(crate) prune_after: Duration,
}

#[derive(Debug, PartialEq)]
pub(crate) enum LoginMethod {
    Anonymous,
    /// A password, or a token if there is no user.
    Password(Credentials),
    Provider {
        user: Option<String>,
        provider: CredentialsProvider,
    },
    NkeyFile(PathBuf),
    CredsFile(PathBuf),
}

impl Config {
    pub(crate) fn from_url(url: &StoreUrl) -> Result<Config> {
        url.only_keys(&KEYS)?;
        let bucket = url.path().trim_matches('/');
        if url.hosts().is_empty() || bucket.is_empty() {
            let example = example_url(url, "HOST/BUCKET");
            return Err(Error::invalid_config(format!("the URL needs a server and a bucket; use {example}")));
        }
        // The name becomes part of subjects, where dots and wildcards have a meaning.
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        if bucket.len() > MAX_BUCKET_BYTES || !bucket.bytes().all(is_valid) {
            return Err(Error::invalid_config(format!(
                "invalid bucket {bucket:?}; use up to {MAX_BUCKET_BYTES} letters, digits, hyphens and underscores"
            )));
        }
        Ok(Config {
            servers: url.endpoints(DEFAULT_PORT).iter().map(|(host, port)| host_and_port(host, *port)).collect(),
            bucket: bucket.to_owned(),
            login: login_method(url)?,
            tls: tls(url)?,
            durable: url.flag("durable")?,
            connect_timeout: url.duration_in("connect_timeout", &TIMEOUT_RANGE)?.unwrap_or(Duration::from_secs(3)),
            response_timeout: url.duration_in("response_timeout", &TIMEOUT_RANGE)?.unwrap_or(Duration::from_secs(5)),
            clock_skew: url.duration_in("clock_skew", &TIMEOUT_RANGE)?.unwrap_or(Duration::from_secs(1)),
            prune_after: CasConfig::prune_after_of(url)?,
        })
    }
}

fn login_method(url: &StoreUrl) -> Result<LoginMethod> {
    let user = url.user().filter(|user| !user.is_empty());
    let password = url.password().filter(|password| !password.is_empty());
    let mut methods = Vec::new();
    match (url.credentials(), user, password) {
        (Some(provider), _, _) => {
            methods.push(LoginMethod::Provider { user: user.map(str::to_owned), provider: provider.clone() });
        }
        (None, Some(user), Some(password)) => methods.push(LoginMethod::Password(Credentials::new(user, password))),
        (None, Some(token), None) | (None, None, Some(token)) => {
            methods.push(LoginMethod::Password(Credentials::from_password(token)));
        }
        (None, None, None) => {}
    }
    // The files are read again later, when the program may have changed its working directory.
    let absolute = |file: &str| path::absolute(file).unwrap_or_else(|_| file.into());
    if let Some(file) = url.value("nkey") {
        methods.push(LoginMethod::NkeyFile(absolute(file)));
    }
    if let Some(file) = url.value("creds") {
        methods.push(LoginMethod::CredsFile(absolute(file)));
    }
    if methods.len() > 1 {
        return Err(Error::invalid_config("the URL has several logins; give only a password, a token, nkey or creds"));
    }
    Ok(methods.pop().unwrap_or(LoginMethod::Anonymous))
}

fn tls(url: &StoreUrl) -> Result<Option<Tls>> {
    let tls = Tls::from_url(url)?;
    let has_files = tls != Tls::default();
    if url.flag("tls")?.unwrap_or(has_files) {
        return Ok(Some(tls));
    }
    if has_files {
        return Err(Error::invalid_config("ca, certificate and key need TLS; remove them, or remove tls=false"));
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(rest: &str) -> Result<Config> {
        Config::from_url(&format!("nats://{rest}").parse()?)
    }

    #[test]
    fn url_names_servers_and_a_bucket() -> Result<()> {
        let config = parse("a,[::1]:4223/my_locks?ca=ca.pem")?;
        assert_eq!(config.servers, ["a:4222", "[::1]:4223"]);
        assert_eq!(config.bucket, "my_locks");
        assert_eq!(config.tls, Some(Tls::with_ca("ca.pem")));
        Ok(())
    }

    #[test]
    fn urls_of_the_manual_are_accepted() -> Result<()> {
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/stores/nats.md")).unwrap();
        let urls: Vec<_> = page.lines().filter_map(|line| line.strip_prefix("nats://")).collect();
        assert!(!urls.is_empty(), "the page lists no URL");
        for rest in urls {
            assert_eq!(parse(rest)?.bucket, "BUCKET", "{rest}");
        }
        Ok(())
    }

    #[test]
    fn lone_user_or_password_is_a_token() -> Result<()> {
        for rest in ["s3cret@a/locks", ":s3cret@a/locks"] {
            assert_eq!(parse(rest)?.login, LoginMethod::Password(Credentials::from_password("s3cret")));
        }
        Ok(())
    }

    #[test]
    fn invalid_url_is_refused_without_its_secret() {
        for rest in
            ["a", "a/", "a/b.c", "a/b/c", "a/*", "a/b?prefix=c", "a/b?creds=c", "a/b?tls=false&ca=c", "a?nkey=SUs3cret"]
        {
            let error = parse(&format!("s3cret@{rest}")).unwrap_err().to_string();
            assert!(!error.contains("s3cret"), "{error}");
        }
    }
}
