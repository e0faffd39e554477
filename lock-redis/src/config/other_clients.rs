//! Rewrites the URLs of other Redis clients into this store's own form.

use std::time::Duration;

use lock_core::kit::{
    Meaning::Custom, Meaning::Ignored, Meaning::Refused, Meaning::Same, ParameterTable, TIMEOUT_RANGE,
};
use lock_core::{Error, Result, StoreUrl, StoreUrlExt as _};

/// How a parameter's value is translated.
#[derive(Clone, Copy)]
enum Rule {
    /// An alias of this boolean parameter.
    Flag(&'static str),
    /// The opposite of `verify_certificate`.
    Insecure,
    /// A level of verification, such as `none` or `required`.
    Verification,
    /// This timeout. A bare number counts in the unit, and is ignored if clients disagree about the unit.
    Timeout(&'static str, Option<Duration>),
}

use Rule::{Flag, Insecure, Timeout, Verification};

use super::topology::{asks_for_tls, suggested_url};

const SECONDS: Option<Duration> = Some(Duration::from_secs(1));
const MILLIS: Option<Duration> = Some(Duration::from_millis(1));

/// The parameters of redis-py, ioredis, go-redis, Lettuce, Predis and the `redis` crate.
const PARAMETERS: ParameterTable<Rule> = ParameterTable(&[
    (Same("database"), "db"),
    (Same("user"), "username"),
    (Same("password"), "pass"),
    (Same("ca"), "ssl_ca_certs cacert"),
    (Same("certificate"), "ssl_certfile"),
    (Same("key"), "ssl_keyfile"),
    (Same("service"), "sentinelMasterId master_name"),
    (Same("sentinel_user"), "sentinelUsername sentinel_username"),
    (Same("sentinel_password"), "sentinelPassword"),
    (Custom(Flag("tls")), "ssl"),
    (Custom(Flag("verify_hostname")), "ssl_check_hostname"),
    (Custom(Insecure), "skip_verify insecure"),
    (Custom(Verification), "ssl_cert_reqs verifyPeer"),
    (Custom(Timeout("connect_timeout", SECONDS)), "socket_connect_timeout dial_timeout"),
    (Custom(Timeout("connect_timeout", MILLIS)), "connectTimeout"),
    (Custom(Timeout("response_timeout", SECONDS)), "socket_timeout read_timeout read_write_timeout"),
    (Custom(Timeout("response_timeout", MILLIS)), "commandTimeout socketTimeout"),
    (Custom(Timeout("response_timeout", None)), "timeout"),
    (
        Ignored,
        "protocol family name client_name clientName connectionName lib_name lib_version libraryName libraryVersion \
         encoding encoding_errors decode_responses health_check_interval socket_keepalive socket_read_size keepAlive \
         noDelay tcp_nodelay write_timeout retry_on_timeout retry_on_error max_retries min_retry_backoff \
         max_retry_backoff max_redirects maxRetriesPerRequest max_connections pool_size pool_fifo pool_timeout \
         min_idle_conns max_idle_conns max_active_conns conn_max_idle_time conn_max_lifetime idle_timeout \
         max_conn_age idle_check_frequency read_only route_by_latency route_randomly lazyConnect enableReadyCheck \
         enableOfflineQueue enableAutoPipelining persistent",
    ),
    (Refused("use prefix, which replaces the default lock:"), "keyPrefix"),
    (
        Refused("list the hosts with commas in a redis-cluster:// or redis-sentinel:// URL, with tls=true for TLS"),
        "addr",
    ),
    (Refused("remove it, and decrypt the key with `openssl pkey -in FILE -out plain.key`"), "ssl_password"),
    (Refused("put the CA certificates in one file, and name it with ca"), "ssl_ca_path ssl_ca_data"),
    (Refused("remove it to use TLS 1.2 or 1.3 with the default ciphers"), "ssl_ciphers ssl_min_version"),
    (Refused("remove it to connect without a revocation check"), "ssl_validate_ocsp ssl_validate_ocsp_stapled"),
    (Refused("use rediss:// with the server's TLS port"), "startTls"),
]);

/// Checks that a translated URL has only the `own` parameters.
pub(crate) fn only_keys(url: &StoreUrl, own: &[&str]) -> Result<()> {
    let Some((unknown, _)) = url.parameters().find(|(key, _)| !own.contains(key)) else { return Ok(()) };
    // The whole table would bury the message, so only likely corrections are offered.
    let start: String = unknown.to_lowercase().chars().take(3).collect();
    let others = PARAMETERS.entries().filter(|(_, meaning)| !matches!(meaning, Refused(_))).map(|(key, _)| key);
    let related = others.chain(["user", "password"]).filter(|key| key.starts_with(&start));
    url.only_keys(&own.iter().copied().chain(related).collect::<Vec<_>>())
}

/// Returns the URL with this store's scheme and parameters, and with the whole login before the hosts.
pub(crate) fn translate(given: &StoreUrl) -> Result<StoreUrl> {
    let given = &given.clone().with_standard_scheme();
    let mut url = given.clone();
    for (key, value) in given.parameters() {
        let Some(meaning) = PARAMETERS.find(key, value) else { continue };
        url = url.without_key(key);
        url = match meaning {
            Same(own) => set(url, key, own, value)?,
            Custom(Flag(own)) => set(url, key, own, &flag(key, value)?.to_string())?,
            Custom(Insecure) => set(url, key, "verify_certificate", &(!flag(key, value)?).to_string())?,
            Custom(Verification) => {
                match value.to_ascii_lowercase().trim_start_matches("ssl.").trim_start_matches("cert_") {
                    "none" | "0" => set(url, key, "verify_certificate", "false")?,
                    "ca" => set(url, key, "verify_hostname", "false")?,
                    "required" | "optional" | "full" | "1" | "2" => set(url, key, "verify_certificate", "true")?,
                    _ => return Err(invalid(key, value, "required or none")),
                }
            }
            Custom(Timeout(own, unit)) => match timeout(given, key, unit)? {
                Some(time) if url.value(own).is_none() => url.with_key(own, format!("{}ms", time.as_millis())),
                _ => url,
            },
            Ignored => url,
            Refused(remedy) => return Err(Error::invalid_config(format!("{key} is not supported; {remedy}"))),
        };
    }
    // In redis-py, the key is in the certificate's file by default.
    if let (Some(file), None) = (given.value("ssl_certfile"), url.value("key")) {
        url = url.with_key("key", file);
    }
    with_service(with_login(url)?)
}

/// Sets a parameter for which `key` is another name. The values may be secrets.
fn set(url: StoreUrl, key: &str, own: &str, value: &str) -> Result<StoreUrl> {
    match url.value(own) {
        Some(other) if other != value => {
            Err(Error::invalid_config(format!("{key} contradicts another setting of {own}; remove one of them")))
        }
        _ => Ok(url.with_key(own, value)),
    }
}

fn invalid(key: &str, value: &str, expected: &str) -> Error {
    Error::invalid_config(format!("{key}={value} is invalid: expected {expected}"))
}

fn flag(key: &str, value: &str) -> Result<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "yes" | "1" => Ok(true),
        "false" | "no" | "0" => Ok(false),
        _ => Err(invalid(key, value, "true or false")),
    }
}

