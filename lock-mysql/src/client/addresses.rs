//! Reaching a server on this machine whose name has a silent address, as `localhost` has on Windows.
//!
//! sqlx tries a name's addresses in turn, and accepts no socket from us. So the first attempt uses the name, which a TLS
//! proxy may need for routing. If that is slow, a bare connection shows whether the first address is silent. If so,
//! further attempts log in at the other addresses. Only their success ends the first attempt: a refusal may come from a
//! proxy that missed the name.
//!
//! Other machines get no further attempts. There, a distant address looks like a silent one, and MySQL counts each bare
//! connection towards `max_connect_errors`.
//!
//! So if the first address of another machine is silent, connecting times out. It does for a name with only loopback
//! addresses too, with `verify-full` or the application's pool. While the first address of `localhost` is silent, the
//! refusal of a wrong password is not final either, so connecting times out with both errors.

use std::net::{IpAddr, SocketAddr};
use std::sync::OnceLock;
use std::time::Duration;

use lock_core::kit::{addresses::connect_tcp, addresses::first_success, addresses::look_up};
use lock_core::{Error, Result};
use lock_sql::BoxFuture;
use tokio::time::{sleep, timeout};

use crate::client::connection::Connection;

/// How long an attempt runs alone. A login takes several round trips, so this is longer than for a TCP connection.
const HEAD_START: Duration = Duration::from_millis(500);

/// After a head start for the name, runs `attempt` at the other addresses of `server` (`host:port`), if it is local.
/// `refusal` receives the first error that a server has answered with.
pub(super) async fn connect_by_address(
    server: &str,
    limit: Duration,
    refusal: &OnceLock<Error>,
    attempt: impl Fn(IpAddr) -> BoxFuture<'static, Result<Connection>>,
) -> Option<Connection> {
    let head_start = HEAD_START.min(limit / 4);
    sleep(head_start).await;
    let mut addresses = look_up(server).await.ok()?;
    if addresses.len() < 2 || !addresses.iter().all(|address| address.ip().is_loopback()) {
        return None;
    }
    // If the first address accepts, the login is merely slow, as through a tunnel. Another address may lead to another
    // server, which would grant a held lock.
    let first = addresses.remove(0);
    if connect_tcp(first.to_string(), head_start / 2).await.is_ok() {
        return None;
    }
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
