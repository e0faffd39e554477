//! [`NamedLocks`]: the `GET_LOCK` locks of this process.
//!
//! All named locks share one connection. After a reconnect they are taken again, and a lease ends if other code got
//! there first. A marker lock `leasehold:HOLDER` identifies the connection for `break`. The table is read on another
//! connection, so a locked table costs no named lock.
//!
//! Waiters leave the queue while other code holds the name.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, Effect, Error, ErrorExt as _, ErrorKind, Holder, Result};
use lock_sql::{in_background, spawn};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::client::Client;
use crate::client::connect::Dialer;
use crate::client::connection::Connection;
use crate::client::reply::StatementResult;
use crate::error;
use crate::layout::record::{bytes, number};
use crate::layout::statement::{Statement, Value};

/// The `GET_LOCK` locks of this process. They share one connection, which a background task keeps alive, and they end
/// with it.
#[derive(Clone)]
pub(crate) struct NamedLocks {
    client: Arc<Client>,
    /// The statement that releases a lease row.
    release_row: Statement,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    connection: Option<Connection>,
    held: HashMap<String, HeldLock>,
    /// Locks that another program took during a reconnect, and whose leases must end.
    lost: Vec<(String, HeldLock)>,
    /// The background task is running.
    has_keeper: bool,
}

#[derive(Clone, Copy, PartialEq)]
struct HeldLock {
    holder: Holder,
    token: u64,
    ttl: Duration,
    /// Distinguishes a repeated grant from the earlier one.
    granted_at: Instant,
}

/// The state of a name whose row is taken.
enum TakenRow<'r> {
    HeldBy(&'r [u8]),
    /// The name stays blocked without a holder, as after an operator revoked the lease.
    Blocked,
}

/// The outcome of statements on the connection that has the locks.
enum Outcome {
    Done(Vec<StatementResult>),
    /// The server refused them. The connection and its locks remain.
    Refused(Error),
    /// There is no connection any more.
    Disconnected(Error),
}

const ACTION: &str = "holding named locks";

/// How often the task checks the connection and looks for ended leases.
const KEEP_INTERVAL: Duration = Duration::from_millis(200);

/// The longest wait for a reply before the connection is replaced.
const MAX_STALL: Duration = Duration::from_secs(30);

/// Maximum number of characters of a lock's name in MySQL.
const MYSQL_MAX_NAME_CHARS: usize = 64;
/// Maximum number of bytes of a lock's name in MariaDB.
const MARIADB_MAX_NAME_BYTES: usize = 192;

/// Returns the rows of the names that are taken.
const TAKEN: &str = "select name, if(state = 'held', holder, null) as holder from {t}
    where name in ({names}) and state not in ('free', 'shared') and expires_at > utc_timestamp(6)";

impl NamedLocks {
    pub(crate) fn new(client: &Arc<Client>, release_row: &Statement) -> NamedLocks {
        NamedLocks { client: client.clone(), release_row: release_row.clone(), state: Arc::default() }
    }

    /// Takes the claim's named lock if it is free or already the claim's, and returns whether it did. The call
    /// completes in the background if the caller is cancelled.
    pub(crate) async fn acquire(&self, claim: &Claim, token: u64) -> Result<bool> {
        let locks = self.clone();
        let name = claim.name().to_string();
        let wanted = HeldLock { holder: claim.holder(), token, ttl: claim.ttl(), granted_at: Instant::now() };
        let acquiring = Box::pin(async move {
            let mut state = locks.state.lock().await;
            if !state.has_keeper {
                state.has_keeper = true;
                spawn(Box::pin(locks.clone().keep()));
            }
            let is_granted = match state.held.get(&name) {
                Some(held) => held.holder == wanted.holder,
                None => {
                    let sql = format!("{}; {}", state.idle_timeout_sql(wanted.ttl), get_lock(&name, wanted.holder, 0));
                    is_granted(state.run(locks.client.dialer(), &sql).await?.last())
                }
            };
            if is_granted {
                state.held.insert(name, wanted);
            }
            Ok(is_granted)
        });
        in_background(acquiring)?.await.unwrap_or_else(|_| Err(error::runtime_ended()))
    }

    /// Releases the lock of this claim, unless it belongs to a newer lease.
    pub(crate) async fn release(&self, claim: &Claim) -> Result<()> {
        let locks = self.clone();
        let name = claim.name().to_string();
        let holder = claim.holder();
        let token = claim.token().unwrap_or(u64::MAX);
        let releasing = Box::pin(async move {
            let is_own = |one: &str, held: &HeldLock| one == name && held.holder == holder && held.token <= token;
            locks.state.lock().await.unlock(locks.client.dialer(), is_own).await
        });
        in_background(releasing)?.await.unwrap_or_else(|_| Err(error::runtime_ended()))
    }

