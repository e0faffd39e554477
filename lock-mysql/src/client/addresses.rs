//! Reaching a server whose name has a silent address.
//!
//! sqlx tries a name's addresses in turn, and accepts no socket from us. So the first attempt uses the name, which a TLS
//! proxy may need for routing. If that is slow, further attempts log in at each address. Only their success ends the
//! first attempt: a refusal may come from a replica behind the same name, or from a proxy that missed the name.

use std::net::{IpAddr, SocketAddr};
use std::sync::OnceLock;
use std::time::Duration;

use lock_core::internal::addresses::{first_success, look_up};
use lock_core::{Error, Result};
use lock_sql::BoxFuture;
use tokio::time::{sleep, timeout};

use crate::client::connection::Connection;

/// How long an attempt runs alone. A login takes several round trips, so this is longer than for a TCP connection.
const HEAD_START: Duration = Duration::from_millis(500);

/// After a head start for the name, runs `attempt` at the addresses of `server` (`host:port`), if it has several.
/// `refusal` receives the first error that a server has answered with.
pub(super) async fn connect_by_address(
    server: &str,
    limit: Duration,
    refusal: &OnceLock<Error>,
    attempt: impl Fn(IpAddr) -> BoxFuture<'static, Result<Connection>>,
) -> Option<Connection> {
    sleep(HEAD_START.min(limit / 4)).await;
    let mut addresses = look_up(server).await.ok()?;
    if addresses.len() < 2 {
        return None;
    }
    // sqlx probably waits for the first. That cannot be left out, because DNS may rotate the order for each lookup.
    addresses.rotate_left(1);
    let spawn = |address: SocketAddr| {
        // A login finishes even if it is no longer needed. MySQL blocks a host after `max_connect_errors` aborted ones.
        let task = tokio::spawn(timeout(limit, attempt(address.ip())));
        async move {
            let Ok(Ok(outcome)) = task.await else { return Err(()) };
            outcome.map_err(|error| {
                // A network error is retryable, and has no cause.
                if !error.is_retryable() || !error.causes().is_empty() {
                    refusal.get_or_init(|| error);
                }
            })
        }
    };
    first_success(addresses, HEAD_START, limit, spawn).await.ok()
}
