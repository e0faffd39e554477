//! Replicas, sentinels and clusters.

use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{
    Attempt, Claim, Clock, ErrorKind, Fault, Guarantees, LockStore, ReleaseOutcome, RenewalBatch, RenewalOutcome, Space,
};
use lock_testkit::{Proxy, RedisCluster, RedisSentinels, RedisServer, WAIT_TIMEOUT, equal, until, wait_until};

use crate::fixture::{LONG_TTL, SYNCED, codes, grant, is_held, locks, name, open, refusal, server, try_open, warnings};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn underreplicated_grant_is_released() {
    let master = server();
    let replica = RedisServer::replica_of(&master, &[]);
    let store = open(&format!("{}?wait=1&wait_timeout=500ms", master.url())).await;
    let guard = locks(&store).lock("job").acquire().await.unwrap();
    assert!(
        replica.cli(&["GET", "lock:job"]).contains(&guard.holder().to_string()),
        "the replica should have the lock"
    );
    // A busy replica may take longer now and then.
    while let Err(error) = guard.renew().await {
        assert!(error.to_string().contains("0 of 1 replicas"), "{error}");
    }
    replica.pause();
    let error = refusal(&store, &Claim::new(name("other"), LONG_TTL)).await;
    assert!(error.to_string().contains("0 of 1 replicas"), "{error}");
    assert!(error.kind() == ErrorKind::Unavailable && !error.may_have_taken_effect(), "{error:?}");
    assert!(
        store.inspect(&name("other"), Space::Locks).await.unwrap().is_empty(),
        "the lease should have been released"
    );
    let error = guard.renew().await.err().unwrap();
    assert!(error.is_retryable() && guard.is_valid(), "an unknown outcome should not end the lease: {error}");
    replica.resume();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_is_granted_once_replicas_acknowledge_again() {
    let master = server();
    let replica = RedisServer::replica_of(&master, &[]);
    let store = open(&format!("{}?wait=1&wait_timeout=100ms", master.url())).await;
    replica.pause();
    let waiter = tokio::spawn(locks(&store).lock("job").wait(LONG_TTL).acquire());
    let counter = || master.cli(&["--scan", "--pattern", "*token*"]);
    until("several attempts", || {
        master.cli(&["GET", &counter()]).parse().is_ok_and(|tries: u32| tries > 2).then_some(())
    });
    replica.resume();
    let guard =
        tokio::time::timeout(WAIT_TIMEOUT, waiter).await.expect("the request should be retried").unwrap().unwrap();
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_replica_fails_concurrent_requests_in_time() {
    let master = server();
    let replica = RedisServer::replica_of(&master, &[]);
    let locks = locks(&open(&format!("{}?wait=1&wait_timeout=200ms", master.url())).await);
    replica.pause();
    let asked = join_all((0..50).map(|number| locks.lock(format!("job {number}")).try_acquire())).await;
    replica.resume();
    for asked in asked {
        let error = asked.map(drop).expect_err("no replica acknowledges, so the request should fail");
        assert!(error.to_string().contains("0 of 1 replicas"), "{error}");
        assert!(!error.may_have_taken_effect(), "{error:?}");
    }
}

/// Starts a replica of `master` behind a proxy that adds `delay` in both directions.
fn distant_replica(master: &RedisServer, delay: Duration) -> (Proxy, RedisServer) {
    let link = Proxy::to(master.port());
    let replica = RedisServer::start(&["--replicaof", "127.0.0.1", &link.port().to_string()]);
    replica.wait_until_synced();
    link.delay(delay);
    (link, replica)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_survive_request_load_with_a_slow_replica() {
    const TTL: Duration = Duration::from_secs(4);
    let master = server();
    let (_link, _replica) = distant_replica(&master, Duration::from_millis(200));
    let locks = locks(&open(&format!("{}?wait=1&wait_timeout=4s", master.url())).await);
    let held = locks.lock("held").ttl(TTL).acquire().await.unwrap();
    let crowd: Vec<_> = (0..50)
        .map(|number| {
            let lock = locks.lock(format!("job {number}"));
            tokio::spawn(async move {
                loop {
                    let _ = lock.try_acquire().await;
                }
            })
        })
        .collect();
    // Without a renewal, the lease would expire within this time.
    assert!(tokio::time::timeout(TTL * 3 / 2, held.lost()).await.is_err(), "the lease was lost");
    crowd.iter().for_each(|one| one.abort());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn out_of_memory_master_renews_with_wait() {
    let master = server();
    let _replica = RedisServer::replica_of(&master, &[]);
    let store = open(&format!("{}?wait=1&wait_timeout=20s", master.url())).await;
    let guard = locks(&store).lock("job").fixed().acquire().await.unwrap();
    // The marker of the grant has expired, so that it cannot be overwritten.
    wait_until("the expiry of the marker", || equal(master.cli(&["EXISTS", "lock:\u{1f}acknowledged"]), "0"));
    assert_eq!(master.cli(&["CONFIG", "SET", "maxmemory", "1"]), "OK");
    guard.renew().await.unwrap();
    let error = refusal(&store, &Claim::new(name("other"), LONG_TTL)).await;
    assert!(error.kind() == ErrorKind::Unavailable && !error.may_have_taken_effect(), "{error:?}");
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_with_a_former_replica_is_not_for_correctness() {
    let mut master = server();
    drop(RedisServer::replica_of(&master, &[]));
    until("the replica's disconnection", || {
        master.cli(&["INFO", "replication"]).contains("connected_slaves:0").then_some(())
    });
    let store = open(&master.url()).await;
    assert!(!store.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
    let warnings = warnings(&store).await;
    assert_eq!(codes(&warnings), ["replicas"]);
    assert!(warnings[0].text.contains("connected earlier"), "{warnings:?}");
    // A restart clears the traces of former replicas.
    master.restart();
    assert_eq!(open(&master.url()).await.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_with_expired_keys_is_not_a_former_replica() {
    let mut server = RedisServer::start(&[]);
    server.cli(&["SET", "cached", "1", "PX", "1000"]);
    assert_eq!(server.cli(&["SAVE"]), "OK");
    wait_until("the expiry of the key", || equal(server.cli(&["EXISTS", "cached"]), "0"));
    server.restart();
    let warnings = warnings(&*open(&server.url()).await).await;
    assert!(!codes(&warnings).contains(&"replicas"), "{warnings:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_with_a_replica_is_not_for_correctness() {
    let master = server();
    let _replica = RedisServer::replica_of(&master, &[]);
    let store = open(&master.url()).await;
    assert!(!store.guarantees().tokens_survive.unwrap().contains(Fault::FailOver.into()));
    assert!(!store.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
    let warnings = warnings(&store).await;
    assert_eq!(codes(&warnings), ["replicas"]);
    assert!(warnings[0].text.contains("1 connected"), "{warnings:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn demoted_master_and_replica_are_refused() {
    let (one, two) = (server(), server());
    let store = open(&one.url()).await;
    one.cli(&["REPLICAOF", "127.0.0.1", &two.port().to_string()]);
    let error = refusal(&store, &Claim::new(name("job"), LONG_TTL)).await;
    assert!(error.kind() == ErrorKind::Unavailable && !error.may_have_taken_effect(), "{error:?}");
    one.wait_until_synced();
    assert_eq!(try_open(&one.url()).await.err().unwrap().kind(), ErrorKind::Unavailable);
    one.cli(&["REPLICAOF", "NO", "ONE"]);
    grant(&store, &Claim::new(name("job"), LONG_TTL)).await;
}

/// A failover to a partitioned replica. Two clients hold the lock, with tokens that no fence can order, so a server
/// with a replica guarantees neither exclusion nor token order. The stale holder is notified.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_to_a_lagging_replica_admits_two_holders() {
    let mut master = server();
    let link = Proxy::to(master.port());
    let replica = RedisServer::start(&["--replicaof", "127.0.0.1", &link.port().to_string(), "--appendonly", "yes"]);
    replica.wait_until_synced();
    let store = open(&format!("{}?connect_timeout=300ms", master.url())).await;
    let first = Claim::new(name("job"), LONG_TTL);
    grant(&store, &first).await;
    until("the lock at the replica", || (!replica.cli(&["GET", "lock:job"]).is_empty()).then_some(()));
    store.release(&first, Duration::ZERO).await.unwrap();
    until("the release at the replica", || replica.cli(&["GET", "lock:job"]).is_empty().then_some(()));
    link.cut();
    let guard = locks(&store).lock("job").ttl(Duration::from_secs(10)).acquire().await.unwrap();
    let stale = guard.token_if_any().unwrap().clone();
    master.kill();
    replica.cli(&["REPLICAOF", "NO", "ONE"]);
    let other = open(&replica.url()).await;
    let token = grant(&other, &Claim::new(name("job"), LONG_TTL)).await;
    assert!(guard.is_valid(), "the first guard should still be valid");
    assert!(token <= stale, "the failover should break the token order: {stale}, then {token}");
    tokio::time::timeout(WAIT_TIMEOUT, guard.lost()).await.expect("the stale holder should be notified");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_follows_a_sentinel_failover() {
    let mut all = RedisSentinels::start(&[]);
    let store = open(&all.url()).await;
    assert!(!store.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
    let held = Claim::new(name("held"), LONG_TTL);
    grant(&store, &held).await;
    let (before, key) = (all.master_port().unwrap(), "lock:held");
    let replica = all.servers().iter().find(|server| server.port() != before).unwrap();
    until("the lock at the replica", || (!replica.cli(&["GET", key]).is_empty()).then_some(()));
    all.fail_over();
    grant(&store, &Claim::new(name("job"), LONG_TTL)).await;
    assert!(is_held(&store, "held").await, "the replicated lock should survive the failover");
    // The former master restarts, and must not be mistaken for the current one.
    all.server(before).restart();
    assert!(is_held(&*open(&all.url()).await, "job").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_follows_slot_moves_and_cluster_failover() {
    let mut cluster = RedisCluster::start(&SYNCED);
    let store = open(&cluster.url()).await;
    assert!(!store.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
    let claim = Claim::new(name("job"), LONG_TTL);
    let token = grant(&store, &claim).await;
    let owner = cluster.move_slot(cluster.slot_of("lock:job"));
    assert_eq!(grant(&store, &claim).await, token, "the lease should move with its slot");
    store.release(&claim, Duration::ZERO).await.unwrap();
    let next = Claim::new(name("job"), LONG_TTL);
    let after = grant(&store, &next).await;
    assert!(after > token, "{after} after {token}");
    cluster.servers().iter_mut().find(|server| server.port() == owner).unwrap().kill();
    // Another lock of the same slot, once the cluster has promoted the replica.
    let beside = Claim::new(name("{lock:job}"), LONG_TTL);
    tokio::time::timeout(WAIT_TIMEOUT, grant(&store, &beside))
        .await
        .expect("the promoted replica should grant the lock");
}

/// Number of `TRYAGAIN` replies of a node.
fn refusals(cluster: &mut RedisCluster, port: u16) -> u32 {
    let server = cluster.servers().iter().find(|server| server.port() == port).unwrap();
    let stats = server.cli(&["INFO", "errorstats"]);
    let line = stats.lines().find_map(|line| line.strip_prefix("errorstat_TRYAGAIN:count="));
    line.map_or(0, |count| count.trim().parse().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_in_a_migrating_slot_is_retried() {
    let mut cluster = RedisCluster::start_without_replicas(&[]);
    let store = open(&format!("{}?response_timeout=60s", cluster.url())).await;
    // Three locks of one slot.
    let [moved, kept, asked] =
        ["{lock:job}", "{lock:job}2", "job"].map(|text| Claim::new(name(text), Duration::from_secs(300)));
    for held in [&moved, &kept] {
        grant(&store, held).await;
    }
    let moving = cluster.start_slot_migration(cluster.slot_of("lock:job"));
    moving.move_key("lock:{lock:job}");
    let request = {
        let (store, asked) = (store.clone(), asked.clone());
        tokio::spawn(async move { store.request(&asked).await })
    };
    until("some refusals", || (refusals(&mut cluster, moving.from) > 3).then_some(()));
    // A single-key call is served by the node that has the key.
    let batch = RenewalBatch::new(&Clock::system(), [moved.clone(), kept.clone()]);
    store.renew(&batch).await.unwrap();
    let renewed: Vec<_> = batch.iter().map(|entry| entry.outcome()).collect();
    assert!(renewed.iter().all(|answer| matches!(answer, Some(RenewalOutcome::HeldFor(_)))), "{renewed:?}");
    assert_eq!(store.list(Space::Locks, None, 10).await.unwrap().len(), 2);
    for held in [&moved, &kept] {
        assert_eq!(store.release(held, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    }
    assert!(!request.is_finished(), "a request needs the counter, and should wait");
    moving.finish();
    let attempt = tokio::time::timeout(WAIT_TIMEOUT, request).await.expect("the request should be retried").unwrap();
    assert!(matches!(attempt, Ok(Attempt::Granted(_))), "{attempt:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stuck_slot_migration_fails_after_the_timeout() {
    let mut cluster = RedisCluster::start_without_replicas(&[]);
    let store = open(&format!("{}?response_timeout=1s", cluster.url())).await;
    let held = Claim::new(name("{lock:job}"), LONG_TTL);
    grant(&store, &held).await;
    let moving = cluster.start_slot_migration(cluster.slot_of("lock:job"));
    moving.move_key("lock:{lock:job}");
    let error = refusal(&store, &Claim::new(name("job"), LONG_TTL)).await;
    assert!(error.kind() == ErrorKind::Unavailable && !error.may_have_taken_effect(), "{error:?}");
    assert!(refusals(&mut cluster, moving.from) > 1, "the request should have been retried");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slot_map_of_a_removed_node_is_ignored() {
    let mut cluster = RedisCluster::start_without_replicas(&[]);
    let slow = Proxy::to(cluster.servers()[0].port());
    let alone =
        RedisServer::start(&["--cluster-enabled", "yes", "--cluster-port", &lock_testkit::free_port().to_string()]);
    // The removed node answers first.
    slow.delay(Duration::from_millis(300));
    let url = format!("redis-cluster://127.0.0.1:{},127.0.0.1:{}", alone.port(), slow.port());
    let store = open(&url).await;
    for number in 0..20 {
        grant(&store, &Claim::new(name(&format!("job {number}")), LONG_TTL)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_topology_error_names_the_right_scheme() {
    let mut cluster = RedisCluster::start_without_replicas(&[]);
    let (single, sentinels) = (server(), RedisSentinels::start(&[]));
    let port_of_sentinel = sentinels.url().split([':', ',', '/']).nth(4).unwrap().to_owned();
    for (url, expected_text) in [
        (cluster.servers()[0].url(), "redis-cluster://"),
        (single.url().replace("redis:", "redis-cluster:"), "redis://"),
        (format!("redis://127.0.0.1:{port_of_sentinel}"), "redis-sentinel://"),
    ] {
        let error = try_open(&url).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{url}: {error}");
        assert!(error.to_string().contains(expected_text), "{url}: {error}");
    }
    // The same for a user who may not read the server's mode.
    let member = &cluster.servers()[0];
    assert_eq!(member.cli(&["ACL", "SETUSER", "default", "-info"]), "OK");
    let error = try_open(&member.url()).await.err().unwrap();
    assert!(error.to_string().contains("redis-cluster://"), "{error}");
}

/// No write fails there, so it would grant the same locks as its master.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writable_replica_is_refused() {
    let master = server();
    let replica = RedisServer::replica_of(&master, &["--replica-read-only", "no"]);
    let error = try_open(&replica.url()).await.unwrap_err();
    assert!(error.to_string().contains("use the address of its master"), "{error}");
}