/// Another client's timeout, limited to what this store accepts. `None` if it is disabled.
fn timeout(url: &StoreUrl, key: &str, unit: Option<Duration>) -> Result<Option<Duration>> {
    let time = match url.value(key).and_then(|value| value.parse::<f64>().ok()) {
        Some(number) => unit.and_then(|unit| Duration::try_from_secs_f64(number * unit.as_secs_f64()).ok()),
        None => url.duration(key)?,
    };
    Ok(time.filter(|time| !time.is_zero()).map(|time| time.clamp(*TIMEOUT_RANGE.start(), *TIMEOUT_RANGE.end())))
}

/// Moves the parameters `user` and `password` before the hosts. As in `redis-cli`, a single word there is a
/// password, unless the password comes from elsewhere.
fn with_login(url: StoreUrl) -> Result<StoreUrl> {
    let has_other_password = url.value("password").is_some() || url.credentials().is_some();
    let (user, password) = match (url.user().filter(|user| !user.is_empty()), url.password()) {
        (Some(word), None) if !has_other_password && url.value("user") != Some(word) => (None, Some(word)),
        login => login,
    };
    let merge = |key: &str, before_hosts: Option<&str>| match (before_hosts, url.value(key).filter(|of| !of.is_empty()))
    {
        (Some(one), Some(other)) if one != other => Err(Error::invalid_config(format!(
            "the URL has one {key} before the host and another in a parameter; remove one of them"
        ))),
        (one, other) => Ok(one.or(other).map(str::to_owned)),
    };
    let user = merge("user", user)?;
    let password = merge("password", password)?;
    if password.is_some() && url.password().is_none() && url.credentials().is_some() {
        return Err(Error::invalid_config("the URL has a password beside a credentials provider; remove one of them"));
    }
    let url = url.without_key("user").without_key("password");
    Ok(if user.is_some() || password.is_some() { url.with_user(user.unwrap_or_default(), password) } else { url })
}

/// Lettuce and go-redis name the sentinels' service in a parameter, and the database in the path.
fn with_service(url: StoreUrl) -> Result<StoreUrl> {
    let Some(service) = url.value("service").map(|service| format!("/{service}")) else { return Ok(url) };
    if url.scheme() != "redis-sentinel" {
        let suggested = suggested_url("redis-sentinel", &format!("HOST,HOST{service}"), asks_for_tls(&url));
        let text = format!("a {}: URL has no sentinels; use {suggested}", url.scheme());
        return Err(Error::invalid_config(text));
    }
    let database = url.path().trim_matches('/').to_owned();
    let url = url.without_key("service").with_path(service);
    if database.is_empty() { Ok(url) } else { set(url, "the path", "database", &database) }
}
