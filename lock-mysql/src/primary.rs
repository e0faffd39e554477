//! [`connect`]: opens a connection to the primary.

use std::sync::Arc;

use lock_core::{Effect, Error, ErrorKind, Result, random};
use sqlx::{Connection as _, MySqlConnection};
use tokio::time::timeout;

use crate::config::MySqlConfig;
use crate::connect_options::{Address, addresses, connect_options};
use crate::connection::{Client, Connection, run};
use crate::error;
use crate::reply::text;
use crate::variables::{Variables, named};

/// The settings of every session, whatever the defaults of the server and of the user are.
///
/// `sql_mode`: without the modes that change how a statement is read, or the order in which an update
/// computes its columns. `innodb_lock_wait_timeout`: the time limit for a row, in seconds.
/// `completion_type`: a commit must not begin another transaction, or later grants stay uncommitted.
/// `timestamp`: the server's own clock, which a session can replace. The last one is known to MariaDB
/// alone.
const SETTINGS: &str = "set @leasehold = '{mark}', session autocommit = 1,
    session sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', session innodb_lock_wait_timeout = 1,
    session time_zone = '+00:00', session timestamp = default, session unique_checks = 1,
    session foreign_key_checks = 1,
    session sql_safe_updates = 0, session sql_select_limit = 18446744073709551615,
    session completion_type = 'NO_CHAIN'
    /*M! , session max_statement_time = {limit} */;
    set session transaction isolation level read committed, read write";

/// The same for a server that logs statements, and could not log those of READ COMMITTED. All of ours
/// are right at both levels.
const STATEMENT_LOG_ISOLATION: &str = "set session transaction isolation level repeatable read, read write";

/// The variables that a new connection is checked by.
const CHECKED: [&str; 11] = [
    "autocommit",
    "binlog_format",
    "innodb_lock_wait_timeout",
    "innodb_read_only",
    "log_bin",
    "read_only",
    "sql_mode",
    "super_read_only",
    "tx_isolation",
    "transaction_isolation",
    "version",
];

/// Connects to the primary among the servers, with the login that is right now. Each server has the
/// whole connect time-out.
pub(crate) async fn connect(config: &MySqlConfig) -> Result<Connection> {
    let config = &*config.logged_in().await?;
    let mut refusal = None;
    for address in addresses(config) {
        let limit = config.connect_timeout;
        let connected = timeout(limit, connect_to(config, address)).await;
        let late = || Error::no_answer(format_args!("{address}: connecting"), limit, Effect::None);
        match connected.unwrap_or_else(|_| Err(late())) {
            Ok(connection) => return Ok(connection),
            // The refusal of a server that is up explains more than the silence of one that is down.
            Err(error) if !error.is_retryable() => refusal = Some(error),
            Err(error) => drop(refusal.get_or_insert(error)),
        }
    }
    Err(refusal.unwrap_or_else(|| Error::invalid_config("no host is configured")))
}

async fn connect_to(config: &MySqlConfig, address: Address<'_>) -> Result<Connection> {
    let server = address.to_string();
    let options = connect_options(config, address)?;
    let failure = |failure: sqlx::Error| error::classify_connect(&server, &failure);
    let client = MySqlConnection::connect_with(&options).await.map_err(failure)?;
    open_session(Client::Own(client), server, config).await
}

/// Gives the session of a new connection its settings, and checks that they stay, and that the server
/// may write.
pub(crate) async fn open_session(mut client: Client, server: String, config: &MySqlConfig) -> Result<Connection> {
    let failure = |failure: sqlx::Error| error::classify_connect(&server, &failure);
    let mark = random::hex128();
    let limit = config.response_timeout.as_secs_f64();
    let settings = SETTINGS.replace("{mark}", &mark).replace("{limit}", &limit.to_string());
    run(&mut client, settings, &mut Vec::new()).await.map_err(failure)?;
    // In a message of its own: something between us and the server may give it to another session.
    let check = format!("select @leasehold as mark; show session variables {}", named(&CHECKED));
    let mut results = Vec::new();
    run(&mut client, check, &mut results).await.map_err(failure)?;
    let unexpected = || error::unexpected_reply(&server, "inspecting the server");
    let [marked, shown] = &results[..] else { return Err(unexpected()) };
    let seen = marked.rows.first().and_then(|row| text(row, "mark")).ok_or_else(unexpected)?;
    let variables = Variables::read(&shown.rows);
    check_session(&server, seen == Some(&*mark), &variables)?;
    let logs_statements =
        variables.is_on("log_bin") && variables.get("binlog_format").eq_ignore_ascii_case("statement");
    if logs_statements {
        run(&mut client, STATEMENT_LOG_ISOLATION.to_owned(), &mut Vec::new()).await.map_err(failure)?;
    }
    Ok(Connection { client, server: Arc::from(server), logs_statements })
}

/// Checks that a new connection leads to a server that may write, in a session that keeps its mark
/// and its settings.
fn check_session(server: &str, keeps_mark: bool, variables: &Variables) -> Result<()> {
    if ["read_only", "super_read_only", "innodb_read_only"].iter().any(|name| !is_off(variables.get(name))) {
        let text = format!("{server}: the server is a replica or read-only");
        return Err(Error::refused(ErrorKind::Unavailable, text));
    }
    let isolation = [variables.get("transaction_isolation"), variables.get("tx_isolation")].concat();
    let keeps_settings = keeps_mark
        && variables.is_on("autocommit")
        && variables.number("innodb_lock_wait_timeout") == Some(1)
        && isolation.contains("READ-COMMITTED")
        && variables.get("sql_mode").contains("STRICT_ALL_TABLES");
    if !keeps_settings {
        let text = format!(
            "{server}: session settings are not preserved, as happens behind a pooler that shares sessions; connect \
             directly to the server"
        );
        return Err(Error::invalid_config(text));
    }
    Ok(())
}

/// True for a setting that is off, or that this server does not have.
fn is_off(value: &str) -> bool {
    ["", "0"].contains(&value) || value.eq_ignore_ascii_case("off")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_that_does_not_keep_what_is_set_is_refused_and_so_is_one_that_may_not_write() {
        let right = [
            ("autocommit", "ON"),
            ("innodb_lock_wait_timeout", "1"),
            ("read_only", "OFF"),
            ("sql_mode", "STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION"),
            ("transaction_isolation", "READ-COMMITTED"),
        ];
        let check = |keeps_mark, other: &[(&str, &str)]| {
            check_session("server", keeps_mark, &Variables::of(right.iter().chain(other)))
        };
        check(true, &[]).unwrap();
        for (keeps_mark, other, kind) in [
            (false, &[][..], ErrorKind::InvalidConfig),
            (true, &[("transaction_isolation", "REPEATABLE-READ")], ErrorKind::InvalidConfig),
            (true, &[("innodb_lock_wait_timeout", "50")], ErrorKind::InvalidConfig),
            (true, &[("sql_mode", "ANSI")], ErrorKind::InvalidConfig),
            (true, &[("read_only", "ON")], ErrorKind::Unavailable),
            (true, &[("innodb_read_only", "ON")], ErrorKind::Unavailable),
        ] {
            assert_eq!(check(keeps_mark, other).unwrap_err().kind(), kind, "{keeps_mark}, {other:?}");
        }
    }
}
