//! [`Socket`]: carries statements, and possibly notifications between them.
//!
//! Pgpool-II forwards startup settings, so its connections count as direct. It would still answer a single `select`
//! from a standby, where a job would miss its own record, or an advisory heartbeat its row. Three things prevent that,
//! and none costs a round trip:
//!
//! | Measure | Applies to | Defeated by |
//! |---|---|---|
//! | A leading `/*NO LOAD BALANCE*/` | Direct connections, including borrowed ones | `allow_sql_comments` |
//! | A volatile function or a catalog table in the statement | Reads of leases and run records | A function list, unless a catalog is read |
//! | Several statements in one message | Pooled connections, messages with several batches, and the first check of any connection | Neither setting |
//!
//! A pooled step begins with its connection's tag instead of the comment, because an abandoned backend is found by that
//! prefix.

use std::mem::DropGuard;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use futures_util::TryStreamExt as _;
use lock_sql::BoxFuture;
use sqlx::pool::PoolConnection;
use sqlx::postgres::{PgArguments, PgListener, PgRow};
use sqlx::query::Query;
use sqlx::{Acquire as _, AssertSqlSafe, Either, Executor as _, PgConnection, Postgres};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Mutex, watch};

use crate::client::sqlx_calls;
use crate::layout::statement::Value;

/// The client's side of a connection that does not listen.
pub(crate) type RawConnection = lock_sql::Client<PgConnection, PoolConnection<Postgres>>;

/// The client's side of a connection. Dropping it closes the connection.
pub(crate) enum Socket {
    Plain(RawConnection),
    Listening(Arc<SharedListener>),
}

/// The start of the comment by which a pooled connection's backend is found.
pub(crate) const TAG_START: &str = "/* leasehold";

/// Marks a message, so that Pgpool-II sends it to the primary.
///
/// Pgpool-II forwards startup settings, so its connections count as direct. Without the comment, it could answer a read
/// from a lagging standby, where a job would miss its own record, or an advisory holder its row.
pub(crate) fn for_primary(sql: Arc<str>) -> Arc<str> {
    // The tag must stay first. Such a message has several statements, and Pgpool-II never balances those.
    if sql.starts_with(TAG_START) {
        return sql;
    }
    ["/*NO LOAD BALANCE*/ ", &sql].concat().into()
}

impl Socket {
    /// Runs a prepared statement with `values`, or else sends `sql` as one simple message. Both go
    /// [to the primary](for_primary).
    pub(crate) fn send<'a>(
        &'a mut self,
        sql: Arc<str>,
        values: Option<&'a [Value]>,
    ) -> BoxFuture<'a, sqlx::Result<Vec<PgRow>>> {
        Box::pin(async move { self.exchange(sql, values).await.into_rows() })
    }

    /// Like [`send`](Socket::send), but keeps the results of the statements apart.
    pub(crate) fn exchange<'a>(&'a mut self, sql: Arc<str>, values: Option<&'a [Value]>) -> BoxFuture<'a, Results> {
        Box::pin(async move {
            let sql = for_primary(sql);
            match self {
                Socket::Plain(connection) => exchange(connection, sql, values).await,
                Socket::Listening(listener) => listener.exchange(sql, values).await.unwrap_or_else(Results::failed),
            }
        })
    }

    /// Sends a simple message that returns a row.
    pub(crate) async fn fetch_one(&mut self, sql: Arc<str>) -> sqlx::Result<PgRow> {
        self.send(sql, None).await?.pop().ok_or(sqlx::Error::RowNotFound)
    }

    /// Returns true if the connection is known to have ended.
    pub(crate) fn is_closed(&self) -> bool {
        matches!(self, Socket::Listening(listener) if listener.is_closed())
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Socket::Listening(listener) = self {
            listener.close();
        }
    }
}

/// The server's reply to a message.
pub(crate) struct Results {
    /// The rows of each statement that it has completed.
    pub(crate) completed: Vec<Vec<PgRow>>,
    /// The error that ended the message.
    pub(crate) failure: Option<sqlx::Error>,
}

impl Results {
    fn failed(failure: sqlx::Error) -> Results {
        Results { completed: Vec::new(), failure: Some(failure) }
    }

    fn into_rows(self) -> sqlx::Result<Vec<PgRow>> {
        match self.failure {
            Some(failure) => Err(failure),
            None => Ok(self.completed.into_iter().flatten().collect()),
        }
    }
}

