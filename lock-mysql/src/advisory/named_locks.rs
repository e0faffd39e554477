//! [`NamedLocks`]: the locks of `GET_LOCK` that this process has.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::runtime::background;
use lock_core::{Claim, Effect, Error, Holder, Result};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::config::MySqlConfig;
use crate::connection::Connection;
use crate::database::Database;
use crate::error;
use crate::primary::connect;
use crate::reply::{StatementResult, bytes, number};
use crate::statement::Value;
use crate::statements::Statements;

/// The locks of `GET_LOCK` that this process has: all on one connection, which a task in the
/// background keeps, and which has them as long as it lives.
#[derive(Clone)]
pub(crate) struct NamedLocks {
    database: Arc<Database>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    connection: Option<Connection>,
    held: HashMap<String, HeldLock>,
    /// A task keeps them.
    has_keeper: bool,
}

#[derive(Clone, Copy)]
struct HeldLock {
    holder: Holder,
    ttl: Duration,
}

/// Interval at which the task looks whose lease has ended, and whether the connection lives.
const KEEP_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of characters of a lock's name in MySQL.
const MYSQL_MAX_NAME_CHARS: usize = 64;
/// Maximum number of bytes of a lock's name in MariaDB.
const MARIADB_MAX_NAME_BYTES: usize = 192;

/// The rows of those names that are taken.
const TAKEN: &str = "select name, if(state = 'held', holder, null) as holder from {t}
    where name in ({names}) and state not in ('free', 'shared') and expires_at > utc_timestamp(6)";

impl NamedLocks {
    pub(super) fn new(database: &Arc<Database>) -> NamedLocks {
        NamedLocks { database: database.clone(), state: Arc::default() }
    }

    /// Takes the lock with the name of this claim, if it is free or the claim's own; returns whether
    /// it did. It is finished in the background, if the caller has gone.
    pub(super) async fn acquire(&self, claim: &Claim) -> Result<bool> {
        let (locks, name) = (self.clone(), claim.name().to_string());
        let wanted = HeldLock { holder: claim.holder(), ttl: claim.ttl() };
        let acquired = background()?.spawn(async move {
            let mut state = locks.state.lock().await;
            if let Some(held) = state.held.get(&name) {
                return Ok(held.holder == wanted.holder);
            }
            let sql = format!("{}; {}", state.limit_silence(wanted.ttl), get_lock(&name, 0));
            let results = state.run(&locks.database, &sql).await?;
            let is_granted = is_granted(results.last());
            if is_granted {
                state.held.insert(name, wanted);
            }
            if !std::mem::replace(&mut state.has_keeper, true) {
                drop(tokio::spawn(locks.clone().keep()));
            }
            Ok(is_granted)
        });
        acquired.await.unwrap_or_else(|_| Err(error::runtime_ended()))
    }

    /// Releases the lock of this holder.
    pub(super) async fn release(&self, holder: Holder) -> Result<()> {
        let locks = self.clone();
        let released = background()?.spawn(async move {
            let mut state = locks.state.lock().await;
            let name = state.held.iter().find(|(_, held)| held.holder == holder).map(|(name, _)| name.clone());
            match name {
                Some(name) => state.unlock(&locks.database, &[name]).await,
                None => Ok(()),
            }
        });
        released.await.unwrap_or_else(|_| Err(error::runtime_ended()))
    }

    /// Keeps the connection, and releases the locks whose leases have ended, as long as there are any.
    async fn keep(self) {
        loop {
            tokio::time::sleep(KEEP_INTERVAL).await;
            let mut state = self.state.lock().await;
            if state.held.is_empty() {
                *state = State::default();
                return;
            }
            if let Err(error) = state.unlock_ended(&self.database).await {
                tracing::debug!(target: "leasehold", store = "mysql", %error, "could not maintain the named locks");
            }
        }
    }
}

impl State {
    /// Runs statements on the connection; if it was lost, on a new one that has the same locks.
    async fn run(&mut self, database: &Database, sql: &str) -> Result<Vec<StatementResult>> {
        let config = database.config();
        if let Some(mut connection) = self.connection.take()
            && let Ok(results) = run_on(&mut connection, config, sql).await
        {
            self.connection = Some(connection);
            return Ok(results);
        }
        let mut connection = connect(config).await?;
        self.take_again(&mut connection, config).await?;
        let results = run_on(&mut connection, config, sql).await?;
        self.connection = Some(connection);
        Ok(results)
    }

