//! Opening and checking a connection to the primary.
//!
//! The store uses the first host that is the primary. It skips a host that has `read_only` or `transaction_read_only`
//! on globally, is outside its group or cluster, or has no majority.
//!
//! Sessions use autocommit, bounded waits for row and table locks and READ COMMITTED (REPEATABLE READ with statement
//! logging).
//!
//! There is no detection of incompatible servers by vendor. They are expected to fail at `timestamp = default`, a
//! message with several statements, the read of the session's mark, or `select … into` a variable. Do not add fallbacks
//! for those: on some of these servers, `lock in share mode` locks nothing.

use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use lock_core::kit::erased::join_all;
use lock_core::kit::{Cause, LastAccepted, Reloading, ServerFailures, host_and_port};
use lock_core::{Credentials, Effect, Error, ErrorExt as _, ErrorKind, Result, TlsFiles, random};
use lock_sql::{BoxFuture, TlsMode};
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};
use sqlx::pool::PoolConnection;
use sqlx::{ConnectOptions as _, Connection as _, MySql, MySqlConnection, MySqlPool};
use tokio::time::timeout;

use crate::client::addresses::connect_by_address;
use crate::client::connection::Connection;
use crate::client::failover::{
    CLUSTER_VARIABLES, IS_GROUP_MEMBER, PrimaryCheck, READ_ONLY, check_group_mode, check_writable, is_read_only_server,
};
use crate::client::login::Logins;
use crate::client::socket::{RawConnection, Socket};
use crate::client::tls::{explain_wrong_name, load_files, with_tls};
use crate::client::variables::{Variables, named};
use crate::config::MySqlConfig;
use crate::error;
use crate::layout::record::text;

/// The settings of every session, which override the server's and the user's defaults.
///
/// `sql_mode` omits the modes that change parsing, or the order in which an update computes its columns.
/// `innodb_lock_wait_timeout` limits the wait for a row, in seconds. `lock_wait_timeout` limits the wait for a table,
/// and expires before the client's timeout, because a thread that waits for a table does not notice a closed
/// connection. `completion_type` keeps a commit from starting another transaction, which would leave later grants
/// uncommitted. `timestamp` restores the server's clock, which a session can override. Only MariaDB has
/// `max_statement_time`.
const SETTINGS: &str = "set @leasehold = '{mark}', session autocommit = 1,
    session sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', session innodb_lock_wait_timeout = 1,
    session time_zone = '+00:00', session timestamp = default, session unique_checks = 1,
    session foreign_key_checks = 1,
    session sql_safe_updates = 0, session sql_select_limit = 18446744073709551615,
    session completion_type = 'NO_CHAIN', session sql_big_selects = 1, session lock_wait_timeout = {table_limit}
    /*M! , session max_statement_time = {limit} */;
    set session transaction isolation level read committed";

/// The isolation level for statement-based logging, which does not support READ COMMITTED. All statements of this crate
/// are correct at both levels.
const STATEMENT_LOG_ISOLATION: &str = "set session transaction isolation level repeatable read";

/// The variables that are checked on a new connection.
const CHECKED: [&str; 9] = [
    "autocommit",
    "binlog_format",
    "innodb_lock_wait_timeout",
    "log_bin",
    "max_allowed_packet",
    "sql_log_bin",
    "sql_mode",
    "tx_isolation",
    "transaction_isolation",
];

/// Opens the dedicated connections of a store.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    pub(crate) config: Arc<MySqlConfig>,
    files: Arc<Reloading<Arc<TlsFiles>>>,
    accepted: Arc<LastAccepted<Option<Credentials>>>,
}

impl Dialer {
    pub(super) fn new(config: Arc<MySqlConfig>) -> Result<Dialer> {
        Ok(Dialer { files: Arc::new(load_files(&config)?), config, accepted: Arc::default() })
    }

    /// Connects to the primary, within the connect timeout for each server.
    pub(crate) async fn connect(&self) -> Result<Connection> {
        self.connect_within(self.config.connect_timeout).await
    }

