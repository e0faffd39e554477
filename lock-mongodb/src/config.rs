//! [`Config`]: the settings of a `mongodb:` URL.

use std::fs::File;
use std::time::Duration;
use std::{io, path};

use lock_cas::CasConfig;
use lock_core::kit::{TIMEOUT_RANGE, example_url, host_and_port};
use lock_core::{Error, Result, StoreUrl, StoreUrlExt as _};

const OWN_KEYS: &[&str] = &[
    "ca",
    "certificate",
    "clock_skew",
    "collection",
    "connect_timeout",
    "durable",
    "key",
    "prune_after",
    "response_timeout",
];

/// These select the servers, the login and TLS, so the driver gets them.
const DRIVER_KEYS: &[&str] = &[
    "appName",
    "authMechanism",
    "authMechanismProperties",
    "authSource",
    "directConnection",
    "loadBalanced",
    "proxyHost",
    "proxyPassword",
    "proxyPort",
    "proxyUsername",
    "replicaSet",
    "srvMaxHosts",
    "srvServiceName",
    "ssl",
    "tls",
    "tlsAllowInvalidCertificates",
    "tlsCAFile",
    "tlsCertificateKeyFile",
    "tlsCertificateKeyFilePassword",
    "tlsInsecure",
];

/// These tune an application's own calls. The store chooses its concerns, retries, pool and timeouts itself.
const IGNORED_KEYS: &[&str] = &[
    "compressors",
    "connectTimeoutMS",
    "enableOverloadRetargeting",
    "fsync",
    "heartbeatFrequencyMS",
    "j",
    "journal",
    "localThresholdMS",
    "maxAdaptiveRetries",
    "maxConnecting",
    "maxIdleTimeMS",
    "maxLifeTimeMS",
    "maxPoolSize",
    "maxStalenessSeconds",
    "minPoolSize",
    "readConcernLevel",
    "readPreference",
    "readPreferenceTags",
    "retryReads",
    "retryWrites",
    "safe",
    "serverMonitoringMode",
    "serverSelectionTimeoutMS",
    "serverSelectionTryOnce",
    "socketTimeoutMS",
    "timeoutMS",
    // These three would only relax a check, which the driver makes always or never.
    "tlsAllowInvalidHostnames",
    "tlsDisableCertificateRevocationCheck",
    "tlsDisableOCSPEndpointCheck",
    "uuidRepresentation",
    "w",
    "waitQueueMultiple",
    "waitQueueTimeoutMS",
    "wtimeout",
    "wtimeoutMS",
    "zlibCompressionLevel",
];

const DEFAULT_COLLECTION: &str = "leasehold";
const MAX_NAME_BYTES: usize = 63;
const MAX_TLS_FILE_BYTES: u64 = 1024 * 1024;

#[derive(Debug)]
pub(crate) struct Config {
    /// The URL with only the parameters that the driver gets.
    pub(crate) driver_url: StoreUrl,
    /// The URL's hosts, for messages.
    pub(crate) hosts: String,
    pub(crate) database: String,
    pub(crate) collection: String,
    pub(crate) durable: Option<bool>,
    pub(crate) connect_timeout: Duration,
    pub(crate) response_timeout: Duration,
    pub(crate) clock_skew: Duration,
    pub(crate) prune_after: Duration,
}

impl Config {
    pub(crate) fn from_url(url: &StoreUrl) -> Result<Config> {
        check_tls(url)?;
        let url = with_standard_keys(url)?;
        url.only_keys(&[OWN_KEYS, DRIVER_KEYS].concat())?;
        let database = database(&url)?;
        check_login(&url)?;
        let mut driver_url = with_tls_files(&url)?.with_path(format!("/{database}"));
        for key in OWN_KEYS {
            driver_url = driver_url.without_key(key);
        }
        Ok(Config {
            driver_url,
            hosts: hosts(&url),
            database,
            collection: collection(&url)?,
            durable: url.flag("durable")?,
            connect_timeout: url.duration_in("connect_timeout", &TIMEOUT_RANGE)?.unwrap_or(Duration::from_secs(3)),
            response_timeout: url.duration_in("response_timeout", &TIMEOUT_RANGE)?.unwrap_or(Duration::from_secs(5)),
            clock_skew: url.duration_in("clock_skew", &TIMEOUT_RANGE)?.unwrap_or(Duration::from_secs(1)),
            prune_after: CasConfig::prune_after_of(&url)?,
        })
    }

    /// The collection's full name.
    pub(crate) fn namespace(&self) -> String {
        format!("{}.{}", self.database, self.collection)
    }
}

