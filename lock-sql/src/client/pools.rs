//! [`Pools`]: the connection pools of one store.
//!
//! All runtimes share up to `connections` connections, which live on the background runtime, so a holder can renew and
//! release on any of them. Renewals go ahead of all other steps, and open one more connection if all are in use. A
//! connection is closed if a statement times out on it, so a holder then needs a new one.
//!
//! The stores do not use `sqlx::Pool` for their own connections. It has no priority for renewals, and cannot fetch
//! credentials or search for the primary on each connect.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};

use lock_core::kit::{Batcher, ConnectionPool, Connector, locked};
use lock_core::runtime::{PerRuntime, background, for_caller};
use lock_core::{Effect, Error, ErrorKind, Result};
use tokio::runtime::Handle;

use super::borrowed::{RESERVED_CONNECTIONS, check_pool_size, close_with_pool};

/// The connection pools of one store: one per runtime, or one for all runtimes.
///
/// The connections of a pool for all runtimes must be used only by tasks on [`runtime`](Pools::runtime). A task on a caller's
/// runtime would keep its connection from everybody else while that runtime is idle.
pub struct Pools<C: Connector>(Kind<C>);

enum Kind<C: Connector> {
    Dedicated(PerRuntime<Arc<ConnectionPool<C>>>),
    Shared(Arc<ConnectionPool<C>>),
    Borrowed(Arc<ConnectionPool<C>>),
}

/// Creates one pool on the background runtime: up to `size` connections, and one more for an urgent caller that finds
/// them all in use. A renewal can then use any connection of the process, even if the server accepts no further one.
pub fn shared_pools<C: Connector>(connector: C, size: usize) -> Pools<C> {
    Pools(Kind::Shared(ConnectionPool::with_urgent_reserve(connector, size, 1, ConnectionPool::<C>::IDLE_TIMEOUT)))
}

/// Describes the application's pool for [`Pools::borrowed`].
#[derive(Clone, Debug)]
pub struct Loan {
    /// An address that identifies the application's pool. The connector must keep that pool alive.
    pub pool: usize,
    /// The size of the application's pool.
    pub max_connections: u32,
    /// Every setting that affects a connection. Stores with equal text share their connections.
    pub settings: String,
}

/// The loans of this process, each with its [`ConnectionPool`].
static LOANS: Mutex<Vec<(Loan, Weak<dyn Any + Send + Sync>)>> = Mutex::new(Vec::new());

impl<C: Connector> Pools<C> {
    /// Up to `size` connections per runtime, opened on demand.
    pub fn dedicated(connector: C, size: usize) -> Pools<C>
    where
        C: Clone,
    {
        let make = move || ConnectionPool::new(connector.clone(), size, ConnectionPool::<C>::IDLE_TIMEOUT);
        Pools(Kind::Dedicated(PerRuntime::new(make)))
    }

    /// Reserves two connections of the application's pool, one of them for urgent callers, or shares those
    /// of another store with the same [`Loan`]. They are returned when `closed` completes, or when the last
    /// of these stores is dropped.
    ///
    /// `connector` runs on the background runtime, and should open its socket there: a socket works only
    /// while the runtime that opened it is driven.
    ///
    /// # Errors
    ///
    /// Invalid configuration if the application would have no connection left, and the errors of
    /// [`Connector::connect`].
    pub async fn borrowed(
        loan: Loan,
        connector: C,
        closed: impl Future<Output = ()> + Send + 'static,
    ) -> Result<Pools<C>> {
        let (pool, is_new) = share(loan, connector)?;
        let pools = Pools(Kind::Borrowed(pool.clone()));
        if is_new {
            background()?.spawn(close_with_pool(Arc::downgrade(&pool), closed, ConnectionPool::close_idle));
        }
        // Both are taken now, before the application's queries can exhaust its pool.
        let reserve = async move {
            let _first = pool.acquire().await?;
            if is_new { pool.acquire_urgent().await.map(drop) } else { Ok(()) }
        };
        pools.run(reserve).await??;
        Ok(pools)
    }

