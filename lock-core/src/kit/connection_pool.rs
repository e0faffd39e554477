//! [`ConnectionPool`]: a few connections, each used by one call at a time.
//!
//! The queues are tokio semaphores. The pool of `sqlx` has a single queue, in which a renewal would wait behind
//! every pending acquire and its lease could expire.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::batcher::PendingOp;
use super::idle_connections::IdleConnections;
use crate::types::Result;

/// Opens the connections of a [`ConnectionPool`].
pub trait Connector: Send + Sync + 'static {
    /// A connection.
    type Connection: Send + 'static;

    /// Opens a connection.
    fn connect(&self) -> impl Future<Output = Result<Self::Connection>> + Send;

    /// True if the server still answers over this connection, within a time limit.
    fn is_alive(&self, connection: &mut Self::Connection) -> impl Future<Output = bool> + Send;
}

/// A small FIFO pool of connections, each used by one call at a time. Urgent callers, such as renewals, bypass
/// the queue: even with one connection, they wait for the call in flight and at most one more. Idle connections
/// are eventually closed. If a new connection is refused or slow, the open ones serve all calls.
pub struct ConnectionPool<C: Connector> {
    connector: C,
    permits: Arc<Semaphore>,
    /// The queue of non-urgent callers. At most one per connection leaves it to wait for a permit.
    queue: Arc<Semaphore>,
    /// Number of connections that callers have.
    in_use: AtomicUsize,
    idle: IdleConnections<C::Connection>,
}

/// One connection of a [`ConnectionPool`], for the calls of one caller. It returns to the pool when
/// this is dropped, unless it was taken out.
///
/// A connection that is taken out and not put back is closed, so that a late reply cannot be mistaken for the
/// reply to another call.
pub struct PooledConnection<C: Connector> {
    pool: Arc<ConnectionPool<C>>,
    connection: Option<C::Connection>,
    is_reused: bool,
    /// Dropped before the queue slot, so that an urgent caller is next.
    _permit: OwnedSemaphorePermit,
    _turn: Option<OwnedSemaphorePermit>,
}

/// Where a caller's connection comes from.
enum Source {
    Idle,
    Opened,
}

/// A connection that was idle for longer may have closed unnoticed, and is checked before use.
const MAX_UNCHECKED_IDLE: Duration = Duration::from_secs(1);

/// How long a pool slot stays unused after the server refused a connection for it.
const GROWTH_BACKOFF: Duration = Duration::from_secs(1);

/// How long a caller waits for a new connection before it turns to an open one.
const SLOW_CONNECT: Duration = Duration::from_millis(250);

impl<C: Connector> ConnectionPool<C> {
    /// The idle timeout of most pools: 60 seconds.
    pub const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

    /// The idle timeout of connections borrowed from the application: one year. Borrowing them again would make
    /// a renewal queue behind the application's queries.
    pub const BORROWED_IDLE_TIMEOUT: Duration = Duration::from_hours(365 * 24);

    /// A pool of up to `size` connections.
    pub fn new(connector: C, size: usize, idle_timeout: Duration) -> Arc<ConnectionPool<C>> {
        ConnectionPool::with_urgent_reserve(connector, size, 0, idle_timeout)
    }

    /// A pool of up to `size` connections, and `reserve` more for urgent callers.
    pub fn with_urgent_reserve(
        connector: C,
        size: usize,
        reserve: usize,
        idle_timeout: Duration,
    ) -> Arc<ConnectionPool<C>> {
        Arc::new(ConnectionPool {
            connector,
            permits: Arc::new(Semaphore::new(size + reserve)),
            queue: Arc::new(Semaphore::new(size)),
            in_use: AtomicUsize::new(0),
            idle: IdleConnections::new(idle_timeout),
        })
    }

    /// Returns the connector.
    pub fn connector(&self) -> &C {
        &self.connector
    }

    /// Adds an open connection to a pool that has none yet.
    pub fn add(&self, connection: C::Connection) {
        self.idle.put_back(connection);
    }

    /// Closes the idle connections.
    pub fn close_idle(&self) {
        self.idle.clear();
    }

