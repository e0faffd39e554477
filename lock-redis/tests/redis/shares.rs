//! Readers and permits with other programs, limited users, a server that is out of memory, and a cluster.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::{Attempt, BreakMode, Claim, ErrorKind, LockStore, ReleaseOutcome, Share, Space};
use lock_redis::RedisStore;
use lock_testkit::{RedisCluster, RedisServer, Release, WAIT_TIMEOUT, until};

use crate::fixture::{LONG_TTL, calls, grant, is_held, locks, name, open, reader, renews, request, server};
use crate::security::{PASSWORD, add_user};

fn permit(limit: u32) -> Claim {
    Claim::new(name("job"), LONG_TTL).with_share(Share::Permit(NonZeroU32::new(limit).unwrap()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_exclude_a_plain_set() {
    let server = server();
    let store = open(&server.url()).await;
    let set = || server.cli(&["SET", "lock:job", "other", "NX", "PX", "600000"]);
    let (first, second) = (reader("job"), reader("job"));
    grant(&store, &first).await;
    grant(&store, &second).await;
    for claim in [&first, &second] {
        assert_eq!(set(), "");
        assert_eq!(store.release(claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    }
    assert_eq!(server.cli(&["--scan", "--pattern", "*job*"]), "", "no keys should remain");
    assert_eq!(set(), "OK");
    assert!(matches!(request(&store, &reader("job")).await, Attempt::Held(_)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_share_expires_beside_a_long_one() {
    let server = server();
    let store = open(&server.url()).await;
    let long = reader("job");
    grant(&store, &long).await;
    let short = Claim::new(name("job"), Duration::from_millis(50)).with_share(Share::Read);
    grant(&store, &short).await;
    let started = std::time::Instant::now();
    while store.inspect(&name("job"), Space::Locks).await.unwrap().len() > 1 {
        assert!(started.elapsed() < WAIT_TIMEOUT, "the short lease did not expire");
    }
    assert!(!renews(&store, &short).await);
    assert!(is_held(&store, "job").await && renews(&store, &long).await);
    assert_eq!(store.release(&long, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert_eq!(server.cli(&["--scan", "--pattern", "*job*"]), "", "no keys should remain");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overlapping_readers_do_not_starve_a_writer() {
    let server = server();
    let done = Arc::new(AtomicBool::new(false));
    let mut readers = Vec::new();
    for _ in 0..6 {
        let (lock, done) = (locks(&open(&server.url()).await).rw_lock("job"), done.clone());
        readers.push(tokio::spawn(async move {
            while !done.load(Ordering::Acquire) {
                let guard = lock.read().await.unwrap();
                tokio::time::sleep(Duration::from_millis(100)).await;
                guard.release().await.unwrap();
            }
        }));
    }
    let lock = locks(&open(&server.url()).await).rw_lock("job").wait(WAIT_TIMEOUT);
    for _ in 0..5 {
        until("overlapping readers", || {
            server.cli(&["ZCARD", "lock:job"]).trim().parse().ok().filter(|readers: &u32| *readers > 2)
        });
        lock.write().await.expect("the writer should be granted").release().await.unwrap();
    }
    done.store(true, Ordering::Release);
    for reader in readers {
        reader.await.unwrap();
    }
    until("the removal of all marks", || server.cli(&["--scan", "--pattern", "*job*"]).is_empty().then_some(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_step_is_one_script_and_locks_skip_share_checks() {
    let server = server();
    let store = open(&server.url()).await;
    // Warm up: the first grant also checks the realm, and scripts are loaded on first use.
    let first = reader("first");
    grant(&store, &first).await;
    assert!(renews(&store, &first).await);
    store.release(&first, Duration::ZERO).await.unwrap();
    for (share, reads) in [(Share::Lock, 0), (Share::Read, 1)] {
        let before = ["evalsha", "type", "time"].map(|command| calls(&server, command));
        let claim = Claim::queueing(name("job"), LONG_TTL).with_share(share);
        grant(&store, &claim).await;
        assert_eq!(calls(&server, "evalsha") - before[0], 1, "{share}");
        assert!(renews(&store, &claim).await);
        assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
        assert_eq!(calls(&server, "evalsha") - before[0], 3, "{share}");
        for (command, before) in [("type", before[1]), ("time", before[2])] {
            assert_eq!((calls(&server, command) - before).min(1), reads, "{command} for {share}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn out_of_memory_renews_and_releases_but_grants_no_share() {
    let server = server();
    let store = open(&server.url()).await;
    let (first, second) = (reader("job"), reader("job"));
    grant(&store, &first).await;
    grant(&store, &second).await;
    server.cli(&["CONFIG", "SET", "maxmemory", "1"]);
    assert!(renews(&store, &first).await);
    let error = store.request(&reader("job")).await.unwrap_err();
    assert!(error.is_retryable() && !error.may_have_taken_effect(), "{error:?}");
    assert_eq!(store.release(&first, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert_eq!(store.release(&second, Duration::from_secs(500)).await.unwrap(), ReleaseOutcome::Held);
    assert!(is_held(&store, "job").await, "the name should stay blocked");
}

/// The user may use plain locks, but no set commands.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_without_share_privileges_waits_for_readers() {
    wait_without_share_privileges(server()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn script_denial_is_recognised_on_current_servers() {
    for release in [Release::Redis8, Release::Valkey9] {
        wait_without_share_privileges(release.select(server)).await;
    }
}

async fn wait_without_share_privileges(server: RedisServer) {
    add_user(&server, &[]);
    let limited = open(&format!("redis://app:{PASSWORD}@127.0.0.1:{}", server.port())).await;
    let store = open(&server.url()).await;
    let held = reader("job");
    grant(&store, &held).await;
    // The limited user sees that the name is held, but not by whom.
    assert!(is_held(&limited, "job").await);
    assert_eq!(limited.inspect(&name("job"), Space::Locks).await.unwrap().pop().unwrap().holder, None);
    assert_eq!(limited.request(&reader("other")).await.unwrap_err().kind(), ErrorKind::Denied);
    let waiter = tokio::spawn(locks(&limited).lock("job").wait(LONG_TTL).acquire());
    until("a waiter", || server.cli(&["PUBSUB", "CHANNELS"]).contains("lock:job").then_some(()));
    store.release(&held, Duration::ZERO).await.unwrap();
    let guard =
        tokio::time::timeout(WAIT_TIMEOUT, waiter).await.expect("the writer should be granted").unwrap().unwrap();
    guard.release().await.unwrap();

    let shares = |findings: Vec<lock_core::Finding>| findings.into_iter().find(|found| found.code == "shares").unwrap();
    let text = shares(limited.diagnose().await.unwrap()).text;
    let lacking: Vec<_> = text.split(' ').filter(|word| word.starts_with('+')).collect();
    assert_eq!(lacking.len(), 12, "{text}");
    add_user(&server, &lacking);
    use_shares(&limited, "job").await;
    assert!(!shares(limited.diagnose().await.unwrap()).text.contains('+'));
}

/// Exercises every operation on shares.
pub(crate) async fn use_shares(store: &Arc<RedisStore>, text: &str) {
    let locks = locks(store);
    let (lock, semaphore) = (locks.rw_lock(text), locks.semaphore(text, 2));
    let (one, two) = (lock.read().await.unwrap(), lock.read().await.unwrap());
    assert!(lock.try_write().await.unwrap().is_none());
    one.renew().await.unwrap();
    let one = one.try_upgrade().await.unwrap().expect_err("a second reader should prevent the upgrade");
    two.release().await.unwrap();
    let writer = one.try_upgrade().await.unwrap().expect("the only reader should be able to upgrade");
    assert!(lock.try_read().await.unwrap().is_none());
    let reader = writer.downgrade().await.unwrap();
    reader.renew().await.unwrap();
    let permits = (semaphore.acquire().await.unwrap(), semaphore.acquire().await.unwrap());
    assert!(semaphore.try_acquire().await.unwrap().is_none());
    let names = |held: Vec<(lock_core::LockName, Vec<lock_core::HeldBy>)>| {
        held.into_iter().map(|(name, holders)| (name.to_string(), holders.len())).collect::<Vec<_>>()
    };
    assert_eq!(names(store.list(Space::Locks, None, 10).await.unwrap()), [(text.to_owned(), 1)]);
    assert_eq!(names(store.list(Space::Permits, None, 10).await.unwrap()), [(text.to_owned(), 2)]);
    let seen = store.inspect(&name(text), Space::Permits).await.unwrap();
    let revoked = store.break_lock(&name(text), &seen[0], BreakMode::Revoke).await.unwrap().unwrap();
    assert!(revoked.token.is_some() && revoked.free_in > Duration::ZERO);
    assert!(semaphore.try_acquire().await.unwrap().is_none(), "the revoked permit should stay blocked");
    assert!(store.break_lock(&name(text), &seen[1], BreakMode::Now).await.unwrap().is_some());
    semaphore.try_acquire().await.unwrap().expect("the broken permit should be free").release().await.unwrap();
    drop(permits);
    reader.release().await.unwrap();
    let election = locks.election(text);
    let leader = election.campaign("first").await.unwrap();
    leader.proclaim([0, 255]).await.unwrap();
    assert_eq!(election.leader().await.unwrap().unwrap().value, Some(vec![0, 255]));
    leader.resign().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shares_work_on_a_cluster_during_a_migration() {
    let cluster = RedisCluster::start_without_replicas(&[]);
    let store = open(&cluster.url()).await;
    for text in ["job", "{a}b", "}{"] {
        use_shares(&store, text).await;
        // A revoked permit stays blocked for the rest of its lease.
        let left = store.inspect(&name(text), Space::Permits).await.unwrap();
        assert!(left.iter().all(|by| by.vacant), "{left:?}");
        for by in &left {
            store.break_lock(&name(text), by, BreakMode::Now).await.unwrap();
        }
    }
    let (held, other) = (reader("job"), reader("job"));
    grant(&store, &held).await;
    let moving = cluster.start_slot_migration(cluster.slot_of("lock:job"));
    moving.move_key("lock:job");
    let renewal = tokio::spawn({
        let (store, held) = (store.clone(), held.clone());
        async move { renews(&store, &held).await }
    });
    moving.finish();
    assert!(renewal.await.unwrap(), "the renewal should succeed once both keys are on one node");
    grant(&store, &other).await;
    assert_eq!(store.release(&held, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert_eq!(store.release(&other, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn observer_sees_each_leader_and_value() {
    let server = server();
    let (near, far) = (locks(&open(&server.url()).await), locks(&open(&server.url()).await));
    let mut seen = far.election("job").observe().await.unwrap();
    let leader = near.election("job").campaign("first").await.unwrap();
    for value in ["first", "second", "third"] {
        leader.proclaim(value).await.unwrap();
        let update = seen.wait_for(|by| by.as_ref().is_some_and(|by| by.value.as_deref() == Some(value.as_bytes())));
        drop(tokio::time::timeout(WAIT_TIMEOUT, update).await.expect("the observer should be notified").unwrap());
    }
    leader.resign().await.unwrap();
    drop(
        tokio::time::timeout(WAIT_TIMEOUT, seen.wait_for(Option::is_none))
            .await
            .expect("the observer should be notified")
            .unwrap(),
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn observer_of_a_vacant_name_does_not_spin() {
    let server = server();
    let locks = locks(&open(&server.url()).await);
    let election = locks.election("job").hold_at_least(LONG_TTL);
    election.campaign("x").await.unwrap().resign().await.unwrap();
    let _seen = locks.election("job").observe().await.unwrap();
    let before = calls(&server, "evalsha");
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(calls(&server, "evalsha") - before < 20, "{} scripts", calls(&server, "evalsha") - before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raised_or_revoked_permit_keeps_its_limit() {
    let server = server();
    let store = open(&server.url()).await;
    let strict = permit(2);
    grant(&store, &strict).await;
    grant(&store, &permit(5)).await;
    // Readers of the same name have separate records.
    grant(&store, &reader("job")).await;

    store.token_raiser().unwrap().raise(&strict, 100).await.unwrap();
    assert!(matches!(request(&store, &permit(5)).await, Attempt::Held(_)), "the raise lifted the limit");

    let holders = store.inspect(strict.name(), Space::Permits).await.unwrap();
    assert_eq!(holders.len(), 2, "{holders:?}");
    let seen = holders.iter().find(|by| by.holder == Some(strict.holder())).expect("the permit should be held");
    store.break_lock(strict.name(), seen, BreakMode::Revoke).await.unwrap().unwrap();
    assert!(matches!(request(&store, &permit(5)).await, Attempt::Held(_)), "the revocation lifted the limit");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sorted_set_of_another_program_is_not_taken_for_expired_readers() {
    let server = server();
    let store = open(&server.url()).await;
    assert_eq!(server.cli(&["ZADD", "lock:job", "1", "other"]), "1");
    assert!(matches!(request(&store, &reader("job")).await, Attempt::Held(_)));
    assert!(is_held(&store, "job").await);
    assert_eq!(server.cli(&["ZRANGE", "lock:job", "0", "-1"]), "other");
}

/// The server stores a lower bound of the holders' limits, and computes it again when it would block a request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limit_of_a_permit_counts_after_a_stricter_one_has_left() {
    let server = server();
    let store = open(&server.url()).await;
    let strictest = permit(2);
    grant(&store, &strictest).await;
    grant(&store, &permit(5)).await;
    store.release(&strictest, Duration::ZERO).await.unwrap();
    grant(&store, &permit(5)).await;
    grant(&store, &permit(3)).await;
    assert!(matches!(request(&store, &permit(5)).await, Attempt::Held(_)), "four hold with a limit of three");
}