    /// Returns true if the connections belong to the application's pool.
    pub fn is_borrowed(&self) -> bool {
        matches!(self.0, Kind::Borrowed(_))
    }

    /// Returns the pool for a task on [`runtime`](Pools::runtime).
    ///
    /// # Errors
    ///
    /// As for [`background`].
    pub fn get(&self) -> Result<Arc<ConnectionPool<C>>> {
        match &self.0 {
            Kind::Dedicated(pools) => Ok(Arc::clone(&*pools.get()?)),
            Kind::Shared(pool) | Kind::Borrowed(pool) => Ok(pool.clone()),
        }
    }

    /// Returns the runtime on which the current caller's statements run.
    ///
    /// # Errors
    ///
    /// As for [`background`].
    pub fn runtime(&self) -> Result<Handle> {
        if matches!(self.0, Kind::Dedicated(_)) { for_caller() } else { background() }
    }

    /// Runs `work` in a task on [`runtime`](Pools::runtime).
    ///
    /// # Errors
    ///
    /// [`Unavailable`](ErrorKind::Unavailable), with an unknown effect, if the task was interrupted.
    ///
    /// # Cancel safety
    ///
    /// The task continues if the future is dropped.
    pub async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Result<T> {
        let interrupted = "the database call was interrupted; the outcome is unknown";
        self.runtime()?.spawn(work).await.map_err(|_| Error::new(ErrorKind::Unavailable, Effect::Unknown, interrupted))
    }

    /// Makes `batcher` run its tasks on [`runtime`](Pools::runtime).
    pub fn batcher<Op: Send + 'static, Reply: Send + 'static>(
        &self,
        batcher: Batcher<Op, Reply>,
    ) -> Batcher<Op, Reply> {
        if matches!(self.0, Kind::Dedicated(_)) { batcher } else { batcher.in_background() }
    }

    /// Closes the idle connections of every runtime.
    pub fn close_idle(&self) {
        match &self.0 {
            Kind::Dedicated(pools) => pools.all().iter().for_each(|pool| pool.close_idle()),
            Kind::Shared(pool) | Kind::Borrowed(pool) => pool.close_idle(),
        }
    }
}

/// Finds or creates the connection pool for `loan`, and returns whether it is new.
fn share<C: Connector>(loan: Loan, connector: C) -> Result<(Arc<ConnectionPool<C>>, bool)> {
    check_pool_size(loan.max_connections)?;
    let mut loans = locked(&LOANS);
    loans.retain(|(_, pool)| pool.strong_count() > 0);
    let mut reserved = RESERVED_CONNECTIONS;
    for (other, pool) in loans.iter().filter(|(other, _)| other.pool == loan.pool) {
        if other.settings == loan.settings
            && let Some(pool) = pool.upgrade().and_then(|pool| pool.downcast().ok())
        {
            return Ok((pool, false));
        }
        reserved += RESERVED_CONNECTIONS;
    }
    if reserved >= loan.max_connections {
        return Err(Error::invalid_config(format!(
            "a pool with max_connections={} is too small: stores with different settings would reserve {reserved} \
             connections; give them the same timeouts, or enlarge the pool",
            loan.max_connections
        )));
    }
    let pool = ConnectionPool::with_urgent_reserve(connector, 1, 1, ConnectionPool::<C>::BORROWED_IDLE_TIMEOUT);
    let erased: Arc<dyn Any + Send + Sync> = pool.clone();
    loans.push((loan, Arc::downgrade(&erased)));
    Ok((pool, true))
}

impl<C: Connector> fmt::Debug for Pools<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::Dedicated(pools) => f.debug_tuple("Dedicated").field(pools).finish(),
            Kind::Shared(pool) => f.debug_tuple("Shared").field(pool).finish(),
            Kind::Borrowed(pool) => f.debug_tuple("Borrowed").field(pool).finish(),
        }
    }
}
