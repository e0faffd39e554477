//! [`IdleConnections`]: unused connections, closed after a timeout.
//!
//! The most recently used connection is reused first, so that the surplus expires under light load. The pool of
//! `sqlx` rotates through its idle connections, which keeps them all open, and cannot hold HTTP connections.

use std::fmt;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until};

use crate::types::sync::locked;

/// One runtime's unused connections to one server. They are closed after a timeout, because servers limit their
/// total connections.
pub struct IdleConnections<C> {
    shared: Arc<Mutex<Idle<C>>>,
    timeout: Duration,
}

struct Idle<C> {
    /// Each with the moment of its last use, in that order.
    connections: Vec<(C, Instant)>,
    /// True while a task that closes expired connections is running.
    has_closer: bool,
}

impl<C: Send + 'static> IdleConnections<C> {
    /// No connections. Each will be closed when it is idle for longer than `timeout`.
    pub fn new(timeout: Duration) -> IdleConnections<C> {
        let idle = Idle { connections: Vec::new(), has_closer: false };
        IdleConnections { shared: Arc::new(Mutex::new(idle)), timeout }
    }

    /// Takes the connection that was used last, with the time since.
    pub fn take(&self) -> Option<(C, Duration)> {
        let (connection, since) = locked(&self.shared).connections.pop()?;
        Some((connection, since.elapsed()))
    }

    /// Keeps a connection after its use.
    pub fn put_back(&self, connection: C) {
        let mut idle = locked(&self.shared);
        idle.connections.push((connection, Instant::now()));
        let has_closer = std::mem::replace(&mut idle.has_closer, true);
        drop(idle);
        if has_closer {
            return;
        }
        // The task is dropped with its runtime, and then so are the connections.
        match Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn(close_expired(Arc::downgrade(&self.shared), self.timeout))),
            Err(_) => locked(&self.shared).has_closer = false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        locked(&self.shared).connections.is_empty()
    }

    /// Closes all of them.
    pub fn clear(&self) {
        let closed = std::mem::take(&mut locked(&self.shared).connections);
        drop(closed);
    }
}

impl<C> Idle<C> {
    /// Removes the expired connections, and returns them with the next expiry time.
    fn take_expired(&mut self, timeout: Duration) -> (Vec<(C, Instant)>, Option<Instant>) {
        let expired = self.connections.partition_point(|(_, since)| since.elapsed() >= timeout);
        let closed = self.connections.drain(..expired).collect();
        let next = self.connections.first().map(|(_, since)| *since + timeout);
        self.has_closer = next.is_some();
        (closed, next)
    }
}

async fn close_expired<C>(shared: Weak<Mutex<Idle<C>>>, timeout: Duration) {
    while let Some(idle) = shared.upgrade() {
        let (closed, next) = locked(&idle).take_expired(timeout);
        drop((closed, idle));
        let Some(next) = next else { return };
        sleep_until(next).await;
    }
}

impl<C> fmt::Debug for IdleConnections<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IdleConnections")
            .field("count", &locked(&self.shared).connections.len())
            .field("timeout", &self.timeout)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn newest_connection_is_reused_and_the_rest_expire() {
        let idle = IdleConnections::new(TIMEOUT);
        let connections = [(); 3].map(Arc::new);
        for connection in &connections {
            idle.put_back(connection.clone());
            tokio::time::sleep(TIMEOUT / 4).await;
        }
        let (last, unused) = idle.take().unwrap();
        assert!(Arc::ptr_eq(&last, &connections[2]) && unused == TIMEOUT / 4);
        let open = || connections.each_ref().map(|connection| Arc::strong_count(connection) > 1);
        assert_eq!(open(), [true; 3]);
        tokio::time::sleep(TIMEOUT / 4 + Duration::from_millis(1)).await;
        assert_eq!(open(), [false, true, true]);
        tokio::time::sleep(TIMEOUT / 4).await;
        assert_eq!(open(), [false, false, true], "the connection in use must stay open");
        // The task has ended, and another one begins.
        idle.put_back(last);
        assert_eq!(open(), [false, false, true]);
        tokio::time::sleep(TIMEOUT + Duration::from_millis(1)).await;
        assert_eq!(open(), [false; 3]);
    }

    #[tokio::test]
    async fn clear_closes_all_connections() {
        let (idle, connection) = (IdleConnections::new(TIMEOUT), Arc::new(()));
        idle.put_back(connection.clone());
        idle.clear();
        assert!(idle.take().is_none());
        assert_eq!(Arc::strong_count(&connection), 1);
    }
}
