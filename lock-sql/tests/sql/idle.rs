//! Idle connections.

use std::time::{Duration, Instant};

use lock_conformance::steps::{grant, name};
use lock_core::{Attempt, Claim, ReleaseOutcome, Space};
use lock_testkit::eventually;

use crate::fixture::{LONG_TTL, Table, init, on_both_servers, open};
use crate::server::Server;

async fn terminated_idle_connection_fails_no_call<S: Server>() {
    let table = Table::<S>::new().await;
    let store = table.open().await;
    let claim = Claim::new(name("job"), LONG_TTL);
    let token = grant(&*store, &claim).await;
    table.server.end_connections(&table.name).await;
    let Attempt::Granted(again) = store.request(&claim).await.unwrap() else {
        panic!("the holder was refused its own lease")
    };
    assert_eq!(again.token, Some(token));
    table.server.end_connections(&table.name).await;
    assert_eq!(store.inspect(claim.name(), Space::Locks).await.unwrap().pop().unwrap().holder, Some(claim.holder()));
    table.server.end_connections(&table.name).await;
    let released = store.release(&claim, Duration::ZERO).await.unwrap();
    assert_eq!(released, ReleaseOutcome::Held, "wrong release outcome after a reconnect");
    table.server.end_connections(&table.name).await;
    assert_eq!(store.list(Space::Locks, None, 10).await.unwrap().len(), 0);
}

async fn crash_while_idle_fails_no_call<S: Server>() {
    let mut server = S::start();
    init(&server.url()).await;
    let store = open(&server.url()).await;
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(&*store, &claim).await;
    let since = Instant::now();
    // A process that is still running could announce the end of its connection.
    server.pause();
    server.restart();
    // After a shorter time, a connection is used without a ping.
    eventually("the idle time that triggers a ping", async || since.elapsed() > Duration::from_millis(1_100)).await;
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

on_both_servers! {
    terminated_idle_connection_fails_no_call,
    crash_while_idle_fails_no_call,
}
