//! Servers that crash or pause, and replies that are lost.

use std::time::{Duration, Instant};

use lock_conformance::contention::{Crowd, Load};
use lock_conformance::steps::{grant, grant_eventually, name, request};
use lock_conformance::{KillableServers, ServerControls};
use lock_core::{Attempt, Claim, ErrorKind, Locks, ReleaseOutcome, Share};
use lock_testkit::{Inconclusive, MariaDb, PostgresServer, Proxy, conclude_async};

use crate::fixture::{LONG, Table, init, locks, on_both_servers, open, registry, try_open};
use crate::server::Server;

/// Far longer than the time-outs of these tests.
const MAX_DURATION: Duration = Duration::from_secs(20);
/// Only replies are the subject. A busy machine can need longer than this to connect.
const SHORT_TIMEOUTS: &str = "connect_timeout=3s&response_timeout=500ms";

fn what_is_promised_of_a_crash_and_a_pause_is_kept<S: Server>() {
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

async fn a_dead_server_is_an_error_within_the_time_outs<S: Server>() {
    let mut server = S::start();
    init(&server.url()).await;
    let url = format!("{}?{SHORT_TIMEOUTS}", server.url());
    let store = open(&url).await;
    server.kill();
    let claim = Claim::new(name("job"), LONG);
    for _ in 0..3 {
        let started = Instant::now();
        let error = store.request(&claim).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(started.elapsed() < MAX_DURATION, "it took {:?}", started.elapsed());
    }
    let error = try_open(&url).await.err().unwrap();
    assert!(error.kind() == ErrorKind::Unavailable && !error.may_have_taken_effect(), "{error:?}");
}

async fn a_request_that_a_paused_server_applies_later_leaves_no_lock<S: Server>() {
    let server = S::start();
    init(&server.url()).await;
    let store = open(&format!("{}?{SHORT_TIMEOUTS}", server.url())).await;
    let locks = Locks::builder_of(store.clone()).ttl(LONG).call_timeout(Duration::from_secs(1)).build();
    // Opens the connection, and inserts the row.
    locks.lock("job").acquire().await.unwrap().release().await.unwrap();
    server.pause();
    let error = locks.lock("job").try_acquire().await.err().unwrap();
    assert!(error.kind() == ErrorKind::TimedOut && error.may_have_taken_effect(), "{error:?}");
    server.resume();
    // The withdrawal is repeated until it meets the late request.
    grant_eventually(&*open(&server.url()).await, &Claim::new(name("job"), LONG)).await;
}

async fn a_lost_reply_is_unknown_and_the_same_holder_asks_again<S: Server>() {
    let table = Table::<S>::new().await;
    let proxy = Proxy::to(table.server.port());
    let store = table.open_through(&proxy, &format!("&{SHORT_TIMEOUTS}")).await;
    let (first, claim) = (Claim::new(name("first"), LONG), Claim::new(name("job"), LONG));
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
    assert_eq!(grant(&*table.open().await, &claim).await, token, "asked again on another connection");
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

async fn a_holder_that_is_cut_off_is_told_in_time<S: Server>() {
    let table = Table::<S>::new().await;
    let proxy = Proxy::to(table.server.port());
    let near = table.open_through(&proxy, &format!("&{SHORT_TIMEOUTS}")).await;
    let far = table.open().await;
    let guard = locks(&near).lock("job").ttl(Duration::from_secs(2)).acquire().await.unwrap();
    proxy.hold();
    let next = locks(&far).lock("job").acquire().await.unwrap();
    assert!(!guard.is_valid(), "it was told before another was let in");
    assert!(next.token_if_any() > guard.token_if_any());
    proxy.forward();
    assert!(next.is_valid());
}

async fn a_server_clock_that_is_set_forward_makes_two_holders_and_the_fence_tells_them_apart<S: Server>() {
    let server = S::start_with_clock();
    init(&server.url()).await;
    let store = open(&server.url()).await;
    let held = locks(&store).lock("job").acquire().await.unwrap();
    assert!(matches!(store.request(&Claim::new(name("job"), LONG)).await.unwrap(), Attempt::Held(_)));
    server.set_clock(7_200);
    let next = grant_eventually(&*store, &Claim::new(name("job"), LONG)).await;
    assert!(held.is_valid(), "its holder believes");
    let resource = lock_core::Fence::in_memory();
    drop(resource.enter(&name("job"), &next).await.unwrap());
    assert!(resource.enter(&name("job"), held.token_if_any().unwrap()).await.is_err(), "and is refused");
    assert!(held.renew().await.is_err() && !held.is_valid(), "and learns with its next renewal");
}

async fn a_server_clock_that_is_set_back_keeps_a_lease_for_longer_and_never_for_less<S: Server>() {
    let server = S::start_with_clock();
    init(&server.url()).await;
    let store = open(&server.url()).await;
    let claim = Claim::new(name("job"), Duration::from_secs(1));
    let token = grant(&*store, &claim).await;
    server.set_clock(-7_200);
    tokio::time::sleep(Duration::from_secs(2)).await;
    let next = Claim::new(name("job"), LONG);
    let Attempt::Held(held) = store.request(&next).await.unwrap() else { panic!("it is kept") };
    assert!(held.retry_after > Duration::from_secs(3_600), "{:?}", held.retry_after);
    // The clock is right again, and tokens did not depend on it.
    server.set_clock(0);
    assert!(grant_eventually(&*store, &next).await > token);
}

async fn a_server_that_is_killed_under_load_and_comes_back_repeats_no_token_and_frees_no_lease<S: Server>() {
    let mut server = S::start();
    init(&server.url()).await;
    // Held throughout, and not renewed: the record must survive every crash.
    let keeper = open(&server.url()).await;
    let held = Claim::new(name("held"), LONG);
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
        let attempt = request(&*keeper, &Claim::new(name("held"), LONG)).await;
        assert!(matches!(attempt, Attempt::Held(_)), "a lease within its TTL was given to another: {attempt:?}");
    }
    load.go_on(Duration::from_millis(700), 6).await;
    assert_eq!(load.end().await.check(), Ok(()));
    assert_eq!(grant(&*keeper, &held).await, token, "the holder itself still has it");
}

#[test]
fn what_is_promised_of_a_crash_and_a_pause_is_kept_on_postgres() {
    what_is_promised_of_a_crash_and_a_pause_is_kept::<PostgresServer>();
}

#[test]
fn what_is_promised_of_a_crash_and_a_pause_is_kept_on_mysql() {
    what_is_promised_of_a_crash_and_a_pause_is_kept::<MariaDb>();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn crashes_under_load_on_postgres() {
    a_server_that_is_killed_under_load_and_comes_back_repeats_no_token_and_frees_no_lease::<PostgresServer>().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crashes_under_load_on_mysql() {
    a_server_that_is_killed_under_load_and_comes_back_repeats_no_token_and_frees_no_lease::<MariaDb>().await;
}

on_both_servers! {
    a_dead_server_is_an_error_within_the_time_outs,
    a_request_that_a_paused_server_applies_later_leaves_no_lock,
    a_lost_reply_is_unknown_and_the_same_holder_asks_again,
    a_holder_that_is_cut_off_is_told_in_time,
    a_server_clock_that_is_set_forward_makes_two_holders_and_the_fence_tells_them_apart,
    a_server_clock_that_is_set_back_keeps_a_lease_for_longer_and_never_for_less,
}