async fn exchange(connection: &mut PgConnection, sql: Arc<str>, values: Option<&[Value]>) -> Results {
    let mut replies = match values {
        Some(values) => connection.fetch_many(bind(sql, values)),
        None => connection.fetch_many(sqlx::raw_sql(AssertSqlSafe(sql))),
    };
    let mut completed = Vec::new();
    let mut rows = Vec::new();
    loop {
        match replies.try_next().await {
            Ok(Some(Either::Right(row))) => rows.push(row),
            Ok(Some(Either::Left(_))) => completed.push(std::mem::take(&mut rows)),
            Ok(None) => return Results { completed, failure: None },
            Err(failure) => return Results { completed, failure: Some(failure) },
        }
    }
}

fn bind(sql: Arc<str>, values: &[Value]) -> Query<'_, Postgres, PgArguments> {
    let mut query = sqlx::query(AssertSqlSafe(sql));
    for value in values {
        query = match value {
            Value::Text(text) => query.bind(text),
            Value::Number(number) => query.bind(number),
            Value::Texts(texts) => query.bind(texts),
            Value::Numbers(numbers) => query.bind(numbers),
        };
    }
    query
}

/// A listening connection. One task [receives](SharedListener::receive) on it, and yields to statements.
pub(crate) struct SharedListener {
    /// `None` after a statement was interrupted.
    listener: Mutex<Option<AbortOnDrop>>,
    /// The number of statements that wait for the connection, or use it.
    demand: watch::Sender<usize>,
    is_closed: AtomicBool,
    deliver: Box<dyn Fn(&str) + Send + Sync>,
}

impl SharedListener {
    /// `deliver` is called with the payload of each notification.
    pub(crate) fn new(listener: PgListener, deliver: impl Fn(&str) + Send + Sync + 'static) -> SharedListener {
        let listener = Mutex::new(Some(AbortOnDrop(Some(listener))));
        SharedListener { listener, demand: watch::Sender::new(0), is_closed: false.into(), deliver: Box::new(deliver) }
    }

    /// Sends `sql` unchanged. Dropping the future closes the connection, once the statement was sent.
    pub(crate) fn send<'a>(
        &'a self,
        sql: Arc<str>,
        values: Option<&'a [Value]>,
    ) -> BoxFuture<'a, sqlx::Result<Vec<PgRow>>> {
        Box::pin(async move { self.exchange(sql, values).await?.into_rows() })
    }

    fn exchange<'a>(&'a self, sql: Arc<str>, values: Option<&'a [Value]>) -> BoxFuture<'a, sqlx::Result<Results>> {
        Box::pin(async move {
            self.demand.send_modify(|count| *count += 1);
            let _demand = DropGuard::new(&self.demand, |demand| demand.send_modify(|count| *count -= 1));
            let mut slot = self.listener.lock().await;
            let closed = || sqlx::Error::Io(std::io::ErrorKind::ConnectionAborted.into());
            let mut taken = slot.take().ok_or_else(closed)?;
            if self.is_closed() {
                return Err(closed());
            }
            let listener = taken.0.as_mut().ok_or_else(closed)?;
            let results = exchange((&mut *listener).acquire().await?, sql, values).await;
            // The receiving task gets no turn while statements follow each other.
            while let Some(notification) = listener.next_buffered() {
                (self.deliver)(notification.payload());
            }
            *slot = Some(taken);
            Ok(results)
        })
    }

    /// Delivers one notification, or yields to a statement. Returns false once the connection has ended.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub(crate) async fn receive(&self) -> bool {
        let mut demand = self.demand.subscribe();
        drop(demand.wait_for(|count| *count == 0 || self.is_closed()).await);
        let mut slot = self.listener.lock().await;
        let Some(AbortOnDrop(Some(listener))) = slot.as_mut() else { return false };
        if self.is_closed() {
            return false;
        }
        let received = tokio::select! {
            received = sqlx_calls::try_recv(listener) => received,
            () = async { drop(demand.wait_for(|count| *count > 0 || self.is_closed()).await) } => return true,
        };
        match received {
            Ok(Some(notification)) => (self.deliver)(notification.payload()),
            // The listener would reconnect by itself, although notifications were lost.
            _ => self.close(),
        }
        !self.is_closed()
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.demand.send_modify(|_| {});
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }
}

/// Closes a listener's socket at once. A dropped [`PgListener`] spawns a task that sends `unlisten`, which would keep
/// a hanging connection open. A runtime that has shut down drops that task instead.
struct AbortOnDrop(Option<PgListener>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        static ENDED: LazyLock<Option<Handle>> = LazyLock::new(|| {
            let runtime = Builder::new_current_thread().build().ok()?;
            let handle = runtime.handle().clone();
            runtime.shutdown_background();
            Some(handle)
        });
        let _inside = ENDED.as_ref().map(Handle::enter);
        self.0 = None;
    }
}
