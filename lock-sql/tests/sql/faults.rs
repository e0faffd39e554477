//! Servers that crash or pause, and replies that are lost.

use std::time::{Duration, Instant};

use lock_conformance::contention::{Crowd, Load};
use lock_conformance::steps::{grant, grant_eventually, name, request};
use lock_conformance::{KillableServers, ServerControls};
use lock_core::{Attempt, Claim, ErrorKind, Locks, ReleaseOutcome, Share};
use lock_testkit::{Inconclusive, MariaDb, PostgresServer, Proxy, conclude_async};

use crate::fixture::{LONG_TTL, Table, init, locks, on_both_servers, open, registry, try_open};
use crate::server::Server;

/// Far longer than the timeouts of these tests.
const MAX_DURATION: Duration = Duration::from_secs(20);
/// These tests concern only replies, and a busy machine can be slow to connect.
const SHORT_TIMEOUTS: &str = "connect_timeout=3s&response_timeout=500ms";

fn crash_and_pause_guarantees_hold<S: Server>() {
    let controls = ServerControls {
        start: S::start,
        restart: S::restart,
        pause: S::pause,
        resume: S::resume,
        url: |server: &S, number| format!("{}?table=t{number}", server.url()),
    };
    let servers = KillableServers::new(registry(), controls);
    servers.expect_passed("crash", 2);
    servers.expect_passed("a_pause", 1);
}

async fn dead_server_fails_within_the_timeouts<S: Server>() {
    let mut server = S::start();
    init(&server.url()).await;
    let url = format!("{}?{SHORT_TIMEOUTS}", server.url());
    let store = open(&url).await;
    server.kill();
    let claim = Claim::new(name("job"), LONG_TTL);
    for _ in 0..3 {
        let started = Instant::now();
        let error = store.request(&claim).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(started.elapsed() < MAX_DURATION, "the request took {:?}", started.elapsed());
    }
    let error = try_open(&url).await.err().unwrap();
    assert!(error.kind() == ErrorKind::Unavailable && !error.may_have_taken_effect(), "{error:?}");
}

async fn late_grant_by_paused_server_is_withdrawn<S: Server>() {
    let server = S::start();
    init(&server.url()).await;
    let store = open(&format!("{}?{SHORT_TIMEOUTS}", server.url())).await;
    let locks = Locks::builder_of(store.clone()).ttl(LONG_TTL).call_timeout(Duration::from_secs(1)).build();
    // Opens the connection, and inserts the row.
    locks.lock("job").acquire().await.unwrap().release().await.unwrap();
    server.pause();
    let error = locks.lock("job").try_acquire().await.err().unwrap();
    assert!(error.kind() == ErrorKind::TimedOut && error.may_have_taken_effect(), "{error:?}");
    server.resume();
    // The withdrawal is retried until it finds the late grant.
    grant_eventually(&*open(&server.url()).await, &Claim::new(name("job"), LONG_TTL)).await;
}

