//! [`resolve`]: completes a configuration from the service file, the environment and libpq's defaults.

use std::env;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use lock_core::{Error, Result, StoreUrl, Tls, TlsExt as _};
use lock_sql::TlsMode;

use super::files::{self, SOCKET_DIRECTORIES, Service, user_file};
use super::parameters::{PARAMETERS, Parameters, for_each_host, host_names, parse_ports, seconds};
use crate::config::{DEFAULT_PORT, PostgresConfig};

/// Security parameters that sqlx cannot fully enforce: the values that are accepted, and the remedy for others.
const RESTRICTED: [(&str, &[&str], &str); 9] = [
    ("channel_binding", &["disable", "prefer", "require"], "use disable, prefer or require"),
    ("gssencmode", &["disable", "prefer"], "GSSAPI is not available, so remove it and use sslmode=verify-full"),
    ("require_auth", &[], "the login method cannot be restricted, so remove it and use sslmode=verify-full"),
    ("requirepeer", &[], "the socket's owner is not checked, so remove it and protect the socket's directory"),
    ("sslcertmode", &["allow", "disable"], "use allow or disable"),
    ("sslcrl", &[], "revocation lists are not checked, so remove it to connect without them"),
    ("sslcrldir", &[], "revocation lists are not checked, so remove it to connect without them"),
    ("ssl_min_protocol_version", &["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"], "use TLSv1.2 or TLSv1.3"),
    ("sslnegotiation", &["postgres", "direct"], "use postgres or direct"),
];

/// Returns `config` with its hosts, ports, user, database and TLS settings filled in.
///
/// # Errors
///
/// Invalid configuration for an invalid value or file, or a security parameter that cannot be enforced.
pub(crate) fn resolve(config: &PostgresConfig) -> Result<PostgresConfig> {
    let mut config = config.clone();
    let has_timeout = config.libpq.get("connect_timeout").is_some()
        || config.connect_timeout != PostgresConfig::DEFAULT_CONNECT_TIMEOUT;
    let (given, service) = with_defaults(&config.libpq)?;
    for (key, accepted, remedy) in RESTRICTED {
        if given.get(key).is_some_and(|value| !accepted.iter().any(|known| known.eq_ignore_ascii_case(value))) {
            return Err(refuse(&given, key, &format!("is not supported; {remedy}")));
        }
    }
    if !has_timeout && let Some(text) = given.get("connect_timeout") {
        let invalid = || refuse(&given, "connect_timeout", "is invalid: expected a number of seconds");
        config.connect_timeout = Duration::from_secs(seconds(text).ok_or_else(invalid)?);
    }
    let text = |key| given.get(key).map(str::to_owned);
    config.hosts = hosts(config.hosts, &given)?;
    config.user = config.user.or_else(|| text("user")).or_else(|| whoami::username().ok());
    if config.user.is_none() && config.credentials.is_none() {
        return Err(Error::invalid_config("the system user has no name; add a user to the URL, or set PGUSER"));
    }
    config.password = config.password.filter(|password| !password.is_empty());
    if config.password.is_none() && config.credentials.is_none() {
        config.credentials = service.and_then(Service::follow_password);
    }
    config.password = config.password.or_else(|| text("password"));
    config.database = config.database.or_else(|| text("dbname"));
    config.application_name = config.application_name.or_else(|| text("application_name"));
    resolve_tls(&mut config, &given)?;
    config.libpq = given;
    Ok(config)
}

/// Returns all parameters, and the service that supplied some of them.
fn with_defaults(explicit: &Parameters) -> Result<(Parameters, Option<Service>)> {
    let from_environment = |mut parameters: Parameters| {
        parameters.fill(|_, variable| env::var(variable).ok());
        parameters
    };
    let mut parameters = explicit.clone();
    let first = from_environment(explicit.clone());
    let service = first.get("service").map(|name| files::service(name, first.get("servicefile"))).transpose()?;
    if let Some(service) = &service {
        parameters.fill(|key, _| service.parameters.get(key).cloned());
    }
    Ok((from_environment(parameters), service))
}

