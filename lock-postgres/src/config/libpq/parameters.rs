//! The URL parameters of libpq and other clients.

use std::collections::BTreeMap;

use lock_core::kit::{self, Meaning::Ignored, Meaning::Same, ParameterTable, TIMEOUT_RANGE};
use lock_core::{Error, Result, StoreUrl};

/// The libpq parameters that have an effect, each with its environment variable.
pub(super) const PARAMETERS: [(&str, &str); 26] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("dbname", "PGDATABASE"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("service", "PGSERVICE"),
    ("servicefile", "PGSERVICEFILE"),
    ("options", "PGOPTIONS"),
    ("application_name", "PGAPPNAME"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("sslmode", "PGSSLMODE"),
    ("requiressl", "PGREQUIRESSL"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("sslcertmode", "PGSSLCERTMODE"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("gssencmode", "PGGSSENCMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
];

/// Parameters of libpq that change neither the server that is reached nor how it is authenticated.
pub(super) const IGNORED: &str = "client_encoding fallback_application_name keepalives keepalives_idle \
    keepalives_interval keepalives_count tcp_user_timeout sslcompression sslpassword sslsni sslkeylogfile \
    ssl_max_protocol_version min_protocol_version max_protocol_version krbsrvname gsslib gssdelegation \
    load_balance_hosts replication target_session_attrs";

/// The aliases and ignored parameters of libpq, Prisma, Supabase, JDBC, ORMs and their pools.
const OTHER_CLIENTS: ParameterTable = ParameterTable(&[
    (Same("sslmode"), "ssl-mode"),
    (Same("channel_binding"), "channelBinding"),
    (Same("gssencmode"), "gssEncMode"),
    (Same("pooler"), "pgbouncer"),
    (Same("ca"), "sslrootcert"),
    (Same("certificate"), "sslcert"),
    (Same("key"), "sslkey"),
    (Ignored, IGNORED),
    // `schema` does not move the lock tables: programs with different schemas would no longer exclude each other.
    (
        Ignored,
        "schema connection_limit pool_timeout socket_timeout statement_cache_size statement-cache-capacity supa \
         workaround uselibpqcompat currentSchema search_path ApplicationName tcpKeepAlive connectTimeout \
         socketTimeout loginTimeout prepareThreshold reWriteBatchedInserts stringtype assumeMinServerVersion \
         defaultRowFetchSize targetServerType loadBalanceHosts pool encoding charset serverVersion timezone TimeZone \
         prepared_statements pool_max_conns pool_min_conns default_query_exec_mode",
    ),
]);

/// Each alias, with our name for the parameter.
fn synonyms() -> impl Iterator<Item = (&'static str, &'static str)> {
    OTHER_CLIENTS
        .entries()
        .filter_map(|(other, meaning)| if let Same(own) = meaning { Some((other, own)) } else { None })
}

/// The values of [`PARAMETERS`]. One of them may be a password.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Parameters(BTreeMap<&'static str, String>);

impl Parameters {
    pub(crate) fn from_url(url: &StoreUrl) -> Parameters {
        let mut parameters = Parameters::default();
        parameters.fill(|key, _| url.value(key).map(str::to_owned));
        // `postgres://:5433` has a port for the default host.
        if let [(host, Some(port))] = url.hosts()
            && host.is_empty()
        {
            parameters.0.entry("port").or_insert_with(|| port.to_string());
        }
        parameters
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// One entry of a list that has an entry for each host.
    pub(crate) fn of_host(&self, key: &str, position: usize) -> Option<&str> {
        self.get(key)?.split(',').nth(position).map(str::trim).filter(|entry| !entry.is_empty())
    }

    /// Adds the missing parameters from `source`, which is called with a parameter's name and its variable.
    pub(super) fn fill(&mut self, source: impl Fn(&str, &str) -> Option<String>) {
        for (key, variable) in PARAMETERS {
            if let Some(value) = source(key, variable).filter(|value| !value.is_empty()) {
                self.0.entry(key).or_insert(value);
            }
        }
    }

    /// Returns true if one of them decides how a connection is opened.
    pub(crate) fn concerns_connections(&self) -> bool {
        self.0.keys().any(|key| !["application_name", "connect_timeout"].contains(key))
    }
}

/// The parameters to accept besides ours: libpq's, and the ignored ones that this URL has.
pub(crate) fn known_keys(url: &StoreUrl) -> impl Iterator<Item = &'static str> {
    let ignored =
        OTHER_CLIENTS.entries().filter(|(key, meaning)| matches!(meaning, Ignored) && url.value(key).is_some());
    PARAMETERS.into_iter().map(|(key, _)| key).chain(ignored.map(|(key, _)| key))
}

/// The URL with our parameters in place of those of other clients.
///
/// # Errors
///
/// Invalid configuration for a setting that is given by both of its names.
pub(crate) fn with_own_keys(url: &StoreUrl) -> Result<StoreUrl> {
    let empty = PARAMETERS.into_iter().filter(|(key, _)| url.value(key) == Some(""));
    let url = empty.fold(url.clone().with_standard_scheme(), |url, (key, _)| url.without_key(key));
    let has = |keys: [&str; 2]| keys.iter().any(|key| url.value(key).is_some());
    // Left for `resolve`: the value is not a file, or the environment has the other half of the pair.
    let is_for_later = |key: &str| match key {
        "sslrootcert" => url.value(key) == Some("system"),
        "sslcert" => !has(["sslkey", "key"]),
        "sslkey" => !has(["sslcert", "certificate"]),
        _ => false,
    };
    let renamed: Vec<_> = synonyms().filter(|(other, _)| !is_for_later(other)).collect();
    let mut own = with_ssl_mode(kit::with_own_keys(&url, &renamed)?)?;
    if let Some(seconds) = url.value("connect_timeout").and_then(seconds) {
        own = own.with_key("connect_timeout", format!("{seconds}s"));
    }
    Ok(own)
}

/// Reads libpq's `connect_timeout`. No limit, which is zero or less, becomes our longest.
pub(super) fn seconds(text: &str) -> Option<u64> {
    let seconds = text.trim().parse::<i64>().ok()?;
    let longest = TIMEOUT_RANGE.end().as_secs();
    Some(if seconds > 0 { seconds.unsigned_abs().min(longest) } else { longest })
}

/// Replaces the TLS switches of other clients with `sslmode`.
fn with_ssl_mode(mut url: StoreUrl) -> Result<StoreUrl> {
    let has_certificate = url.value("certificate").or(url.value("sslcert")).is_some();
    for key in ["sslaccept", "sslfactory", "ssl"] {
        let Some(value) = url.value(key) else { continue };
        let given = url.value("sslmode");
        let mode = match (key, value) {
            ("sslaccept", "strict") | ("sslfactory", "org.postgresql.ssl.DefaultJavaSSLFactory") => {
                given.filter(|mode| *mode == "disable").or(Some("verify-full"))
            }
            ("sslaccept", "accept_invalid_certs") if has_certificate => given.or(Some("require")),
            ("sslaccept", "accept_invalid_certs") => given,
            ("sslfactory", "org.postgresql.ssl.NonValidatingFactory") => given.or(Some("require")),
            // JDBC verifies the server's certificate and name, whereas libpq only encrypts.
            ("ssl", "true" | "1" | "require") if url.is_jdbc() => given.or(Some("verify-full")),
            // The certificate requires TLS too, and a verified server.
            ("ssl", "true" | "1" | "require") if has_certificate => given,
            ("ssl", "true" | "1" | "require") => given.or_else(|| {
                let text = "as in libpq, it encrypts without checking the server's name; set sslmode to choose";
                tracing::warn!(target: lock_core::kit::MISTAKE_TARGET, store = "postgres", "ssl={value}: {text}");
                Some("require")
            }),
            ("ssl", "false" | "0") => given.or(Some("disable")),
            _ => return Err(Error::invalid_config(format!("{key}={value} is not supported; use sslmode"))),
        };
        if let Some(mode) = mode.map(str::to_owned) {
            url = url.with_key("sslmode", mode);
        }
        url = url.without_key(key);
    }
    Ok(url)
}

/// The hosts of the URL. As in libpq, `host=` and `port=` override those before the path.
pub(crate) fn hosts(url: &StoreUrl) -> Result<Vec<(String, Option<u16>)>> {
    let (mut names, mut ports): (Vec<_>, Vec<_>) = url.hosts().iter().cloned().unzip();
    if let Some(list) = url.value("host") {
        names = host_names(list);
    }
    if let Some(list) = url.value("port") {
        ports = parse_ports(list)?;
    }
    if names.len() <= 1 && names.iter().all(String::is_empty) {
        return Ok(Vec::new());
    }
    let ports = for_each_host(ports, names.len())?;
    Ok(names.into_iter().zip(ports).collect())
}

pub(super) fn host_names(list: &str) -> Vec<String> {
    list.split(',').map(|name| name.trim().to_owned()).collect()
}

pub(super) fn parse_ports(list: &str) -> Result<Vec<Option<u16>>> {
    let invalid = |_| Error::invalid_config(format!("port={list} (or PGPORT) is invalid: expected 1 to 65535"));
    let parse = |port: &str| (!port.is_empty()).then(|| port.parse().map_err(invalid)).transpose();
    list.split(',').map(str::trim).map(parse).collect()
}

/// One port for each host. A single port applies to all.
pub(super) fn for_each_host(ports: Vec<Option<u16>>, hosts: usize) -> Result<Vec<Option<u16>>> {
    match ports.len() {
        0 | 1 => Ok(vec![ports.first().copied().flatten(); hosts]),
        count if count == hosts => Ok(ports),
        count => {
            Err(Error::invalid_config(format!("{count} ports for {hosts} hosts; give one port, or one for each host")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(text: &str) -> Result<StoreUrl> {
        with_own_keys(&text.parse().unwrap())
    }

    #[test]
    fn libpq_parameters_are_translated() {
        let url = own("postgres://h/db?sslrootcert=/ca.pem&sslcert=/c.pem&sslkey=/k.pem&sslmode=verify-full").unwrap();
        let ours = own("postgres://h/db?ca=/ca.pem&certificate=/c.pem&key=/k.pem&sslmode=verify-full").unwrap();
        assert_eq!(url, ours);
        assert_eq!(url.value("sslrootcert"), None);
    }

    #[test]
    fn ssl_switch_of_a_jdbc_url_verifies_the_server_unless_that_is_waived() {
        for (text, mode) in [
            ("jdbc:postgresql://h/db?ssl=true", "verify-full"),
            ("jdbc:postgresql://h/db?ssl=true&sslrootcert=ca.pem&sslcert=c.pem&sslkey=k.pem", "verify-full"),
            ("jdbc:postgresql://h/db?ssl=true&sslmode=require", "require"),
            ("jdbc:postgresql://h/db?ssl=true&sslfactory=org.postgresql.ssl.NonValidatingFactory", "require"),
            ("postgresql://h/db?ssl=true", "require"),
        ] {
            assert_eq!(own(text).unwrap().value("sslmode"), Some(mode), "{text}");
        }
    }

    #[test]
    fn duplicate_setting_under_a_synonym_is_refused() {
        for (libpq, key) in synonyms() {
            let pair = match key {
                "certificate" => "&key=k",
                "key" => "&certificate=c",
                _ => "",
            };
            let error = own(&format!("postgres://h/db?{key}=/a.pem&{libpq}=/a.pem{pair}")).unwrap_err().to_string();
            assert!(error.contains(&format!("{key}= and {libpq}= are the same setting")), "{error}");
        }
    }

    #[test]
    fn a_connect_timeout_without_a_unit_is_in_seconds() {
        for (text, read) in
            [("10", "10s"), ("500ms", "500ms"), ("2s", "2s"), ("0", "60s"), ("-1", "60s"), ("90", "60s")]
        {
            let url = own(&format!("postgres://h?connect_timeout={text}")).unwrap();
            assert_eq!(url.value("connect_timeout"), Some(read));
        }
    }
}
