//! Planned switchovers, after which the old master is still running.

use std::time::{Duration, Instant};

use lock_core::{Claim, ErrorKind, LockStore, ReleaseOutcome};
use lock_testkit::{Proxy, RedisSentinels, RedisServer, WAIT_TIMEOUT, equal, eventually, wait_until};

use crate::fixture::{LONG_TTL, grant, name, open, proxy_url, reader, renews, server, swap_roles, try_open};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn store_leaves_the_old_master_before_its_demotion() {
    let mut all = RedisSentinels::start(&[]);
    let store = open(&all.url()).await;
    let (old, new) = (all.master_port().unwrap(), all.switch_over());
    let started = Instant::now();
    for number in 0.. {
        grant(&store, &Claim::new(name(&format!("job{number}")), LONG_TTL)).await;
        if all.server(new).cli(&["EXISTS", &format!("lock:job{number}")]) == "1" {
            break;
        }
        assert!(started.elapsed() < WAIT_TIMEOUT, "grants stay at the old master");
    }
    assert!(all.server(old).cli(&["ROLE"]).starts_with("master"), "only the demotion moved the process");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn master_named_by_a_sentinel_minority_is_not_used() {
    let (mut all, stale) = (RedisSentinels::start_with(2, &[]), RedisSentinels::start_with(1, &[]));
    // The stale sentinel answers first.
    let slow: Vec<_> = all.ports()[2..].iter().map(|port| Proxy::to(*port)).collect();
    slow.iter().for_each(|proxy| proxy.delay(Duration::from_millis(100)));
    let hosts = [stale.ports()[2], slow[0].port(), slow[1].port()].map(|port| format!("127.0.0.1:{port}"));
    let url = format!("redis-sentinel://{}/{}", hosts.join(","), RedisSentinels::SERVICE);
    let master = all.master_port().unwrap();
    let replica = all.ports()[1].to_string();
    all.server(master).cli(&["REPLICAOF", "127.0.0.1", &replica]);
    assert_eq!(try_open(&url).await.unwrap_err().kind(), ErrorKind::Unavailable);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewal_and_release_follow_a_switchover() {
    let master = server();
    let replica = RedisServer::replica_of(&master, &[]);
    let address = Proxy::to(master.port());
    let (reading, locking) = (open(&proxy_url(&address)).await, open(&proxy_url(&address)).await);
    let (shared, plain) = (reader("shared"), Claim::new(name("plain"), LONG_TTL));
    grant(&reading, &shared).await;
    grant(&locking, &plain).await;
    swap_roles(&master, &replica);
    address.retarget_new(replica.port());
    assert!(renews(&reading, &shared).await);
    assert_eq!(locking.release(&plain, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_connections_follow_a_changed_server() {
    let old = server();
    let new = RedisServer::replica_of(&old, &[]);
    let address = Proxy::to(old.port());
    let store = open(&proxy_url(&address)).await;
    wait_until("the realm at the replica", || equal(new.cli(&["DBSIZE"]), "1"));
    new.cli(&["REPLICAOF", "NO", "ONE"]);
    address.retarget_new(new.port());
    // A busy runtime makes a new connection.
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            let busy = name("busy");
            runtime.block_on(eventually("a call at the new server", async || {
                let burst = (0..300).map(|_| store.inspect(&busy, lock_core::Space::Locks));
                futures_util::future::join_all(burst).await;
                crate::fixture::calls(&new, "evalsha") > 0
            }));
            runtime.block_on(grant(&store, &Claim::new(name("first"), LONG_TTL)))
        });
    });
    grant(&store, &Claim::new(name("second"), LONG_TTL)).await;
    assert_eq!(new.cli(&["EXISTS", "lock:first", "lock:second"]), "2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_renewal_of_readers_reports_the_real_reason() {
    let server = server();
    let store = open(&server.url()).await;
    let claims = [reader("one"), reader("two")];
    for claim in &claims {
        grant(&store, claim).await;
    }
    server.cli(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    let error = store.renew(&lock_core::RenewalBatch::new(&lock_core::Clock::system(), claims)).await.unwrap_err();
    assert!(error.is_retryable() && error.to_string().contains("too few replicas"), "{error}");
}

/// Neither master is ever demoted, so only the sentinels can lead the store to the right one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_uses_only_the_master_that_most_sentinels_name() {
    let mut current = RedisSentinels::start_with(1, &[]);
    let stale = RedisSentinels::start_with(1, &[]);
    let master = current.master_port().unwrap();
    let stale_sentinel = stale.ports()[2];
    let url = |ports: &[u16]| {
        let hosts: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        format!("redis-sentinel://{}/{}", hosts.join(","), RedisSentinels::SERVICE)
    };
    // Two addresses give the current sentinel two votes, which arrive after the stale one's.
    let slow = [(); 2].map(|()| Proxy::to(current.ports()[2]));
    for proxy in &slow {
        proxy.delay(Duration::from_millis(50));
    }

    let tie = try_open(&url(&[stale_sentinel, slow[0].port()])).await;
    assert_eq!(tie.unwrap_err().kind(), ErrorKind::Unavailable);
    let store = open(&url(&[stale_sentinel, slow[0].port(), slow[1].port()])).await;
    grant(&store, &reader("job")).await;
    assert_eq!(current.server(master).cli(&["EXISTS", "lock:job"]), "1");

    let follower = open(&stale.url()).await;
    let holders = async || follower.inspect(&name("job"), lock_core::Space::Locks).await;
    monitor(stale_sentinel, master);
    eventually("the current master's lock", async || holders().await.is_ok_and(|all| !all.is_empty())).await;

    let replica = stale.ports()[1];
    monitor(stale_sentinel, replica);
    eventually("the refusal of a replica", async || {
        holders().await.is_err_and(|error| error.to_string().contains("no longer the master"))
    })
    .await;
}

/// Makes a sentinel name the server at `port`, with a quorum that is too large for a failover.
fn monitor(sentinel: u16, port: u16) {
    let mut commands = redis::pipe();
    commands.cmd("SENTINEL").arg(("REMOVE", RedisSentinels::SERVICE));
    commands.cmd("SENTINEL").arg(("MONITOR", RedisSentinels::SERVICE, "127.0.0.1", port, 3));
    commands.exec(&mut redis::Client::open(("127.0.0.1", sentinel)).unwrap()).unwrap();
}