/// Drops the ignored parameters, and respells the driver's, because MongoDB accepts them in any case.
fn with_standard_keys(url: &StoreUrl) -> Result<StoreUrl> {
    let mut standard = url.clone();
    for (key, value) in url.parameters() {
        if IGNORED_KEYS.iter().any(|ignored| ignored.eq_ignore_ascii_case(key)) {
            standard = standard.without_key(key);
        } else if let Some(known) = DRIVER_KEYS.iter().find(|known| known.eq_ignore_ascii_case(key)) {
            standard = standard.without_key(key);
            if standard.value(known).is_some() {
                return Err(Error::invalid_config(format!("the parameter {known} is given twice; remove one")));
            }
            standard = standard.with_key(*known, value);
        }
    }
    // Other clients write this to let the server choose, as our driver does without the parameter.
    if standard.value("authMechanism") == Some("DEFAULT") {
        standard = standard.without_key("authMechanism");
    }
    Ok(standard)
}

fn hosts(url: &StoreUrl) -> String {
    let mut hosts = Vec::new();
    for (host, port) in url.hosts() {
        match port {
            Some(port) => hosts.push(host_and_port(host, *port)),
            None => hosts.push(host.clone()),
        }
    }
    hosts.join(",")
}

fn database(url: &StoreUrl) -> Result<String> {
    let name = url.path().trim_matches('/');
    if url.hosts().is_empty() || name.is_empty() {
        let mut form = "HOST/DATABASE".to_owned();
        if url.user().is_some() && url.value("authSource").is_none() {
            // The login has used `admin` so far, and would now use the new database.
            form += "?authSource=admin";
        }
        let example = example_url(url, &form);
        return Err(Error::invalid_config(format!("the URL needs a server and a database; use {example}")));
    }
    if name.len() > MAX_NAME_BYTES || name.contains(|c: char| c.is_control() || "/\\. \"$".contains(c)) {
        return Err(Error::invalid_config(format!(
            "invalid database in the URL; use up to {MAX_NAME_BYTES} letters, digits, hyphens and underscores"
        )));
    }
    if name.eq_ignore_ascii_case("local") {
        let text = "the database \"local\" is not replicated, so a failover would lose its locks; name another one";
        return Err(Error::invalid_config(text));
    }
    Ok(name.to_owned())
}

fn collection(url: &StoreUrl) -> Result<String> {
    let name = url.value("collection").unwrap_or(DEFAULT_COLLECTION);
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    if name.is_empty() || name.len() > MAX_NAME_BYTES || !name.bytes().all(is_valid) {
        return Err(Error::invalid_config(format!(
            "invalid collection {name:?}; use up to {MAX_NAME_BYTES} letters, digits, hyphens and underscores"
        )));
    }
    Ok(name.to_owned())
}

fn check_login(url: &StoreUrl) -> Result<()> {
    // Other mechanisms can have a user without a password.
    if url.value("authMechanism").is_none() {
        url.login()?;
    }
    // The driver's own message would quote the property, which may be a secret.
    if let Some(properties) = url.value("authMechanismProperties")
        && properties.split(',').any(|property| !property.contains(':'))
    {
        return Err(Error::invalid_config("invalid authMechanismProperties; use NAME:VALUE,NAME:VALUE"));
    }
    Ok(())
}

/// The standard spelling of `key`, if it is a TLS parameter.
fn tls_key(key: &str) -> Option<&'static str> {
    let all = [OWN_KEYS, DRIVER_KEYS, IGNORED_KEYS].concat();
    let known = all.into_iter().find(|known| known.eq_ignore_ascii_case(key))?;
    let is_tls = known.starts_with("tls") || ["ssl", "ca", "certificate"].contains(&known);
    is_tls.then_some(known)
}

/// The parameter that asks for TLS inside this value. Older clients also separate parameters with `;`.
fn hidden_tls_key(value: &str) -> Option<&'static str> {
    for pair in value.split(';').skip(1) {
        let Some((key, value)) = pair.split_once('=') else { continue };
        let Some(key) = tls_key(key) else { continue };
        let disables_tls = ["tls", "ssl"].contains(&key) && value.eq_ignore_ascii_case("false");
        if !disables_tls {
            return Some(key);
        }
    }
    None
}

/// Refuses TLS parameters that would not reach the driver, which would then connect without them.
fn check_tls(url: &StoreUrl) -> Result<()> {
    let has_only_sockets = url.hosts().iter().all(|(host, _)| host.ends_with(".sock"));
    // `mongodb+srv` implies TLS.
    let mut is_decided = url.scheme() == "mongodb+srv" || has_only_sockets;
    let mut ignored = None;
    for (key, value) in url.parameters() {
        if let Some(hidden) = hidden_tls_key(value) {
            return Err(Error::invalid_config(format!(
                "the TLS parameter {hidden} follows a ; in {key}, and would be ignored; separate parameters with &"
            )));
        }
        match tls_key(key) {
            Some(key) if IGNORED_KEYS.contains(&key) => ignored = Some(key),
            // Each TLS parameter of the driver enables TLS, or disables it explicitly.
            Some(_) => is_decided = true,
            None => {}
        }
    }
    match ignored {
        Some(key) if !is_decided => Err(Error::invalid_config(format!("{key} requires TLS; add tls=true"))),
        _ => Ok(()),
    }
}