    /// Connects to the primary. Each server gets the full `limit`. A read-only session is the last choice.
    pub(super) fn connect_within(&self, limit: Duration) -> BoxFuture<'_, Result<Connection>> {
        Box::pin(async move {
            let credentials = self.credentials(limit).await?;
            let mut failures = ServerFailures::default();
            let mut read_only = None;
            for address in addresses(&self.config) {
                match self.reach(address, credentials.as_ref(), limit).await {
                    Ok(connection) if connection.is_read_only => read_only = read_only.or(Some(connection)),
                    Ok(connection) => return Ok(connection),
                    Err(error) if is_read_only_server(&error) => failures.add_standby(error),
                    Err(error) => failures.add(error),
                }
            }
            read_only
                .ok_or_else(|| failures.into_error().unwrap_or_else(|| Error::invalid_config("no host is configured")))
        })
    }

    /// Returns the configured servers that answer, but are outside their cluster or have no majority.
    pub(crate) async fn outsiders(&self) -> Vec<String> {
        let Ok(credentials) = &self.credentials(self.config.connect_timeout).await else { return Vec::new() };
        let limit = self.config.connect_timeout.min(MySqlConfig::DEFAULT_CONNECT_TIMEOUT);
        let probes = addresses(&self.config).into_iter().map(|address| async move {
            let refusal = self.reach(address, credentials.as_ref(), limit).await.err()?;
            refusal.has_cause(Cause::OutsideCluster).then(|| address.to_string())
        });
        join_all(probes).await.into_iter().flatten().collect()
    }

    async fn credentials(&self, limit: Duration) -> Result<Option<Credentials>> {
        let Some(provider) = &self.config.credentials else { return Ok(None) };
        provider.credentials(limit).await.map(Some)
    }

    /// Connects to one server within `limit`, by its name or at one of that name's addresses.
    async fn reach(&self, address: Address<'_>, current: Option<&Credentials>, limit: Duration) -> Result<Connection> {
        let refusal = OnceLock::new();
        let by_address = async {
            let Address::Host(host, port) = address else { return None };
            // sqlx would check the certificate against the address instead of the name.
            if self.config.effective_tls_mode() == TlsMode::VerifyFull {
                return None;
            }
            let attempt = |ip: IpAddr| -> BoxFuture<'static, Result<Connection>> {
                let dialer = self.clone();
                let server = address.to_string();
                let current = current.cloned();
                let ip = ip.to_string();
                Box::pin(async move { dialer.connect_to(server, Address::Host(&ip, port), current.as_ref()).await })
            };
            connect_by_address(&host_and_port(host, port), limit, &refusal, attempt).await
        };
        let by_name = tokio::select! {
            biased;
            outcome = timeout(limit, self.connect_to(address.to_string(), address, current)) => outcome,
            Some(connection) = by_address => return Ok(connection),
        };
        if let Ok(outcome) = by_name {
            return outcome;
        }
        let late = Error::no_answer(format_args!("{address}: connecting"), limit, Effect::None);
        match refusal.get() {
            Some(refusal) => Err(Error::refused(late.kind(), format!("{late}; {refusal}")).with_causes_of(refusal)),
            None => Err(late),
        }
    }

    /// Connects with the `current` credentials and TLS files, or else with those that worked last at this `server`.
    fn connect_to<'a>(
        &'a self,
        server: String,
        address: Address<'a>,
        current: Option<&'a Credentials>,
    ) -> BoxFuture<'a, Result<Connection>> {
        Box::pin(async move {
            let with_files = |files: Arc<TlsFiles>| {
                self.accepted.log_in(&server, current.cloned(), move |credentials| {
                    let config = self.config.logged_in(credentials.as_ref());
                    let files = files.clone();
                    async move { log_in(&config, address, &files).await }
                })
            };
            let client = self.files.log_in(&server, with_files).await?;
            open_session(Socket::new(RawConnection::Own(client)), server, &self.config).await
        })
    }
}