    /// Closes the connection if it has no locks. The background task would do so only at its next check, by which time
    /// the process may have exited.
    pub(crate) fn close(&self) {
        // A call that has the mutex may be waiting for a silent server.
        let Ok(mut state) = self.state.try_lock() else { return };
        if state.held.is_empty() {
            state.connection = None;
        }
    }

    /// Keeps the connection, and releases the locks whose leases have ended, as long as there are any.
    async fn keep(self) {
        loop {
            tokio::time::sleep(KEEP_INTERVAL).await;
            let mut state = self.state.lock().await;
            if state.held.is_empty() && state.lost.is_empty() {
                *state = State::default();
                return;
            }
            let followed = state.follow_primary(self.client.dialer()).await;
            let held = state.held.clone();
            let lost = state.lost.clone();
            // The tables are used on other connections and without the mutex, since they can be locked.
            drop(state);
            // Each step runs even if an earlier one has failed.
            let ended = self.end_leases(lost).await;
            let unlocked = self.unlock_ended(held).await;
            if let Err(error) = followed.and(ended).and(unlocked) {
                tracing::debug!(target: "leasehold", store = "mysql", %error, "could not maintain the named locks");
            }
        }
    }

    async fn end_leases(&self, lost: Vec<(String, HeldLock)>) -> Result<()> {
        for lease in lost {
            let (name, held) = &lease;
            let values = [Value::text(name), held.holder.into(), Value::Number(held.token)];
            self.client.run(self.release_row.with(&values)).await?;
            self.state.lock().await.lost.retain(|other| *other != lease);
        }
        Ok(())
    }

    /// Releases those of the `seen` locks whose leases have ended.
    async fn unlock_ended(&self, seen: HashMap<String, HeldLock>) -> Result<()> {
        if seen.is_empty() {
            return Ok(());
        }
        let names = seen.keys().map(|name| literal(name)).collect::<Vec<_>>().join(",");
        let reply = self.client.run(Statement::new(ACTION, TAKEN.replace("{names}", &names)).with(&[])).await?;
        let mut taken = HashMap::new();
        for row in reply.rows() {
            let Some(name) = bytes(row, "name").flatten() else { continue };
            let Some(holder) = bytes(row, "holder") else { continue };
            taken.insert(name, holder.map_or(TakenRow::Blocked, TakenRow::HeldBy));
        }
        let has_ended = |name: &str, held: &HeldLock| {
            // The rows say nothing about a lock that was granted after they were requested.
            if seen.get(name) != Some(held) {
                return false;
            }
            match taken.get(name.as_bytes()) {
                None => true,
                Some(TakenRow::Blocked) => false,
                Some(TakenRow::HeldBy(holder)) => **holder != held.holder.as_u128().to_be_bytes(),
            }
        };
        self.state.lock().await.unlock(self.client.dialer(), has_ended).await
    }
}

impl State {
    /// Runs statements on the connection; if it was lost, on a new one that has the same locks.
    async fn run(&mut self, dialer: &Dialer, sql: &str) -> Result<Vec<StatementResult>> {
        let mut outcome = self.run_once(dialer, sql).await;
        if matches!(outcome, Outcome::Disconnected(_)) {
            let connection = dialer.connect().await.map_err(lock_sql::reconnect_error)?;
            self.move_to(connection, dialer).await?;
            outcome = self.run_once(dialer, sql).await;
        }
        match outcome {
            Outcome::Done(results) => Ok(results),
            Outcome::Refused(error) | Outcome::Disconnected(error) => Err(error),
        }
    }

    async fn run_once(&mut self, dialer: &Dialer, sql: &str) -> Outcome {
        let Some(mut connection) = self.connection.take() else {
            return Outcome::Disconnected(Error::refused(
                ErrorKind::Unavailable,
                format!("mysql: {ACTION}: not connected"),
            ));
        };
        // Closing the connection frees all its locks, so a stall well below the TTL is waited out.
        let shortest = self.held.values().map(|held| held.ttl).min().unwrap_or_default();
        let limit = (shortest / 2).min(MAX_STALL).max(dialer.config.response_timeout);
        let mut results = Vec::new();
        let Ok(reply) = timeout(limit, connection.run(sql.to_owned(), &mut results)).await else {
            let error = Error::no_answer(format_args!("{}: {ACTION}", connection.server), limit, Effect::Unknown);
            return Outcome::Disconnected(error);
        };
        let Err(failure) = reply else {
            self.connection = Some(connection);
            return Outcome::Done(results);
        };
        let error = error::classify(&connection.server, ACTION, &failure);
        // A former primary keeps the locks until there is a connection to its successor.
        if error::ends_connection(&failure) && !error::is_not_primary(&failure) {
            return Outcome::Disconnected(error);
        }
        self.connection = Some(connection);
        Outcome::Refused(error)
    }