    /// Takes all locks on a new connection. Where another program was faster, the lease ends too.
    async fn take_again(&mut self, connection: &mut Connection, config: &MySqlConfig) -> Result<()> {
        if self.held.is_empty() {
            return Ok(());
        }
        let locks: Vec<_> = self.held.iter().map(|(name, held)| (name.clone(), held.holder)).collect();
        // The server may not have noticed yet that the earlier connection has ended.
        let again = locks.iter().map(|(name, _)| get_lock(name, 1)).collect::<Vec<_>>().join(";");
        run_on(connection, config, &self.limit_silence(Duration::ZERO)).await?;
        let results = run_on(connection, config, &again).await?;
        let release = Statements::new(&config.table).release;
        for ((name, holder), result) in locks.into_iter().zip(&results) {
            if !is_granted(Some(result)) {
                run_on(connection, config, &release.with(&[Value::text(&name), holder.into()]).text()).await?;
                self.held.remove(&name);
            }
        }
        Ok(())
    }

    /// Lets the server end a connection that is silent for longer than any of its leases, this one
    /// included: that of a process that stands still.
    fn limit_silence(&self, ttl: Duration) -> String {
        let longest = self.held.values().map(|held| held.ttl).fold(ttl, Duration::max);
        format!("set session wait_timeout = {}", longest.as_secs() + 2)
    }

    async fn unlock(&mut self, database: &Database, names: &[String]) -> Result<()> {
        // First: they are not to be taken again.
        self.held.retain(|name, _| !names.contains(name));
        let releases = names.iter().map(|name| format!("do release_lock({})", lock_name(name)));
        self.run(database, &releases.collect::<Vec<_>>().join(";")).await.map(drop)
    }

    async fn unlock_ended(&mut self, database: &Database) -> Result<()> {
        let names = self.held.keys().map(|name| literal(name)).collect::<Vec<_>>().join(",");
        let sql = database.config().table.with_names(TAKEN).replace("{names}", &names);
        let results = self.run(database, &sql).await?;
        let mut taken = HashMap::new();
        for row in results.iter().flat_map(|result| &result.rows) {
            if let (Some(Some(name)), Some(holder)) = (bytes(row, "name"), bytes(row, "holder")) {
                taken.insert(name.to_vec(), holder.map(<[u8]>::to_vec));
            }
        }
        let has_ended = |(name, held): &(&String, &HeldLock)| match taken.get(name.as_bytes()) {
            None => true,
            // An operator revoked the lease, and the name stays blocked.
            Some(None) => false,
            Some(Some(holder)) => **holder != held.holder.as_u128().to_be_bytes(),
        };
        let ended: Vec<_> = self.held.iter().filter(has_ended).map(|(name, _)| name.clone()).collect();
        if ended.is_empty() { Ok(()) } else { self.unlock(database, &ended).await }
    }
}

async fn run_on(connection: &mut Connection, config: &MySqlConfig, sql: &str) -> Result<Vec<StatementResult>> {
    const ACTION: &str = "holding named locks";
    let (limit, mut results) = (config.response_timeout, Vec::new());
    match timeout(limit, connection.run(sql.to_owned(), &mut results)).await {
        Ok(Ok(())) => Ok(results),
        Ok(Err(failed)) => Err(error::classify(&connection.server, ACTION, &failed)),
        Err(_) => Err(Error::no_answer(format_args!("{}: {ACTION}", connection.server), limit, Effect::Unknown)),
    }
}

fn get_lock(name: &str, seconds: u64) -> String {
    format!("select get_lock({}, {seconds}) as got", lock_name(name))
}

/// The name of a lock, as existing code gives it. Where the server does not accept a name of that
/// length, no existing code can have it, and its SHA-256 stands for it.
pub(super) fn lock_name(name: &str) -> String {
    let (accepted, digest) =
        (format!("convert({} using utf8mb4)", literal(name)), format!("sha2({}, 256)", literal(name)));
    match name.len() <= MARIADB_MAX_NAME_BYTES {
        true if name.chars().count() <= MYSQL_MAX_NAME_CHARS => accepted,
        true => format!("if(version() like '%MariaDB%', {accepted}, {digest})"),
        false => digest,
    }
}

fn literal(text: &str) -> String {
    let mut literal = String::new();
    Value::text(text).write_literal(&mut literal);
    literal
}

fn is_granted(result: Option<&StatementResult>) -> bool {
    result.and_then(|result| number::<u8>(result.rows.first()?, "got")) == Some(1)
}

impl fmt::Debug for NamedLocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NamedLocks").finish_non_exhaustive()
    }
}