/// Logs in. This and [`acquire_from`] contain sqlx's whole login, and share its code because they are in one module.
pub(super) fn open_client(options: &MySqlConnectOptions) -> BoxFuture<'_, sqlx::Result<MySqlConnection>> {
    Box::pin(MySqlConnection::connect_with(options))
}

/// Takes a connection of the application's pool.
pub(super) fn acquire_from(pool: &MySqlPool) -> BoxFuture<'_, sqlx::Result<PoolConnection<MySql>>> {
    Box::pin(pool.acquire())
}

async fn log_in(config: &MySqlConfig, address: Address<'_>, files: &TlsFiles) -> Result<MySqlConnection> {
    let server = address.to_string();
    let options = connect_options(config, address, files)?;
    let is_plain_socket = matches!(address, Address::Socket(_)) && config.tls_mode == TlsMode::Disable;
    let logins = Logins::of(config);
    let mut refusal = None;
    for (user, password) in logins.all() {
        let options = password.into_iter().fold(options.clone().username(user), MySqlConnectOptions::password);
        let mut client = open_client(&options).await;
        if is_plain_socket && client.as_ref().err().and_then(error::number) == Some(1045) {
            // On a socket MySQL expects an uncached password in clear text, which sqlx sends only over TLS.
            client = open_client(&options.ssl_mode(MySqlSslMode::Preferred)).await;
        }
        match client {
            Ok(client) => return Ok(client),
            Err(failed) if error::is_wrong_login(&failed) => refusal = refusal.or(Some(failed)),
            Err(failed) => return Err(explain_wrong_name(error::classify_connect(&server, &failed), &failed)),
        }
    }
    let refusal = refusal.expect("BUG: there is a login to try");
    Err(logins.explain(config, &error::classify_connect(&server, &refusal)))
}

/// Applies the session settings to a new connection, and checks that they persist and that the server is writable.
pub(crate) fn open_session(
    mut client: Socket,
    server: String,
    config: &MySqlConfig,
) -> BoxFuture<'_, Result<Connection>> {
    Box::pin(async move {
        let failure = |failure: sqlx::Error| error::classify_check(&server, &failure);
        let mark = random::hex128();
        let limit = config.response_timeout.as_secs_f64();
        let settings = SETTINGS.replace("{mark}", &mark).replace("{limit}", &limit.to_string());
        let table_limit = config.response_timeout.as_secs().saturating_sub(1).max(1);
        let settings = settings.replace("{table_limit}", &table_limit.to_string());
        client.run(settings, &mut Vec::new()).await.map_err(failure)?;
        // A separate message, to detect a proxy that routes it to another session.
        let names = named(&[&CHECKED[..], &READ_ONLY, &CLUSTER_VARIABLES].concat());
        // Replicas filter logged statements by the selected database.
        let check = format!(
            "select @leasehold as mark; show session variables {names}; show global variables {}; use {{database}}",
            named(&READ_ONLY)
        );
        let mut results = Vec::new();
        match client.run(config.table.with_names(&check), &mut results).await {
            // The database may not exist yet. The first statement that needs it reports that.
            Err(failed) if matches!(error::number(&failed), Some(1044 | 1049)) => {}
            checked => checked.map_err(failure)?,
        }
        let unexpected = || error::unexpected_reply(&server, "inspecting the server");
        let [marked, session, global, ..] = &results[..] else { return Err(unexpected()) };
        let seen = marked.rows.first().and_then(|row| text(row, "mark")).ok_or_else(unexpected)?;
        let is_read_only = check_writable(&server, &Variables::read(&session.rows)).is_err();
        // Only the global values tell whether this is the primary, so they replace the session's.
        let variables = Variables::read(session.rows.iter().chain(&global.rows));
        check_membership(&mut client, &server, &variables).await?;
        check_group_mode(&server, &variables, config.failover)?;
        check_session(&server, seen == Some(&*mark), &variables)?;
        let logs_statements = variables.logs_statements();
        if logs_statements {
            client.run(STATEMENT_LOG_ISOLATION.to_owned(), &mut Vec::new()).await.map_err(failure)?;
        }
        let max_allowed_packet = variables.get("max_allowed_packet").parse().unwrap_or(usize::MAX);
        let server = Arc::from(server);
        let primary_check = PrimaryCheck::new(&variables);
        Ok(Connection {
            client,
            server,
            logs_statements,
            is_read_only,
            primary_check,
            max_allowed_packet,
            may_prepare: true,
        })
    })
}

