//! Classification of sqlx errors.
//!
//! Errors 1213, 1020, 3101 and 1205 mean that nothing happened; the first three are retried.

use lock_core::kit::{Cause, SERVER_FULL, UNKNOWN_ANSWER, is_interruption};
use lock_core::{Effect, Error, ErrorKind};
use lock_sql::{
    connect_error, connecting_failed, connection_broke, connection_closed, message, rejected, unlisted_kind,
};
use sqlx::mysql::MySqlDatabaseError;

use crate::config::table::Table;

pub(crate) use lock_sql::unexpected_reply;

/// The number of an error that the server reported.
pub(crate) fn number(error: &sqlx::Error) -> Option<u16> {
    Some(error.as_database_error()?.try_downcast_ref::<MySqlDatabaseError>()?.number())
}

/// Returns true if the connection is unusable: it is broken, the server is closing it, or the server is no longer the
/// primary.
pub(crate) fn ends_connection(error: &sqlx::Error) -> bool {
    match number(error) {
        None => true,
        // Shutting down; a message that was too long; killed; left its group; idle for too long.
        Some(number) => is_not_primary(error) || [1053, 1077, 1079, 1153, 1927, 3100, 4031].contains(&number),
    }
}

/// True if the server refused a statement because it is no longer the primary.
pub(crate) fn is_not_primary(error: &sqlx::Error) -> bool {
    // Outside its Galera cluster; the two failures of the primary check; read-only.
    matches!(number(error), Some(1047 | 1123 | 1231 | 1290 | 1792 | 1836))
}

/// True if the server has reached `max_prepared_stmt_count`.
pub(crate) fn is_out_of_statements(error: &sqlx::Error) -> bool {
    number(error) == Some(1461)
}

/// True if the step conflicted with another transaction and was rolled back: an immediate retry may
/// succeed.
pub(crate) fn is_conflict(error: &sqlx::Error) -> bool {
    // A deadlock, or a conflict between the servers of a cluster; a row that changed since the
    // snapshot; a conflict in a replication group.
    matches!(number(error), Some(1213 | 1020 | 3101))
}

/// True if another transaction kept a row or table locked for too long.
pub(crate) fn is_row_locked(error: &sqlx::Error) -> bool {
    number(error) == Some(1205)
}

/// True if the server or a proxy lacks something that the statement uses.
fn is_unsupported(error: &sqlx::Error) -> bool {
    // An unknown variable; a message that MySQL Router forbids on a shared connection; a statement that ProxySQL routes
    // away from its session's server.
    matches!(number(error), Some(1193 | 4501 | 9006))
}

/// Why a server that forbids writes is not used.
pub(crate) const READ_ONLY_SERVER: &str = "the server is a replica or read-only";

/// Why a member of a cluster is not used.
pub(crate) const OUTSIDE_CLUSTER: &str = "the server is outside its cluster or group, or has no majority";

/// The error of a write that the next primary may or may not have.
pub(crate) fn unconfirmed(server: &str, action: &str, error: &sqlx::Error) -> Error {
    let text = format!("{server}: {action}: the server did not confirm the commit as primary; the outcome is unknown");
    Error::new(ErrorKind::Unavailable, Effect::Unknown, text).with_source(message(error))
}

/// The error of a step that waited too long for a lock in the server.
pub(crate) fn locked(server: &str, action: &str, table: &Table) -> Error {
    let text = format!(
        "{server}: {action}: another session has locked the row or the table {table} for too long (1205); look for a \
         hanging transaction, or a dump without --single-transaction"
    );
    Error::refused(ErrorKind::Unavailable, text)
}