async fn lost_reply_is_unknown_and_retry_is_idempotent<S: Server>() {
    let table = Table::<S>::new().await;
    let proxy = Proxy::to(table.server.port());
    let store = table.open_through(&proxy, &format!("&{SHORT_TIMEOUTS}")).await;
    let (first, claim) = (Claim::new(name("first"), LONG_TTL), Claim::new(name("job"), LONG_TTL));
    conclude_async(async || {
        grant(&*store, &first).await;
        proxy.lose_replies();
        let error = store.request(&claim).await.err().unwrap();
        proxy.forward();
        if error.may_have_taken_effect() {
            return Ok(());
        }
        // The store had to open another connection first, so it must not have sent the request.
        assert!(error.to_string().contains("connecting"), "{error:?}");
        assert_eq!(locks(&table.open().await).inspect("job").await.unwrap().len(), 0, "{error:?}");
        Err(Inconclusive(format!("the request found no open connection: {error}")))
    })
    .await;
    let token = grant(&*store, &claim).await;
    assert_eq!(grant(&*table.open().await, &claim).await, token, "a retry on another connection changed the token");
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

async fn partitioned_lease_ends_before_the_next_grant<S: Server>() {
    let table = Table::<S>::new().await;
    let proxy = Proxy::to(table.server.port());
    let near = table.open_through(&proxy, &format!("&{SHORT_TIMEOUTS}")).await;
    let far = table.open().await;
    let guard = locks(&near).lock("job").ttl(Duration::from_secs(2)).acquire().await.unwrap();
    proxy.hold();
    let next = locks(&far).lock("job").acquire().await.unwrap();
    assert!(!guard.is_valid(), "the old guard is still valid after the next grant");
    assert!(next.token_if_any() > guard.token_if_any());
    proxy.forward();
    assert!(next.is_valid());
}

async fn fence_rejects_stale_holder_after_forward_clock_step<S: Server>() {
    let server = S::start_with_clock();
    init(&server.url()).await;
    let store = open(&server.url()).await;
    let held = locks(&store).lock("job").acquire().await.unwrap();
    assert!(matches!(store.request(&Claim::new(name("job"), LONG_TTL)).await.unwrap(), Attempt::Held(_)));
    server.set_clock(7_200);
    let next = grant_eventually(&*store, &Claim::new(name("job"), LONG_TTL)).await;
    assert!(held.is_valid(), "the old guard should not have noticed the clock step");
    let resource = lock_core::Fence::in_memory();
    drop(resource.enter(&name("job"), &next).await.unwrap());
    assert!(
        resource.enter(&name("job"), held.token_if_any().unwrap()).await.is_err(),
        "the fence admitted the stale token"
    );
    assert!(held.renew().await.is_err() && !held.is_valid(), "the renewal did not detect the loss");
}

async fn backward_clock_step_only_prolongs_a_lease<S: Server>() {
    let server = S::start_with_clock();
    init(&server.url()).await;
    let store = open(&server.url()).await;
    let claim = Claim::new(name("job"), Duration::from_secs(1));
    let token = grant(&*store, &claim).await;
    server.set_clock(-7_200);
    tokio::time::sleep(Duration::from_secs(2)).await;
    let next = Claim::new(name("job"), LONG_TTL);
    let Attempt::Held(held) = store.request(&next).await.unwrap() else {
        panic!("the lease expired although the clock was set back")
    };
    assert!(held.retry_after > Duration::from_secs(3_600), "{:?}", held.retry_after);
    // The clock is correct again, and tokens did not depend on it.
    server.set_clock(0);
    assert!(grant_eventually(&*store, &next).await > token);
}

async fn crashes_under_load_keep_tokens_and_leases<S: Server>() {
    let mut server = S::start();
    init(&server.url()).await;
    // Held throughout, and not renewed: the record must survive every crash.
    let keeper = open(&server.url()).await;
    let held = Claim::new(name("held"), LONG_TTL);
    let token = grant(&*keeper, &held).await;
    let mut stores = Vec::new();
    for _ in 0..8 {
        stores.push(open(&format!("{}?{SHORT_TIMEOUTS}&connections=2", server.url())).await);
    }
    let crowd =
        Crowd { clients: 8, shares: &[Share::Lock], ttl: Duration::from_secs(3), pace: Duration::from_millis(8) };
    let load = Load::start(crowd, stores);
    for _ in 0..3 {
        load.go_on(Duration::from_millis(700), 6).await;
        server.restart();
        let attempt = request(&*keeper, &Claim::new(name("held"), LONG_TTL)).await;
        assert!(matches!(attempt, Attempt::Held(_)), "a lease within its TTL was given to another: {attempt:?}");
    }
    load.go_on(Duration::from_millis(700), 6).await;
    assert_eq!(load.end().await.check(), Ok(()));
    assert_eq!(grant(&*keeper, &held).await, token, "the holder's token changed");
}

#[test]
fn crash_and_pause_guarantees_hold_on_postgres() {
    crash_and_pause_guarantees_hold::<PostgresServer>();
}

#[test]
fn crash_and_pause_guarantees_hold_on_mysql() {
    crash_and_pause_guarantees_hold::<MariaDb>();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn crashes_under_load_on_postgres() {
    crashes_under_load_keep_tokens_and_leases::<PostgresServer>().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crashes_under_load_on_mysql() {
    crashes_under_load_keep_tokens_and_leases::<MariaDb>().await;
}

on_both_servers! {
    dead_server_fails_within_the_timeouts,
    late_grant_by_paused_server_is_withdrawn,
    lost_reply_is_unknown_and_retry_is_idempotent,
    partitioned_lease_ends_before_the_next_grant,
    fence_rejects_stale_holder_after_forward_clock_step,
    backward_clock_step_only_prolongs_a_lease,
}
