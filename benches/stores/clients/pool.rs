//! A minimal SQL connection pool. sqlx's own pings each connection that is returned, which would double the bare
//! clients' round trips.

use std::sync::{Arc, Mutex};

use sqlx::Connection;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::worker::Result;

const CONNECTIONS: usize = 16;

pub(super) struct Pool<C> {
    url: String,
    permits: Arc<Semaphore>,
    idle: Mutex<Vec<C>>,
}

/// A connection that returns to its pool when dropped.
pub(super) struct Borrowed<C> {
    pool: Arc<Pool<C>>,
    connection: Option<C>,
    _permit: OwnedSemaphorePermit,
}

impl<C: Connection> Pool<C> {
    pub(super) fn new(url: &str) -> Arc<Pool<C>> {
        Arc::new(Pool { url: url.to_owned(), permits: Arc::new(Semaphore::new(CONNECTIONS)), idle: Mutex::default() })
    }

    pub(super) async fn borrow(self: &Arc<Self>) -> Result<Borrowed<C>> {
        let permit = self.permits.clone().acquire_owned().await?;
        let idle = self.idle.lock().expect("BUG: a panic with the lock").pop();
        let connection = match idle {
            Some(connection) => connection,
            None => C::connect(&self.url).await?,
        };
        Ok(Borrowed { pool: self.clone(), connection: Some(connection), _permit: permit })
    }
}

impl<C> Borrowed<C> {
    pub(super) fn connection(&mut self) -> &mut C {
        self.connection.as_mut().expect("BUG: only `drop` takes the connection")
    }
}

impl<C> Drop for Borrowed<C> {
    fn drop(&mut self) {
        self.pool.idle.lock().expect("BUG: a panic with the lock").extend(self.connection.take());
    }
}
