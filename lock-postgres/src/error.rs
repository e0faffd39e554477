//! Classification of sqlx errors.

use lock_core::kit::{Cause, SERVER_FULL, UNKNOWN_ANSWER};
use lock_core::{Effect, Error, ErrorKind};
use lock_sql::{
    connect_error, connecting_failed, connection_broke, connection_closed, is_tls_error, message, rejected,
    unlisted_kind,
};
use sqlx::error::DatabaseError;
use sqlx::postgres::PgDatabaseError;

pub(crate) use lock_sql::unexpected_reply;

/// The SQLSTATE of an error that the server reported.
pub(crate) fn sqlstate(error: &sqlx::Error) -> Option<String> {
    error.as_database_error().and_then(DatabaseError::code).map(|sqlstate| sqlstate.into_owned())
}

/// Returns true if the connection is unusable: it is broken, the server is shutting down or read-only, or a prepared
/// statement no longer exists on the server.
pub(crate) fn ends_connection(error: &sqlx::Error) -> bool {
    match sqlstate(error) {
        None => true,
        Some(sqlstate) => {
            ["57P", "08", "XX", "58", "25"].iter().any(|class| sqlstate.starts_with(class))
                || ["26000", "0A000", "42P05"].contains(&sqlstate.as_str())
        }
    }
}

/// Returns true if the peer rejected a startup setting, as a pooler does for those that it does not forward.
/// PgBouncer calls that a protocol violation, and RDS Proxy an unsupported feature.
pub(crate) fn is_unknown_setting(error: &sqlx::Error) -> bool {
    matches!(sqlstate(error).as_deref(), Some("08P01" | "0A000"))
}

/// Returns true if the server announced that it is closing the connection. No statement continues after that.
pub(crate) fn is_termination_notice(error: &sqlx::Error) -> bool {
    matches!(sqlstate(error).as_deref(), Some("57P01" | "57P02" | "57P05"))
}

/// True if the server refused to write.
pub(crate) fn is_read_only(error: &sqlx::Error) -> bool {
    sqlstate(error).as_deref() == Some("25006")
}

const READ_ONLY_SERVER: &str = "the server is a read-only standby, or default_transaction_read_only is on";

/// The refusal of a server that is not the primary.
pub(crate) fn read_only_server(server: &str) -> Error {
    Error::refused(ErrorKind::Unavailable, format!("{server}: {READ_ONLY_SERVER}")).with_cause(Cause::ReadOnlyServer)
}

/// Returns true for the error of [`read_only_server`].
pub(crate) fn is_read_only_server(error: &Error) -> bool {
    error.has_cause(Cause::ReadOnlyServer)
}

/// Returns true if a prepared statement is missing, exists twice, or no longer fits its tables.
fn is_stale_statement(error: &sqlx::Error) -> bool {
    match sqlstate(error).as_deref() {
        Some("26000" | "42P05") => true,
        // Every unsupported feature has this code too. A server may translate the message, and a proxy may omit the
        // routine, so either counts.
        Some("0A000") => {
            let reported = error.as_database_error().and_then(|error| error.try_downcast_ref::<PgDatabaseError>());
            let routine = reported.and_then(PgDatabaseError::routine);
            routine == Some("RevalidateCachedQuery") || message(error).starts_with("cached plan")
        }
        _ => false,
    }
}

/// Returns true if the server lacks the syntax, an object or a feature that the statement uses.
fn is_unsupported(error: &sqlx::Error) -> bool {
    let Some(sqlstate) = sqlstate(error) else { return false };
    if sqlstate == "42501" || is_stale_statement(error) {
        return false;
    }
    sqlstate.starts_with("42") || sqlstate.starts_with("0A")
}

/// The error of a step.
#[derive(Clone)]
pub(crate) struct StepError {
    pub(crate) error: Error,
    /// A batch may have failed because of one of its entries, and was rolled back.
    pub(crate) may_concern_one_entry: bool,
    /// The server will not run this statement, as opposed to having been interrupted.
    pub(crate) is_refusal: bool,
}

impl StepError {
    /// If one entry may have caused the error, adds both halves of `batch` to `parts` for another attempt. Otherwise
    /// returns the entries, which have failed.
    pub(crate) fn bisect<T>(&self, mut batch: Vec<T>, parts: &mut Vec<Vec<T>>) -> Vec<T> {
        if !self.may_concern_one_entry || batch.len() < 2 {
            return batch;
        }
        let second = batch.split_off(batch.len() / 2);
        parts.extend([second, batch]);
        Vec::new()
    }