/// Classifies a step's error. An error from the server means that nothing was changed, unless it closes the connection.
pub(crate) fn classify(server: &str, action: &str, error: &sqlx::Error) -> Error {
    let Some(number) = number(error) else { return connection_broke(server, action, error) };
    let refuse = |kind, what: &str| {
        Error::refused(kind, format!("{server}: {action}: {what} ({number})")).with_source(message(error))
    };
    match number {
        _ if is_denied(error) => {
            refuse(ErrorKind::Denied, "permission denied; grant select, insert, update and delete on the lock tables")
        }
        1049 | 1054 | 1146 => refuse(
            ErrorKind::InvalidConfig,
            "the lock tables are missing or have a different schema; run `leasehold init URL`",
        )
        .with_cause(Cause::UnusedStore),
        1205 => refuse(ErrorKind::Unavailable, "another transaction locked the row for too long; nothing was changed"),
        1020 | 1213 => refuse(ErrorKind::Unavailable, "rolled back after repeated conflicts with other transactions"),
        1317 | 1969 | 3024 => refuse(ErrorKind::Unavailable, "the statement was interrupted and rolled back"),
        // A read-only session and a server whose transactions are read-only by default give the same error.
        1792 => refuse(ErrorKind::Unavailable, READ_ONLY_SERVER)
            .with_cause(Cause::ReadOnlyServer)
            .with_cause(Cause::ReadOnlySession),
        1231 | 1290 | 1836 => refuse(ErrorKind::Unavailable, READ_ONLY_SERVER).with_cause(Cause::ReadOnlyServer),
        1021 | 1026 | 1114 => refuse(ErrorKind::Unavailable, "the server is out of space"),
        1047 | 1123 => refuse(ErrorKind::Unavailable, OUTSIDE_CLUSTER).with_cause(Cause::OutsideCluster),
        1406 => refuse(ErrorKind::InvalidConfig, "the value exceeds the column's limit of 16 MiB"),
        1461 => refuse(ErrorKind::Unavailable, "the server's max_prepared_stmt_count is reached"),
        3098 => refuse(ErrorKind::InvalidConfig, "a multi-primary group rejects the tables; use single-primary mode"),
        // A member that is expelled rolls back locally what the majority may have committed.
        3100 | 3101 => unconfirmed(server, action, error),
        1153 => refuse(ErrorKind::InvalidConfig, "the request exceeds the server's max_allowed_packet"),
        1053 | 1077 | 1079 | 1180 | 1927 | 4031 => connection_closed(server, action, number, error),
        // The cause makes it final for a store that is opening.
        _ if is_unsupported(error) => {
            rejected(unlisted_kind(error), server, action, number, error).with_cause(Cause::UnknownAnswer)
        }
        _ => refuse(unlisted_kind(error), UNKNOWN_ANSWER).with_cause(Cause::UnknownAnswer),
    }
}

/// True if the server will not run the probe that failed with `error`, as opposed to having been interrupted.
pub(crate) fn is_refusal(error: &Error) -> bool {
    // The session is read-only, on a server that is not.
    !is_interruption(error) || error.has_cause(Cause::ReadOnlySession)
}

/// True if the user lacks a privilege.
pub(crate) fn is_denied(error: &sqlx::Error) -> bool {
    matches!(number(error), Some(1044 | 1142 | 1143 | 1227 | 1370))
}

/// True if the server rejected the user or the password.
pub(crate) fn is_wrong_login(error: &sqlx::Error) -> bool {
    matches!(number(error), Some(1045 | 1698))
}

/// The error of an attempt to connect.
pub(crate) fn classify_connect(server: &str, error: &sqlx::Error) -> Error {
    known_connect_error(server, error).unwrap_or_else(|| connect_error(server, error, None))
}

/// The error of a statement that sets up or checks a new connection.
pub(crate) fn classify_check(server: &str, error: &sqlx::Error) -> Error {
    let Some(number) = number(error) else { return classify_connect(server, error) };
    // A proxy connects to its server only now, so an unknown number may report an outage.
    known_connect_error(server, error).unwrap_or_else(|| connecting_failed(server, number, error))
}

fn known_connect_error(server: &str, error: &sqlx::Error) -> Option<Error> {
    let refuse = |kind, what| connect_error(server, error, Some((kind, what)));
    let known = match number(error) {
        Some(1044 | 1045 | 1130 | 1142 | 1227 | 1698 | 1820 | 1862 | 3118 | 3159 | 4151) => {
            refuse(ErrorKind::Denied, "the server rejected the user, password, host or certificate")
        }
        Some(1049) => refuse(ErrorKind::InvalidConfig, "the database does not exist"),
        Some(1040 | 1203 | 1226) => refuse(ErrorKind::Unavailable, SERVER_FULL).with_cause(Cause::ServerFull),
        Some(1047) => refuse(ErrorKind::Unavailable, OUTSIDE_CLUSTER).with_cause(Cause::OutsideCluster),
        Some(1053) => refuse(ErrorKind::Unavailable, "the server is not ready"),
        // With the options of an application's pool, the login itself includes a statement.
        Some(number) if is_unsupported(error) => rejected(ErrorKind::Protocol, server, "connecting", number, error),
        _ => return None,
    };
    Some(known)
}

/// The error of a step whose runtime has ended.
pub(crate) fn runtime_ended() -> Error {
    let text = "mysql: the calling runtime shut down; nothing was sent";
    Error::new(ErrorKind::Unavailable, Effect::None, text)
}