    /// Waits for a free connection, without a timeout.
    ///
    /// # Errors
    ///
    /// Those of [`Connector::connect`], if no other caller has a connection that will be free.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the caller leaves the queue, and nothing was sent for it.
    pub async fn acquire(self: &Arc<Self>) -> Result<PooledConnection<C>> {
        let turn = permit_of(&self.queue).await;
        self.acquire_next(Some(turn), MAX_UNCHECKED_IDLE).await
    }

    /// As [`acquire`](ConnectionPool::acquire), without the round trip that checks an idle connection.
    ///
    /// # Errors
    ///
    /// As for `acquire`.
    ///
    /// # Cancel safety
    ///
    /// As for `acquire`.
    pub async fn acquire_unchecked(self: &Arc<Self>) -> Result<PooledConnection<C>> {
        let turn = permit_of(&self.queue).await;
        self.acquire_next(Some(turn), Duration::MAX).await
    }

    /// As [`acquire`](ConnectionPool::acquire), before all callers that are not urgent.
    ///
    /// # Errors
    ///
    /// As for `acquire`.
    ///
    /// # Cancel safety
    ///
    /// As for `acquire`.
    pub async fn acquire_urgent(self: &Arc<Self>) -> Result<PooledConnection<C>> {
        self.acquire_next(None, MAX_UNCHECKED_IDLE).await
    }

    async fn acquire_next(
        self: &Arc<Self>,
        turn: Option<OwnedSemaphorePermit>,
        max_unchecked: Duration,
    ) -> Result<PooledConnection<C>> {
        loop {
            let permit = permit_of(&self.permits).await;
            if let Some(connection) = self.take_idle(max_unchecked).await {
                return Ok(self.lend(connection, Source::Idle, permit, turn));
            }

            let error = {
                let pool = self.clone();
                let mut opening = Box::pin(async move { pool.connector.connect().await });
                match self.unless_slow(&mut opening).await {
                    Some(Ok(connection)) => return Ok(self.lend(connection, Source::Opened, permit, turn)),
                    Some(Err(error)) => error,
                    None => {
                        tokio::spawn(self.clone().finish_opening(opening, permit));
                        continue;
                    }
                }
            };

            // The caller fails only if the pool has no open connection. A connection is made idle before it stops
            // counting as in use, so checking in this order misses none.
            let is_any_in_use = self.in_use.load(Ordering::Acquire) > 0;
            if let Some(connection) = self.take_idle(max_unchecked).await {
                return Ok(self.lend(connection, Source::Idle, permit, turn));
            }
            if !is_any_in_use {
                return Err(error);
            }
            // Shrink the pool temporarily, so that this caller waits for an open connection.
            tokio::spawn(async move {
                sleep(GROWTH_BACKOFF).await;
                drop(permit);
            });
        }
    }

    /// Counts a connection as in use until the result is dropped.
    fn lend(
        self: &Arc<Self>,
        connection: C::Connection,
        source: Source,
        permit: OwnedSemaphorePermit,
        turn: Option<OwnedSemaphorePermit>,
    ) -> PooledConnection<C> {
        self.in_use.fetch_add(1, Ordering::Relaxed);
        let is_reused = matches!(source, Source::Idle);
        PooledConnection { pool: self.clone(), connection: Some(connection), is_reused, _permit: permit, _turn: turn }
    }

    /// Awaits a new connection. Returns `None` if that is slow, and the pool has an open one to wait for instead.
    async fn unless_slow<T>(&self, opening: &mut (impl Future<Output = T> + Unpin)) -> Option<T> {
        loop {
            if let Ok(opened) = timeout(SLOW_CONNECT, &mut *opening).await {
                return Some(opened);
            }
            if self.in_use.load(Ordering::Acquire) > 0 || !self.idle.is_empty() {
                return None;
            }
        }
    }

    /// Adds a connection that no caller waits for. It keeps its `permit` meanwhile, so that the pool keeps its size.
    async fn finish_opening(
        self: Arc<Self>,
        opening: impl Future<Output = Result<C::Connection>>,
        permit: OwnedSemaphorePermit,
    ) {
        match opening.await {
            Ok(connection) => self.idle.put_back(connection),
            Err(_) => sleep(GROWTH_BACKOFF).await,
        }
        drop(permit);
    }