    pub(crate) fn classify(server: &str, action: &str, error: &sqlx::Error) -> StepError {
        // A lock timeout, a statement timeout, an invalid value, or a violated constraint.
        let of_one =
            |sqlstate: String| ["55P03", "57014"].contains(&&*sqlstate) || ["22", "23", "P0"].contains(&&sqlstate[..2]);
        let may_concern_one_entry =
            sqlstate(error).filter(|sqlstate| sqlstate.is_ascii() && sqlstate.len() == 5).is_some_and(of_one);
        // A broken connection, a conflict, a lack of resources, a lock timeout, or a cancellation or shutdown.
        let is_passing =
            |sqlstate: &str| ["08", "40", "53", "55P03", "57"].iter().any(|start| sqlstate.starts_with(start));
        let is_refusal = sqlstate(error).is_some_and(|sqlstate| !is_passing(&sqlstate));
        StepError { error: classify(server, action, error), may_concern_one_entry, is_refusal }
    }
}

impl From<Error> for StepError {
    fn from(error: Error) -> StepError {
        StepError { error, may_concern_one_entry: false, is_refusal: false }
    }
}

impl From<StepError> for Error {
    fn from(error: StepError) -> Error {
        error.error
    }
}

/// True if the statement conflicted with another transaction and was rolled back: an immediate
/// retry may succeed.
pub(crate) fn is_serialization_conflict(error: &sqlx::Error) -> bool {
    matches!(sqlstate(error).as_deref(), Some("40001" | "40P01"))
}

/// Classifies a statement's error. An error from the server means that nothing was changed, unless the server was
/// shutting down.
pub(crate) fn classify(server: &str, action: &str, error: &sqlx::Error) -> Error {
    let Some(sqlstate) = sqlstate(error) else { return connection_broke(server, action, error) };
    let refuse = |kind, what: &str| {
        Error::refused(kind, format!("{server}: {action}: {what} ({sqlstate})")).with_source(message(error))
    };
    match sqlstate.as_str() {
        "42501" => {
            refuse(ErrorKind::Denied, "permission denied; grant select, insert, update and delete on the lock tables")
        }
        "42P01" | "3F000" | "42703" => refuse(
            ErrorKind::InvalidConfig,
            "the lock tables are missing or have a different schema; run `leasehold init URL`",
        )
        .with_cause(Cause::UnusedStore),
        "55P03" => refuse(ErrorKind::Unavailable, "another transaction locked the row for too long"),
        "57014" => refuse(ErrorKind::Unavailable, "the statement timed out and was rolled back"),
        "25006" => {
            refuse(ErrorKind::Unavailable, "the server or role is read-only; check default_transaction_read_only")
        }
        "40001" | "40P01" => {
            refuse(ErrorKind::Unavailable, "rolled back after repeated conflicts with other transactions")
        }
        "53100" => refuse(ErrorKind::Unavailable, "the server's disk is full"),
        "53200" => refuse(
            ErrorKind::Unavailable,
            "the server's lock table is full (see max_locks_per_transaction), or it is out of memory",
        ),
        _ if is_stale_statement(error) => refuse(ErrorKind::Unavailable, "a prepared statement is no longer valid"),
        // The cause makes it final for a store that is opening.
        _ if is_unsupported(error) => {
            rejected(unlisted_kind(error), server, action, &sqlstate, error).with_cause(Cause::UnknownAnswer)
        }
        sqlstate if ["57P", "08", "XX", "58"].iter().any(|class| sqlstate.starts_with(class)) => {
            connection_closed(server, action, sqlstate, error)
        }
        sqlstate if sqlstate.starts_with("53") => refuse(ErrorKind::Unavailable, "the server is out of resources"),
        _ => refuse(unlisted_kind(error), UNKNOWN_ANSWER).with_cause(Cause::UnknownAnswer),
    }
}

/// The error of an attempt to connect.
pub(crate) fn classify_connect(server: &str, error: &sqlx::Error) -> Error {
    known_connect_error(server, error).unwrap_or_else(|| connect_error(server, error, None))
}

/// The error of a statement that sets up or checks a new connection.
pub(crate) fn classify_check(server: &str, error: &sqlx::Error) -> Error {
    let Some(sqlstate) = sqlstate(error) else { return classify_connect(server, error) };
    if is_unsupported(error) {
        return rejected(ErrorKind::Protocol, server, "connecting", &sqlstate, error);
    }
    // A pooler connects to its server only now, so any other code may report an outage or a refused login.
    known_connect_error(server, error).unwrap_or_else(|| connecting_failed(server, &sqlstate, error))
}

