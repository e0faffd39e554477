//! Leaving a server's last connections to holders and other applications.
//!
//! A store that holds nothing disconnects from a crowded server, and connects only to refresh its queue entries.
//!
//! Distant waiters do so when less than a fifth of the connections are free, and others at a twentieth. They keep their
//! places, but can be up to 2.5 s late. Borrowed and pooled connections stay open, as do those of PostgreSQL's advisory
//! mode.

use std::pin::pin;
use std::time::Duration;

use lock_core::Result;
use lock_core::kit::locked;
use tokio::time::{Instant, timeout};

use crate::protocol::dialect::{ConnectionLimit, Waits};

/// How long a store assumes that the server still has connections to spare.
const ROOM_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a store stays disconnected, unless it has a queue entry to refresh.
pub(crate) const DISCONNECTED_PAUSE: Duration = Duration::from_secs(1);

/// With more waiters, one of them would need the connection again at once.
const MAX_YIELDING_WAITERS: usize = 16;

/// How soon a waiter may be served. Disconnecting makes it late, so a near one does it only as a last resort.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Distance {
    Near,
    Far,
}

/// Awaits `waiting`, or returns `None` once the store has disconnected. The caller must be counted as waiting.
pub(crate) async fn unless_crowded<D: Waits>(
    dialect: &D,
    distance: Distance,
    waiting: impl Future<Output = Result<()>>,
) -> Option<Result<()>> {
    let mut waiting = pin!(waiting);
    while !yield_connection(dialect, distance).await {
        if let Ok(outcome) = timeout(ROOM_CHECK_INTERVAL, &mut waiting).await {
            return Some(outcome);
        }
    }
    None
}

/// Disconnects if the server is crowded and all users of the store are waiting. Returns whether it did.
async fn yield_connection<D: Waits>(dialect: &D, distance: Distance) -> bool {
    let usage = dialect.usage();
    let had_room_at = &dialect.queue().had_room_at;
    let had_room = locked(had_room_at).is_some_and(|at| at.elapsed() < ROOM_CHECK_INTERVAL);
    if had_room || usage.users() > MAX_YIELDING_WAITERS || !usage.are_all_waiting() {
        return false;
    }
    // Set first, so that other waiters do not ask at the same time.
    *locked(had_room_at) = Some(Instant::now());
    // The user may lack the privilege to count connections.
    let limits = dialect.connection_limits().await.unwrap_or_default();
    if !limits.iter().any(|limit| is_crowded(limit, distance)) {
        return false;
    }
    *locked(had_room_at) = None;
    // A lock may have been granted meanwhile, and its lease needs the connection.
    if !usage.are_all_waiting() {
        return false;
    }
    dialect.disconnect();
    true
}

fn is_crowded(limit: &ConnectionLimit, distance: Distance) -> bool {
    let wanted_free = match distance {
        Distance::Near => limit.most / 20,
        Distance::Far => limit.most / 5,
    };
    limit.most - limit.used < wanted_free.max(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_waiter_yields_only_the_last_connections() {
        for (most, used, near, far) in
            [(100, 80, false, false), (100, 81, false, true), (100, 96, true, true), (10, 9, true, true)]
        {
            let limit = ConnectionLimit { most, used };
            assert_eq!(
                (is_crowded(&limit, Distance::Near), is_crowded(&limit, Distance::Far)),
                (near, far),
                "{limit:?}"
            );
        }
    }
}