    /// Keeps the connection busy, and replaces it if it is lost or another server has become the primary.
    async fn follow_primary(&mut self, dialer: &Dialer) -> Result<()> {
        let check = self.connection.as_ref().map(|connection| connection.primary_check.statement.clone());
        match self.run_once(dialer, &check.unwrap_or_default()).await {
            Outcome::Done(_) => Ok(()),
            Outcome::Refused(_) | Outcome::Disconnected(_) => self.move_to(dialer.connect().await?, dialer).await,
        }
    }

    /// Retakes all locks on a new connection. If another program took one first, its lease ends too.
    async fn move_to(&mut self, connection: Connection, dialer: &Dialer) -> Result<()> {
        self.connection = Some(connection);
        let locks: Vec<_> = self.held.iter().map(|(name, held)| (name.clone(), *held)).collect();
        // The server may not have noticed yet that the earlier connection has ended.
        let again = locks.iter().map(|(name, held)| format!("; {}", get_lock(name, held.holder, 1)));
        let sql: String = std::iter::once(self.idle_timeout_sql(Duration::ZERO)).chain(again).collect();
        let results = match self.run_once(dialer, &sql).await {
            Outcome::Done(results) => results,
            Outcome::Refused(error) | Outcome::Disconnected(error) => {
                // The connection may have only some of the locks, so the next attempt starts again.
                self.connection = None;
                return Err(error);
            }
        };
        for ((name, held), result) in locks.into_iter().zip(&results[1..]) {
            if !is_granted(Some(result)) {
                self.held.remove(&name);
                self.lost.push((name, held));
            }
        }
        Ok(())
    }

    /// Returns SQL that makes the server close the connection of a paused process, once it has been idle for longer
    /// than `ttl` and every held lease.
    fn idle_timeout_sql(&self, ttl: Duration) -> String {
        let longest = self.held.values().map(|held| held.ttl).fold(ttl, Duration::max);
        format!("set session wait_timeout = {}", longest.as_secs() + 2)
    }

    async fn unlock(&mut self, dialer: &Dialer, has_ended: impl Fn(&str, &HeldLock) -> bool) -> Result<()> {
        // They are removed first, so that a reconnect does not take them again.
        let ended = self.held.extract_if(|name, held| has_ended(name, held));
        let release = |(name, held): (String, HeldLock)| {
            format!("do release_lock({}), release_lock({})", lock_name(&name), marker_of(held.holder))
        };
        let sql = ended.map(release).collect::<Vec<_>>().join(";");
        if sql.is_empty() { Ok(()) } else { self.run(dialer, &sql).await.map(drop) }
    }
}

/// Takes the lock, and with it the holder's [`marker`].
fn get_lock(name: &str, holder: Holder, seconds: u64) -> String {
    let name = lock_name(name);
    let marker = marker_of(holder);
    format!("select if(get_lock({name}, {seconds}), coalesce(get_lock({marker}, 0), 0) >= 0, 0) as got")
}

/// The name of a second lock, which proves that a connection belongs to the holder in this SQL expression.
pub(crate) fn marker(holder: &str) -> String {
    format!("concat('leasehold:', hex({holder}))")
}

pub(crate) fn marker_of(holder: Holder) -> String {
    marker(&Value::from(holder).literal())
}

/// Returns SQL for the lock name that existing code uses. If the server rejects the name, because of its length or a
/// character outside utf8mb3, no existing code can hold it, and its SHA-256 is used instead.
pub(crate) fn lock_name(name: &str) -> String {
    let digest = format!("sha2({}, 256)", literal(name));
    if name.len() > MARIADB_MAX_NAME_BYTES {
        return digest;
    }
    let accepted = format!("convert({} using utf8mb4)", literal(name));
    let fits_mysql = name.chars().count() <= MYSQL_MAX_NAME_CHARS && name.chars().all(|c| c.len_utf8() < 4);
    if fits_mysql { accepted } else { format!("if(version() like '%MariaDB%', {accepted}, {digest})") }
}

fn literal(text: &str) -> String {
    Value::text(text).literal()
}

fn is_granted(result: Option<&StatementResult>) -> bool {
    result.and_then(|result| number::<u8>(result.rows.first()?, "got")) == Some(1)
}

impl fmt::Debug for NamedLocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NamedLocks").finish_non_exhaustive()
    }
}
