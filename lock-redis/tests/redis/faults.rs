//! Paused and dead servers, lost replies, and clock steps.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use lock_core::{Attempt, Claim, ErrorKind, Fence, LockStore, Locks, ReleaseOutcome, Space};
use lock_testkit::fixture::retry;
use lock_testkit::{Proxy, RedisCluster, RedisServer, until};

use crate::fixture::{LONG_TTL, SYNCED, grant, is_held, locks, name, open, request, server, try_open};

/// Far above the timeouts set here, but below both 64 of them in sequence and the time that the client crate needs to
/// give up on a dead server.
const SOON: Duration = Duration::from_secs(8);
const BRIEF: &str = "connect_timeout=300ms&response_timeout=300ms";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_server_fails_within_the_timeouts() {
    let mut server = server();
    let url = format!("{}?{BRIEF}", server.url());
    let store = open(&url).await;
    server.kill();
    let claim = Claim::new(name("job"), LONG_TTL);
    let mut soonest = Duration::MAX;
    for _ in 0..3 {
        let started = Instant::now();
        let error = store.request(&claim).await.err().unwrap();
        assert!(error.is_retryable(), "{error}");
        soonest = soonest.min(started.elapsed());
    }
    assert!(soonest < SOON, "it took {soonest:?}");
    let error = try_open(&url).await.err().unwrap();
    assert!(error.is_retryable() && !error.may_have_taken_effect(), "{error:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_requests_time_out_together() {
    let server = server();
    let store = open(&format!("{}?{BRIEF}", server.url())).await;
    server.pause();
    let started = Instant::now();
    let asked: Vec<_> = (0..64)
        .map(|number| {
            let (store, claim) = (store.clone(), Claim::new(name(&format!("job {number}")), LONG_TTL));
            tokio::spawn(async move { store.request(&claim).await.err().unwrap().kind() })
        })
        .collect();
    for asked in asked {
        assert_eq!(asked.await.unwrap(), ErrorKind::TimedOut);
    }
    assert!(started.elapsed() < SOON, "it took {:?}", started.elapsed());
    server.resume();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_applied_after_a_pause_leaves_no_lock() {
    let server = server();
    let store = open(&format!("{}?{BRIEF}", server.url())).await;
    let locks = Locks::builder_of(store.clone()).ttl(LONG_TTL).build();
    server.pause();
    let error = locks.lock("job").try_acquire().await.err().unwrap();
    assert!(error.kind() == ErrorKind::TimedOut && error.may_have_taken_effect(), "{error:?}");
    server.resume();
    let other = open(&server.url()).await;
    until("the tombstone", || server.cli(&["--scan", "--pattern", "*withdrawn*"]).contains("withdrawn").then_some(()));
    assert!(!is_held(&other, "job").await, "the request should have been withdrawn");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tombstone_rejects_a_late_request() {
    let server = server();
    let proxy = Proxy::to(server.port());
    let url = format!("redis://127.0.0.1:{}?{BRIEF}", proxy.port());
    let locks = Locks::builder_of(open(&url).await).ttl(LONG_TTL).build();
    // The request stays in flight while its withdrawal takes another connection.
    proxy.hold();
    let error = locks.lock("job").try_acquire().await.err().unwrap();
    assert!(error.may_have_taken_effect(), "{error:?}");
    proxy.cut();
    proxy.forward();
    let other = open(&server.url()).await;
    until("the tombstone", || server.cli(&["--scan", "--pattern", "*withdrawn*"]).contains("withdrawn").then_some(()));
    let key = server.cli(&["--scan", "--pattern", "*withdrawn*"]);
    let holder = key.rsplit(':').next().unwrap().to_owned() + ".";
    let counter = key.replace("withdrawn:", "token:");
    // Replay the late request manually.
    let script = "local lock, counter, tombstone, queue_key, holder, ttl, ending, known, new, place = ".to_owned()
        + "KEYS[1], KEYS[2], KEYS[3], KEYS[4], unpack(ARGV)\n"
        + include_str!("../../src/layout/scripts/read.lua")
        + include_str!("../../src/layout/scripts/compare.lua")
        + include_str!("../../src/layout/scripts/next_token.lua")
        + include_str!("../../src/layout/scripts/request.lua");
    let keys = ["EVAL", &script, "4", "lock:job", &counter, &key, "lock:\u{1f}queue:job"];
    let late = server.cli(&[&keys[..], &[&holder, "600000", "", "0", "1", ""]].concat());
    assert_eq!(late, "withdrawn");
    assert!(!is_held(&other, "job").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_after_a_lost_reply_gets_the_same_token() {
    let server = server();
    let proxy = Proxy::to(server.port());
    let store = open(&format!("redis://127.0.0.1:{}?response_timeout=3s", proxy.port())).await;
    let (first, claim) = (Claim::new(name("first"), LONG_TTL), Claim::new(name("job"), LONG_TTL));
    grant(&store, &first).await;
    proxy.lose_replies();
    let error = store.request(&claim).await.err().unwrap();
    assert!(error.may_have_taken_effect(), "{error:?}");
    let value =
        until("the lock at the server", || Some(server.cli(&["GET", "lock:job"])).filter(|value| !value.is_empty()));
    proxy.forward();
    let token = grant(&store, &claim).await;
    assert!(value.contains(&format!(".{}", token.number())), "{value}, then {token}");
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_reconnects_after_a_restart() {
    let mut server = server();
    let store = open(&server.url()).await;
    let (held, next) = (Claim::new(name("held"), LONG_TTL), Claim::new(name("job"), LONG_TTL));
    let token = grant(&store, &held).await;
    server.restart();
    assert!(is_held(&store, "held").await, "the lock should survive the restart");
    assert!(grant(&store, &next).await > token);
    server.cli(&["SCRIPT", "FLUSH"]);
    assert!(matches!(request(&store, &next).await, Attempt::Granted(_)), "the scripts should be reloaded");
    assert_eq!(store.release(&next, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitioned_holder_expires_before_the_next_grant() {
    let server = server();
    let proxy = Proxy::to(server.port());
    let near = open(&format!("redis://127.0.0.1:{}?response_timeout=3s", proxy.port())).await;
    let far = open(&server.url()).await;
    let lock = locks(&near).lock("job").ttl(Duration::from_secs(5));
    let guard = retry(|| lock.acquire()).await;
    proxy.hold();
    let next = locks(&far).lock("job").acquire().await.unwrap();
    assert!(!guard.is_valid(), "the old guard was still valid at the next grant");
    assert!(next.token_if_any() > guard.token_if_any());
    assert!(guard.release().await.is_err());
    proxy.forward();
    assert!(next.is_valid() && is_held(&far, "job").await);
}

const DAY: i64 = 24 * 3600;

/// A lease ends late, and no other holder is admitted meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backward_clock_step_extends_leases() {
    let server = RedisServer::start_with_clock(&SYNCED);
    let store = open(&server.url()).await;
    let first = Claim::new(name("job"), LONG_TTL);
    let token = grant(&store, &first).await;
    server.set_clock(-DAY);
    let left = store.inspect(first.name(), Space::Locks).await.unwrap().pop().unwrap().remaining.unwrap();
    assert!(left > LONG_TTL, "the lease should last a day longer: {left:?}");
    assert!(is_held(&store, "job").await);
    server.set_clock(2 * LONG_TTL.as_secs() as i64);
    assert!(grant(&store, &Claim::new(name("job"), LONG_TTL)).await > token);
}

/// Two clients hold the lock, and the fence refuses the first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forward_clock_step_admits_two_holders_but_is_fenced() {
    let server = RedisServer::start_with_clock(&SYNCED);
    let store = open(&server.url()).await;
    let first = locks(&store).lock("job").fixed().acquire().await.unwrap();
    server.set_clock(DAY);
    let second = locks(&store).lock("job").acquire().await.unwrap();
    assert!(first.is_valid(), "the first guard should still be valid");
    let resource = Fence::in_memory();
    drop(resource.enter(&name("job"), second.token_if_any().unwrap()).await.unwrap());
    let refused = resource.enter(&name("job"), first.token_if_any().unwrap()).await.err().unwrap();
    assert_eq!(refused.kind(), ErrorKind::Fenced);
}

/// A raw connection, opened before the server reaches its connection limit.
struct Operator(TcpStream);

impl Operator {
    fn of(server: &RedisServer) -> Operator {
        Operator(TcpStream::connect(("127.0.0.1", server.port())).unwrap())
    }

    fn run(&mut self, command: &str) -> String {
        self.0.write_all(format!("{command}\r\n").as_bytes()).unwrap();
        let mut answer = [0; 16 << 10];
        let size = self.0.read(&mut answer).unwrap();
        String::from_utf8_lossy(&answer[..size]).trim().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_is_retried_at_the_connection_limit() {
    let server = server();
    let locks = locks(&open(&server.url()).await);
    let mut operator = Operator::of(&server);
    assert_eq!(operator.run("CONFIG SET maxclients 1"), "+OK");
    assert!(
        operator.run("CLIENT KILL TYPE normal").starts_with(':'),
        "CLIENT KILL should close the store's connections"
    );
    for database in ["", "/1"] {
        let error = try_open(&format!("{}{database}", server.url())).await.err().unwrap();
        assert!(error.kind() == ErrorKind::Unavailable && !error.may_have_taken_effect(), "{error:?}");
    }
    let waiter = tokio::spawn(locks.lock("job").wait(LONG_TTL).acquire());
    until("a refusal", || {
        let stats = operator.run("INFO stats");
        let refused: u32 = stats.lines().find_map(|line| line.strip_prefix("rejected_connections:"))?.parse().ok()?;
        (refused > 3).then_some(())
    });
    assert!(!waiter.is_finished(), "the waiter should keep retrying");
    assert_eq!(operator.run("CONFIG SET maxclients 1000"), "+OK");
    let served = tokio::time::timeout(lock_testkit::WAIT_TIMEOUT, waiter).await.expect("the request should be retried");
    served.unwrap().unwrap().release().await.unwrap();
}

async fn renew_and_release_when_full(url: &str, servers: &[RedisServer]) {
    // The store's only connections belong to this runtime, and renewals run on another.
    let locks = locks(&open(url).await);
    let mut operators: Vec<_> = servers.iter().map(Operator::of).collect();
    locks.lock("job").fixed().acquire().await.unwrap().release().await.unwrap();
    operators.iter_mut().for_each(|operator| assert_eq!(operator.run("CONFIG SET maxclients 1"), "+OK"));
    let guard = locks.lock("job").ttl(Duration::from_secs(12)).acquire().await.unwrap();
    assert_eq!(guard.validity().renewed().await, Ok(()));
    // A dropped guard is released on the other runtime too.
    drop(guard);
    locks.lock("job").wait(SOON).acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holder_renews_at_the_connection_limit() {
    let server = server();
    renew_and_release_when_full(&server.url(), &[server]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holder_waits_for_replicas_at_the_connection_limit() {
    let master = server();
    let replica = RedisServer::replica_of(&master, &[]);
    replica.wait_until_synced();
    renew_and_release_when_full(&format!("{}?wait=1&wait_timeout=10s", master.url()), &[master]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holder_renews_at_the_connection_limit_of_a_cluster() {
    let mut cluster = RedisCluster::start_without_replicas(&[]);
    renew_and_release_when_full(&cluster.url(), cluster.servers()).await;
}