    /// Acquires a connection for a batch, and drops the operations that were cancelled meanwhile, unsent.
    /// Returns `None` if none remain, or if all were failed with the connection error.
    pub async fn acquire_for<Op, Reply>(
        self: &Arc<Self>,
        mut batch: Vec<PendingOp<Op, Reply>>,
    ) -> Option<(PooledConnection<C>, Vec<PendingOp<Op, Reply>>)> {
        let connection = self.acquire().await;
        batch.retain(|pending| pending.reply.is_wanted());
        match connection {
            Ok(connection) => (!batch.is_empty()).then_some((connection, batch)),
            Err(error) => {
                PendingOp::reject_all(batch, &error);
                None
            }
        }
    }

    /// The idle connection that was used last, if it was used just now or still answers.
    async fn take_idle(&self, max_unchecked: Duration) -> Option<C::Connection> {
        let (mut connection, unused) = self.idle.take()?;
        if unused < max_unchecked || self.connector.is_alive(&mut connection).await {
            return Some(connection);
        }
        // The others were idle for longer still.
        self.idle.clear();
        None
    }
}

async fn permit_of(semaphore: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    semaphore.clone().acquire_owned().await.expect("BUG: the semaphore is never closed")
}

impl<C: Connector> PooledConnection<C> {
    /// Returns the pool's connector.
    pub fn connector(&self) -> &C {
        &self.pool.connector
    }

    /// True if nothing was sent over it since it was idle: the server may have ended it meanwhile.
    pub fn is_reused(&self) -> bool {
        self.is_reused && self.connection.is_some()
    }

    /// Takes the connection out, or opens another one. If it is not put back, it is closed.
    ///
    /// # Errors
    ///
    /// Those of [`Connector::connect`].
    pub async fn take(&mut self) -> Result<C::Connection> {
        match self.connection.take() {
            Some(connection) => Ok(connection),
            None => self.pool.connector.connect().await,
        }
    }

    /// Puts the connection back after it was used.
    pub fn put_back(&mut self, connection: C::Connection) {
        self.is_reused = false;
        self.connection = Some(connection);
    }

    /// Closes the idle connections of the pool, which lead to the same server as one that has ended.
    pub fn close_idle(&self) {
        self.pool.close_idle();
    }
}

impl<C: Connector> Drop for PooledConnection<C> {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.pool.idle.put_back(connection);
        }
        self.pool.in_use.fetch_sub(1, Ordering::Release);
    }
}

impl<C: Connector> fmt::Debug for ConnectionPool<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionPool").field("idle", &self.idle).finish_non_exhaustive()
    }
}

