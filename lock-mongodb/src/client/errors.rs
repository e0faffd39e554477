//! Classifies the errors of the driver and the server.

use std::fmt;

use lock_core::kit::{example_url, redact, with_unknown_effect};
use lock_core::{Effect, Error, ErrorKind, Result};
use mongodb::bson::{Bson, Document};
use mongodb::error::{Error as DriverError, ErrorKind as DriverErrorKind};

use crate::config::Config;

const UNAUTHORIZED: i32 = 13;
const AUTHENTICATION_FAILED: i32 = 18;
const NAMESPACE_EXISTS: i32 = 48;
/// Atlas reports missing privileges and exceeded quotas with this code.
const ATLAS_ERROR: i32 = 8000;
/// The server or the collection cannot run the store's commands, so a retry does not help.
const UNSUPPORTED: &[i32] = &[
    2,     // BadValue, as for `j` without a journal
    9,     // FailedToParse
    20,    // IllegalOperation
    59,    // CommandNotFound
    61,    // ShardKeyNotFound
    73,    // InvalidNamespace
    115,   // CommandNotSupported
    121,   // DocumentValidationFailure
    148,   // ReadConcernMajorityNotEnabled
    166,   // CommandNotSupportedOnView
    168,   // InvalidPipelineOperator
    238,   // NotImplemented
    13297, // DatabaseDifferCase
    40324, // An unknown pipeline stage
];

/// The source of the error for creating a collection that exists.
#[derive(Debug)]
struct ExistingCollection;

impl fmt::Display for ExistingCollection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the collection exists")
    }
}

impl std::error::Error for ExistingCollection {}

pub(crate) fn is_existing_collection(error: &Error) -> bool {
    std::error::Error::source(error).is_some_and(|source| source.is::<ExistingCollection>())
}

/// `effect` is that of a command that may have reached the server.
pub(super) fn classify(config: &Config, error: &DriverError, effect: Effect) -> Error {
    let hosts = &config.hosts;
    let reason = one_line(&error.kind.to_string());
    match &*error.kind {
        DriverErrorKind::Command(failure) => of_server(config, failure.code, &failure.message, effect),
        DriverErrorKind::Authentication { .. } => login_failure(config, &reason),
        DriverErrorKind::InvalidArgument { message, .. } | DriverErrorKind::InvalidTlsConfig { message, .. } => {
            Error::invalid_config(format!("invalid MongoDB URL: {}", one_line(message)))
        }
        DriverErrorKind::IncompatibleServer { .. } => {
            Error::invalid_config(format!("cannot use MongoDB at {hosts}: {reason}"))
        }
        DriverErrorKind::DnsResolve { message, .. } => dns_failure(config, &one_line(message)),
        _ => Error::new(ErrorKind::Unavailable, effect, format!("a call to MongoDB at {hosts} failed: {reason}")),
    }
}

/// The server reports a missed write concern beside `ok: 1`, and the driver does not look for it.
pub(super) fn check_write_concern(config: &Config, reply: &Document) -> Result<()> {
    // The write may survive or be rolled back. So may the write with which this one conflicted.
    if let Ok(failure) = reply.get_document("writeConcernError") {
        let hosts = &config.hosts;
        let reason = one_line(failure.get_str("errmsg").unwrap_or_default());
        let text = format!("MongoDB at {hosts} did not confirm a write: {reason}; check the replica set's members");
        return Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text));
    }
    Ok(())
}

/// The server reports a failed statement of an `update` beside `ok: 1`. Its counts are then unreliable, so the error
/// applies to all statements.
pub(super) fn check_statements(config: &Config, reply: &Document) -> Result<()> {
    let Ok(failures) = reply.get_array("writeErrors") else { return Ok(()) };
    let Some(failure) = failures.iter().find_map(Bson::as_document) else { return Ok(()) };
    let code = failure.get_i32("code").unwrap_or_default();
    let error = of_server(config, code, failure.get_str("errmsg").unwrap_or_default(), Effect::Unknown);
    Err(with_unknown_effect(error))
}

pub(super) fn dns_failure(config: &Config, reason: &str) -> Error {
    let text = format!("cannot look up MongoDB at {}: {reason}; check the name and the DNS server", config.hosts);
    Error::refused(ErrorKind::Unavailable, text)
}

fn of_server(config: &Config, code: i32, message: &str, effect: Effect) -> Error {
    let hosts = &config.hosts;
    let reason = one_line(message);
    match code {
        NAMESPACE_EXISTS => Error::new(ErrorKind::Unavailable, effect, reason).with_source(ExistingCollection),
        UNAUTHORIZED => missing_privilege(config, effect),
        AUTHENTICATION_FAILED => login_failure(config, &reason),
        ATLAS_ERROR => Error::new(ErrorKind::Denied, effect, format!("MongoDB at {hosts} refused a call: {reason}")),
        _ if UNSUPPORTED.contains(&code) => {
            let namespace = config.namespace();
            let text = format!("MongoDB at {hosts} cannot keep locks in {namespace}: {reason}");
            Error::new(ErrorKind::InvalidConfig, effect, text)
        }
        _ => Error::new(ErrorKind::Unavailable, effect, format!("a call to MongoDB at {hosts} failed: {reason}")),
    }
}

/// The server's own message is not shown, because it quotes the whole command.
fn missing_privilege(config: &Config, effect: Effect) -> Error {
    let Config { hosts, database, driver_url, .. } = config;
    let has_login = driver_url.user().is_some()
        || driver_url.credentials().is_some()
        || driver_url.value("authMechanism").is_some();
    if !has_login {
        let example = example_url(driver_url, "USER:PASSWORD@HOST/DATABASE");
        let text = format!("MongoDB at {hosts} requires a login; use {example}");
        return Error::refused(ErrorKind::Denied, text);
    }
    let action = if effect == Effect::None { "read or inspect" } else { "write" };
    let namespace = config.namespace();
    // A URL often ends in `/admin` only for the login, and an application should not write to the server's databases.
    let remedy = match database.as_str() {
        "admin" => "name another database in the URL's path, with authSource=admin for the login".to_owned(),
        "config" => "name another database in the URL's path".to_owned(),
        _ => format!("grant it the role readWrite on {database}, or on a separate database for the locks"),
    };
    Error::refused(ErrorKind::Denied, format!("this MongoDB user may not {action} {namespace}; {remedy}"))
}

fn login_failure(config: &Config, reason: &str) -> Error {
    let text = format!(
        "cannot log in to MongoDB at {}: {reason}; check the user and the password, and that authSource names the \
         user's database, often admin",
        config.hosts
    );
    Error::refused(ErrorKind::Denied, text)
}

/// Makes the driver's or the server's text fit into a message.
pub(super) fn one_line(text: &str) -> String {
    redact(text).replace(char::is_control, " ").trim_end_matches(['.', ' ']).to_owned()
}