/// Refuses a cluster member that has not joined, or has no majority. Such a server can still be writable.
async fn check_membership(client: &mut Socket, server: &str, variables: &Variables) -> Result<()> {
    let mut results = Vec::new();
    let probed = if variables.is_group() {
        client.run(format!("select {IS_GROUP_MEMBER}"), &mut results).await.map(|()| true)
    } else if variables.is_on("wsrep_on") {
        let shown = client.run(format!("show global status {}", named(&["wsrep_ready"])), &mut results).await;
        shown.map(|()| Variables::read(results.iter().flat_map(|result| &result.rows)).is_on("wsrep_ready"))
    } else {
        Ok(true)
    };
    match probed {
        Ok(true) => Ok(()),
        Err(failed) if !error::is_not_primary(&failed) => Err(error::classify_check(server, &failed)),
        _ => Err(Error::refused(ErrorKind::Unavailable, format!("{server}: {}", error::OUTSIDE_CLUSTER))
            .with_cause(Cause::OutsideCluster)),
    }
}

/// Checks that the server is writable, and that the session has kept its mark and settings.
fn check_session(server: &str, keeps_mark: bool, variables: &Variables) -> Result<()> {
    check_writable(server, variables)?;
    if variables.is_on("log_bin") && variables.get("sql_log_bin").eq_ignore_ascii_case("off") {
        let text = format!("{server}: sql_log_bin is off, so replicas would miss all locks; turn it on for this user");
        return Err(Error::invalid_config(text));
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

/// The address of a server.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Address<'a> {
    Host(&'a str, u16),
    Socket(&'a Path),
}

impl fmt::Display for Address<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Host(host, port) => write!(f, "mysql {}", host_and_port(host, *port)),
            Address::Socket(path) => write!(f, "mysql {}", path.display()),
        }
    }
}

/// The addresses of a configuration, in its order.
pub(crate) fn addresses(config: &MySqlConfig) -> Vec<Address<'_>> {
    let hosts = config.hosts.iter().map(|(host, port)| Address::Host(host, *port));
    hosts.chain(config.socket.as_deref().map(Address::Socket)).collect()
}

/// Returns the connect options for this server, without credentials. Session settings are applied after connecting.
fn connect_options(config: &MySqlConfig, address: Address<'_>, files: &TlsFiles) -> Result<MySqlConnectOptions> {
    let options = MySqlConnectOptions::new().set_names(false).timezone(None);
    let mut options = options.pipes_as_concat(false).no_engine_substitution(false);
    options = match address {
        Address::Host(host, port) => options.host(host).port(port),
        Address::Socket(path) => options.socket(path),
    };
    Ok(with_tls(options, config, files)?.disable_statement_logging())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unstable_or_read_only_session_is_refused() {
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
            (true, &[("autocommit", "OFF")], ErrorKind::InvalidConfig),
            (true, &[("sql_mode", "ANSI")], ErrorKind::InvalidConfig),
            (true, &[("read_only", "ON")], ErrorKind::Unavailable),
            (true, &[("innodb_read_only", "ON")], ErrorKind::Unavailable),
        ] {
            assert_eq!(check(keeps_mark, other).unwrap_err().kind(), kind, "{keeps_mark}, {other:?}");
        }
    }
}