/// The refusal of a value, under the name of its variable if that is where it came from.
fn refuse(given: &Parameters, key: &str, why: &str) -> Error {
    let value = given.get(key).unwrap_or_default();
    let is_source = |(name, variable): &(&str, &str)| *name == key && env::var(variable).is_ok_and(|set| set == value);
    let name = PARAMETERS.into_iter().find(is_source).map_or(key, |(_, variable)| variable);
    Error::invalid_config(format!("{name}={value} {why}"))
}

fn hosts(mut hosts: Vec<(String, Option<u16>)>, given: &Parameters) -> Result<Vec<(String, Option<u16>)>> {
    let addresses = given.get("hostaddr").map(host_names).unwrap_or_default();
    if hosts.is_empty() {
        let names = given.get("host").map_or_else(|| vec![String::new(); addresses.len().max(1)], host_names);
        hosts = names.into_iter().map(|name| (name, None)).collect();
    }
    let is_invalid = |address: &String| !address.is_empty() && address.parse::<IpAddr>().is_err();
    if addresses.iter().any(is_invalid) || ![0, hosts.len()].contains(&addresses.len()) {
        return Err(refuse(given, "hostaddr", "is invalid: expected one IP address for each host"));
    }
    let default_ports = default_ports(&hosts, given)?;
    for (position, (name, port)) in hosts.iter_mut().enumerate() {
        let default_port = default_ports[position].unwrap_or(DEFAULT_PORT);
        let port = *port.get_or_insert(default_port);
        if name.is_empty() {
            default_host(given, position, port).clone_into(name);
        }
    }
    Ok(hosts)
}

/// The entry of the `port` parameter for each host.
fn default_ports(hosts: &[(String, Option<u16>)], given: &Parameters) -> Result<Vec<Option<u16>>> {
    // An invalid `PGPORT` must not break a URL that names all its ports.
    let lacks_port = hosts.iter().any(|(_, port)| port.is_none());
    let ports = match given.get("port") {
        Some(list) if lacks_port => parse_ports(list)?,
        _ => Vec::new(),
    };
    for_each_host(ports, hosts.len())
}

/// Where a host without a name is: at its `hostaddr`, at a local socket for its port, or else at `localhost`.
fn default_host(given: &Parameters, position: usize, port: u16) -> &str {
    if let Some(address) = given.of_host("hostaddr", position) {
        return address;
    }
    for directory in SOCKET_DIRECTORIES {
        let socket = Path::new(directory).join(format!(".s.PGSQL.{port}"));
        if socket.exists() {
            return directory;
        }
    }
    "localhost"
}

/// The mode that the URL's other TLS parameters imply. Variables and default files that name certificates imply none,
/// because they apply to every server.
fn implied_mode(config: &PostgresConfig) -> Option<TlsMode> {
    let has = |key| config.libpq.get(key).is_some();
    if config.tls != Tls::default() || has("sslcert") || has("sslkey") {
        return Some(TlsMode::VerifyCa);
    }
    if requires_tls(&config.libpq) || has("ssl_min_protocol_version") {
        return Some(TlsMode::Require);
    }
    None
}

fn requires_tls(parameters: &Parameters) -> bool {
    let is = |key, value: &str| parameters.get(key).is_some_and(|given| given.eq_ignore_ascii_case(value));
    is("requiressl", "1") || is("sslnegotiation", "direct")
}

/// The CA file of the environment, the service file or `~/.postgresql`.
fn inherited_ca(given: &Parameters) -> Option<PathBuf> {
    match given.get("sslrootcert") {
        Some("system") => None,
        Some(path) => Some(path.into()),
        None => default_file("root.crt"),
    }
}

fn default_file(name: &str) -> Option<PathBuf> {
    user_file(&format!(".postgresql/{name}"), name)
}