impl<C: Connector> fmt::Debug for PooledConnection<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PooledConnection").field("is_reused", &self.is_reused).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicU32};

    use super::*;
    use crate::types::{Error, ErrorKind};

    const SLOW_LOGIN: Duration = Duration::from_secs(30);

    /// Counts the connections, each of which is a number.
    #[derive(Default)]
    struct Counter {
        opened: AtomicU32,
        has_ended: AtomicBool,
        is_full: AtomicBool,
        is_slow: AtomicBool,
    }

    impl Connector for Counter {
        type Connection = u32;

        async fn connect(&self) -> Result<u32> {
            if self.is_slow.load(Ordering::Relaxed) {
                sleep(SLOW_LOGIN).await;
            }
            if self.is_full.load(Ordering::Relaxed) {
                Err(Error::refused(ErrorKind::Unavailable, "no connection left"))
            } else {
                Ok(self.opened.fetch_add(1, Ordering::Relaxed))
            }
        }

        async fn is_alive(&self, _connection: &mut u32) -> bool {
            !self.has_ended.load(Ordering::Relaxed)
        }
    }

    fn pool(size: usize) -> Arc<ConnectionPool<Counter>> {
        ConnectionPool::new(Counter::default(), size, ConnectionPool::<Counter>::IDLE_TIMEOUT)
    }

    #[tokio::test(start_paused = true)]
    async fn connections_are_reused_up_to_the_pool_size() {
        let pool = pool(2);
        let (first, second) = (pool.acquire().await.unwrap(), pool.acquire().await.unwrap());
        let third = tokio::time::timeout(Duration::from_secs(5), pool.acquire()).await;
        assert!(third.is_err(), "both are in use");
        drop(first);
        let mut third = pool.acquire().await.unwrap();
        assert!(third.is_reused() && !second.is_reused());
        assert_eq!(third.take().await.unwrap(), 0);
        third.put_back(0);
        assert!(!third.is_reused(), "it has answered since");
    }

    #[tokio::test(start_paused = true)]
    async fn urgent_caller_bypasses_the_queue() {
        let (pool, served) = (pool(1), AtomicU32::new(0));
        let first = pool.acquire().await.unwrap();
        let crowd = futures_util::future::join_all((0..100).map(|_| async {
            let connection = pool.acquire().await.unwrap();
            served.fetch_add(1, Ordering::Relaxed);
            sleep(Duration::from_millis(1)).await;
            drop(connection);
        }));
        let urgent = async {
            // Let the other callers queue up.
            tokio::task::yield_now().await;
            let waits = pool.acquire_urgent();
            drop(first);
            drop(waits.await.unwrap());
            served.load(Ordering::Relaxed)
        };
        let (_, served_before) = tokio::join!(crowd, urgent);
        assert!(served_before <= 1, "{served_before} normal callers were served first");
    }

    #[tokio::test(start_paused = true)]
    async fn taken_connection_is_closed_unless_put_back() {
        let pool = pool(1);
        let mut connection = pool.acquire().await.unwrap();
        assert_eq!(connection.take().await.unwrap(), 0);
        assert_eq!(connection.take().await.unwrap(), 1, "another one is opened");
        drop(connection);
        assert_eq!(pool.acquire().await.unwrap().take().await.unwrap(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn dead_idle_connections_are_not_used() {
        let pool = pool(2);
        let both = [pool.acquire().await.unwrap(), pool.acquire().await.unwrap()];
        drop(both);
        pool.connector().has_ended.store(true, Ordering::Relaxed);
        tokio::time::sleep(MAX_UNCHECKED_IDLE).await;
        assert_eq!(pool.acquire().await.unwrap().take().await.unwrap(), 2);
        assert_eq!(pool.acquire().await.unwrap().take().await.unwrap(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn urgent_caller_takes_the_open_connection_while_a_new_one_hangs() {
        let pool = ConnectionPool::with_urgent_reserve(Counter::default(), 1, 1, SLOW_LOGIN * 10);
        let first = pool.acquire().await.unwrap();
        pool.connector().is_slow.store(true, Ordering::Relaxed);
        let (urgent, ()) = tokio::join!(timeout(SLOW_LOGIN / 10, pool.acquire_urgent()), async {
            sleep(Duration::from_millis(1)).await;
            drop(first);
        });
        let mut urgent = urgent.expect("the caller waited for the new connection").unwrap();
        assert_eq!(urgent.take().await.unwrap(), 0);
        assert_eq!(pool.acquire().await.unwrap().take().await.unwrap(), 1, "the slow connection joins the pool");
    }

    #[tokio::test(start_paused = true)]
    async fn callers_share_connections_when_the_server_is_full() {
        let pool = pool(4);
        let first = pool.acquire().await.unwrap();
        pool.connector().is_full.store(true, Ordering::Relaxed);
        let (second, ()) = tokio::join!(pool.acquire(), async {
            sleep(Duration::from_millis(1)).await;
            drop(first);
        });
        assert_eq!(second.unwrap().take().await.unwrap(), 0);
        assert!(pool.acquire().await.is_err(), "no connection is in use, so the error must be returned");
        pool.connector().is_full.store(false, Ordering::Relaxed);
        let mut all = Vec::new();
        for _ in 0..4 {
            all.push(pool.acquire().await.expect("it grows again"));
        }
    }
}