fn known_connect_error(server: &str, error: &sqlx::Error) -> Option<Error> {
    let text = message(error);
    if let Some(part) = unsupported_login_part(error) {
        // sqlx's own message quotes the offending character.
        return Some(Error::invalid_config(format!(
            "{server}: the library sqlx cannot log in with this {part}, because SASLprep rejects it; choose one \
             without emoji, control characters or right-to-left letters"
        )));
    }
    let refuse = |kind, what| connect_error(server, error, Some((kind, what)));
    let known = match sqlstate(error).as_deref().map(|code| pooler_sqlstate(code, &text)) {
        Some("28000") if requires_tls(&text) => {
            refuse(ErrorKind::Denied, "the pooler accepts only TLS; set sslmode=require or stricter")
        }
        Some(sqlstate) if sqlstate.starts_with("28") => {
            refuse(ErrorKind::Denied, "the server rejected the user, password or certificate")
        }
        Some("3D000") => refuse(ErrorKind::InvalidConfig, "the database does not exist"),
        Some("42704" | "42601" | "22023") => {
            refuse(ErrorKind::InvalidConfig, "the server rejected options= or PGOPTIONS")
        }
        Some("42501") => refuse(ErrorKind::Denied, "this user may not connect to the database"),
        Some("53300") => refuse(ErrorKind::Unavailable, SERVER_FULL).with_cause(Cause::ServerFull),
        Some(sqlstate) if sqlstate.starts_with("57P") => refuse(ErrorKind::Unavailable, "the server is not ready"),
        // The user may not know of the CA file that refused the server.
        None if is_tls_error(error) && text.contains("UnknownIssuer") => refuse(
            ErrorKind::Denied,
            "the TLS handshake failed with the CA of ca=, PGSSLROOTCERT or ~/.postgresql/root.crt, or else the system's",
        ),
        None if text.contains("unsupported authentication method") => {
            refuse(ErrorKind::Denied, "the server's login method is not supported; use a password or a certificate")
        }
        _ => return None,
    };
    Some(known)
}

/// The part of the login that sqlx could not normalise for SCRAM. libpq and the server use such a password unchanged.
fn unsupported_login_part(error: &sqlx::Error) -> Option<&'static str> {
    let sqlx::Error::Configuration(cause) = error else { return None };
    let cause = cause.to_string();
    let rest = cause.strip_prefix("Failed to saslprep ")?;
    Some(if rest.starts_with("username") { "user name" } else { "password" })
}

/// Returns true if the server refused a login, or if a pooler gave one of the codes that it uses for everything.
pub(crate) fn may_refuse_login(error: &sqlx::Error) -> bool {
    let Some(code) = sqlstate(error) else { return false };
    let code = pooler_sqlstate(&code, &message(error));
    code.starts_with("28") || matches!(code, "08P01" | "XX000")
}

/// Returns true if a pooler refused a connection because it does not use TLS.
pub(crate) fn pooler_requires_tls(error: &sqlx::Error) -> bool {
    sqlstate(error).as_deref() == Some("08P01") && requires_tls(&message(error))
}

/// Returns true for PgBouncer's refusals of a connection without TLS.
fn requires_tls(message: &str) -> bool {
    ["SSL required", "TLS connection required"].contains(&message)
}

/// PgBouncer reports every error as 08P01, and Supavisor as XX000, so the message has to give the real code.
fn pooler_sqlstate<'a>(sqlstate: &'a str, message: &str) -> &'a str {
    let starts = |texts: &[&str]| texts.iter().any(|text| message.starts_with(text));
    let mentions = |text: &str| message.to_ascii_lowercase().contains(text);
    match sqlstate {
        _ if mentions("max client connections reached") || mentions("max clients reached") => "53300",
        "08P01" if starts(&["no such database"]) => "3D000",
        "08P01" if starts(&["database \""]) && message.ends_with("\" does not exist") => "3D000",
        "08P01" if starts(&["no such user", "login rejected", "password authentication failed"]) => "28000",
        "08P01" if starts(&["TLS client certificate required", "unix socket login rejected"]) => "28000",
        "08P01" if requires_tls(message) => "28000",
        "08P01" if starts(&["no more connections allowed", "client connections exceeded"]) => "53300",
        "08P01" if message.ends_with(" authentication failed") => "28000",
        other => other,
    }
}

/// The error of a statement that skipped a locked row.
pub(crate) fn row_locked(server: &str, action: &str) -> Error {
    let text = format!("{server}: {action}: another transaction has locked the row; nothing was changed");
    Error::new(ErrorKind::Unavailable, Effect::None, text)
}

/// The error of a step whose runtime has ended.
pub(crate) fn runtime_ended() -> Error {
    let text = "postgres: the calling runtime shut down; the outcome is unknown";
    Error::new(ErrorKind::Unavailable, Effect::Unknown, text)
}

/// The error of a call whose task has ended without a reply.
pub(crate) fn interrupted(effect: Effect) -> Error {
    let outcome = if effect == Effect::None { "nothing was sent" } else { "the outcome is unknown" };
    Error::new(ErrorKind::Unavailable, effect, format!("postgres: the call was interrupted; {outcome}"))
}

/// The error of a resent statement that found nothing, although its first attempt may have taken effect.
pub(crate) fn in_doubt(server: &str, action: &str) -> Error {
    let text = format!("{server}: the server closed the connection while {action}; the outcome is unknown");
    Error::new(ErrorKind::Unavailable, Effect::Unknown, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_limit_of_pgbouncer_is_a_full_server() {
        for message in [
            "no more connections allowed (max_client_conn)",
            "client connections exceeded (max_db_client_connections)",
            "client connections exceeded (max_user_client_connections)",
        ] {
            assert_eq!(pooler_sqlstate("08P01", message), "53300", "{message}");
        }
    }
}