fn resolve_tls(config: &mut PostgresConfig, given: &Parameters) -> Result<()> {
    let mode = tls_mode(config, given)?;
    config.tls_mode = Some(mode);
    if mode == TlsMode::Disable {
        config.tls = Tls::default();
        return Ok(());
    }
    // A build without TLS refuses a CA, which must not happen because of a file that is meant for any server.
    let has_tls = Tls::provider().is_ok() || sqlx_core::net::tls::available();
    // Where TLS is optional, an impostor could simply offer none, so `root.crt` would only refuse the honest servers of
    // other clusters. A CA that the user has named is enforced all the same.
    let is_tls_optional = matches!(mode, TlsMode::Allow | TlsMode::Prefer);
    let is_ca_named = given.get("sslrootcert").is_some();
    if config.tls.ca.is_none() && has_tls && (is_ca_named || !is_tls_optional) {
        config.tls.ca = inherited_ca(given);
    }
    if given.get("sslcertmode").is_some_and(|mode| mode.eq_ignore_ascii_case("disable")) {
        config.tls.certificate = None;
        config.tls.key = None;
    } else if config.tls.certificate.is_none() {
        inherit_identity(config, given)?;
    }
    config.tls.load_files().map(drop)
}

/// Takes the client certificate from libpq's parameters, or else from `~/.postgresql`.
fn inherit_identity(config: &mut PostgresConfig, given: &Parameters) -> Result<()> {
    let key = given.get("sslkey").map(PathBuf::from).or_else(|| default_file("postgresql.key"));
    if let Some(certificate) = given.get("sslcert") {
        if key.is_none() {
            // In Prisma's URLs, `sslcert` is the CA.
            let text = "sslcert or PGSSLCERT names a client certificate, which requires sslkey; for a CA, write ca=";
            return Err(Error::invalid_config(text));
        }
        config.tls.certificate = Some(certificate.into());
        config.tls.key = key;
    } else if let Some((certificate, key)) = default_file("postgresql.crt").zip(key) {
        match Tls::default().identity(&certificate, &key).load_files() {
            Ok(_) => {
                config.tls.certificate = Some(certificate);
                config.tls.key = Some(key);
            }
            // This certificate is only a default, and the server may need none.
            Err(error) => config.default_certificate_error = Some(error.to_string()),
        }
    }
    Ok(())
}

/// The mode of a URL without `sslmode`.
fn default_mode(config: &PostgresConfig, given: &Parameters) -> Result<TlsMode> {
    let invalid =
        |_| refuse(given, "sslmode", "is invalid: expected disable, allow, prefer, require, verify-ca or verify-full");
    let inherited = match given.get("sslmode") {
        Some(text) => TlsMode::from_url(&StoreUrl::new("postgres").with_key("sslmode", text)).map_err(invalid)?,
        None => None,
    };
    let has_ca = config.tls.ca.is_some() || inherited_ca(given).is_some();
    Ok(match (inherited, implied_mode(config)) {
        (Some(mode @ (TlsMode::Require | TlsMode::VerifyCa | TlsMode::VerifyFull)), _) => mode,
        // Anyone can get a certificate from the system's CAs, so only its name identifies the server.
        (_, Some(TlsMode::VerifyCa)) if !has_ca => TlsMode::VerifyFull,
        // A variable cannot turn off the TLS that the URL asks for.
        (_, Some(mode)) | (Some(mode), None) => mode,
        (None, None) if requires_tls(given) => TlsMode::Require,
        (None, None) => TlsMode::Prefer,
    })
}

fn tls_mode(config: &PostgresConfig, given: &Parameters) -> Result<TlsMode> {
    let is = |key, value: &str| given.get(key).is_some_and(|given| given.eq_ignore_ascii_case(value));
    let mode = match config.tls_mode {
        Some(explicit) => explicit,
        None => default_mode(config, given)?,
    };
    let trusts_system = config.tls.ca.is_none() && is("sslrootcert", "system");
    if !is("channel_binding", "require") && !trusts_system {
        return Ok(mode);
    }
    if mode == TlsMode::Disable {
        let text = "channel_binding=require and sslrootcert=system need TLS; remove sslmode=disable";
        return Err(Error::invalid_config(text));
    }
    if is("channel_binding", "require") && mode != TlsMode::VerifyFull {
        let text = "channel_binding=require is not supported, so the server's certificate and name are verified \
                    instead; set sslmode=verify-full to confirm this, and ca= for a private CA";
        tracing::warn!(target: lock_core::kit::MISTAKE_TARGET, store = "postgres", "{text}");
    }
    Ok(TlsMode::VerifyFull)
}