/// Gives the TLS files the driver's parameter names.
fn with_tls_files(url: &StoreUrl) -> Result<StoreUrl> {
    if url.value("key").is_some() && url.value("key") != url.value("certificate") {
        return Err(Error::invalid_config(
            "the MongoDB driver reads a certificate and its key from one file; join the two, and give that file as \
             certificate",
        ));
    }
    let mut translated = url.clone();
    for (own_key, driver_key) in [("ca", "tlsCAFile"), ("certificate", "tlsCertificateKeyFile")] {
        let (key, file) = match (url.value(own_key), url.value(driver_key)) {
            (None, None) => continue,
            (Some(file), None) => (own_key, file),
            (None, Some(file)) => (driver_key, file),
            (Some(_), Some(_)) => {
                return Err(Error::invalid_config(format!("{own_key} and {driver_key} mean the same; remove one")));
            }
        };
        // The driver's error would not name the setting.
        if let Err(error) = check_tls_file(file) {
            return Err(Error::invalid_config(format!(
                "cannot read the file of {key}: {error}; give a PEM file's path"
            )));
        }
        // The file is read again later, when the program may have changed its working directory.
        let absolute = path::absolute(file).unwrap_or_else(|_| file.into());
        translated = translated.with_key(driver_key, absolute.to_string_lossy());
    }
    Ok(translated)
}

/// The driver would read a file of any size. This reads nothing, because that would empty a pipe.
fn check_tls_file(file: &str) -> io::Result<()> {
    if File::open(file)?.metadata()?.len() > MAX_TLS_FILE_BYTES {
        return Err(io::Error::other(format!("it exceeds the limit of {} KiB", MAX_TLS_FILE_BYTES / 1024)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(rest: &str) -> Result<Config> {
        Config::from_url(&format!("mongodb://{rest}").parse()?)
    }

    #[test]
    fn driver_gets_no_concern_of_the_application() -> Result<()> {
        let tuning =
            "w=0&socketTimeoutMS=1&JOURNAL=false&readPreference=secondary&readPreferenceTags=dc:a&readPreferenceTags=";
        let config = parse(&format!("a,[::1]:27018/app/?replicaset=rs0&{tuning}&authMechanism=DEFAULT&durable=true"))?;
        assert_eq!(config.driver_url.reveal(), "mongodb://a,[::1]:27018/app?replicaSet=rs0");
        assert_eq!(config.namespace(), "app.leasehold");
        Ok(())
    }

    #[test]
    fn ignored_tls_parameter_is_accepted_with_tls_or_a_socket() -> Result<()> {
        for start in ["mongodb://a/b?TLS=true&", "mongodb+srv://a.b.test/b?", "mongodb://%2Frun%2Fm.sock/b?"] {
            let url = format!("{start}tlsAllowInvalidHostnames=true").parse()?;
            assert!(Config::from_url(&url).is_ok(), "{start}");
        }
        Ok(())
    }

    #[test]
    fn urls_of_the_manual_are_accepted() -> Result<()> {
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/stores/mongodb.md")).unwrap();
        let urls: Vec<_> = page.lines().filter(|line| line.starts_with("mongodb")).collect();
        assert!(!urls.is_empty(), "the page lists no URL");
        for url in urls {
            assert_eq!(Config::from_url(&url.parse()?)?.database, "DATABASE", "{url}");
        }
        Ok(())
    }

    #[test]
    fn invalid_url_gets_a_remedy_without_its_secret() {
        for (rest, remedy) in [
            ("a", "use mongodb://HOST/DATABASE?authSource=admin"),
            ("a/?authMechanismProperties=AWS_SESSION_TOKEN:s3cret", "HOST/DATABASE"),
            ("a/b.c", "letters, digits"),
            ("a/local", "name another one"),
            ("a/b?collection=system.views", "letters, digits"),
            ("a/b?colection=c", "did you mean collection?"),
            ("a/b?tls=true&TLS=false", "remove one"),
            ("a/b?w=1;tlsCertificateKeyFilePassword=s3cret", "separate parameters with &"),
            ("a/b?tls=true&appName=app;tlsCAFile=ca.pem", "separate parameters with &"),
            ("a/b?tlsAllowInvalidHostnames=true", "add tls=true"),
            ("a/b?certificate=c&key=d", "join the two"),
            ("a/b?tlsCAFile=missing.pem", "cannot read the file of tlsCAFile"),
            ("a/b?authMechanismProperties=s3cret", "NAME:VALUE"),
        ] {
            let error = parse(&format!("app:s3cret@{rest}")).unwrap_err().to_string();
            assert!(error.contains(remedy) && !error.contains("s3cret"), "{error}");
        }
    }
}
