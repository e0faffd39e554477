//! Waiters, and their cost.

use std::time::{Duration, Instant};

use lock_core::{Attempt, BreakMode, Claim, Contention, LockStore, Share, Space};
use lock_testkit::{PostgresServer, Proxy, bounded, equal, eventually};
use tokio::time::timeout;

use crate::fixture::{LONG_TTL, Table, grant, grant_eventually, init, locks, name, open};

/// Number of connections of the table that match.
fn count_connections(table: &Table, which: &str) -> usize {
    let of = format!("application_name = 'leasehold {}'", table.name);
    table.server.psql(&format!("select count(*) from pg_stat_activity where {of} and {which}")).parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_share_one_connection_and_leak_nothing() {
    let table = Table::new().await;
    let holder = locks(&table.open().await).lock("job").acquire().await.unwrap();
    let others = locks(&table.open().await);
    let waiters: Vec<_> = (0..100).map(|_| tokio::spawn(others.lock("job").acquire())).collect();
    eventually("the waiter's registration", async || {
        equal(table.server.psql(&format!("select waited_for from {}", table.name)), "t")
    })
    .await;
    eventually("one connection for each store", async || equal(count_connections(&table, "true"), 2)).await;
    assert_eq!(count_connections(&table, "wait_event_type = 'Lock'"), 0, "a waiter is blocked in the server");
    waiters.iter().for_each(|waiter| waiter.abort());
    for waiter in waiters {
        assert!(waiter.await.is_err_and(|error| error.is_cancelled()));
    }
    others.close().await;
    eventually("no active statement", async || equal(count_connections(&table, "state = 'active'"), 0)).await;
    assert_eq!(count_connections(&table, "wait_event_type = 'Lock'"), 0);
    holder.release().await.unwrap();
    drop(others);
    eventually("the waiters' connection to close", async || count_connections(&table, "true") <= 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_in_another_process_is_notified() {
    let table = Table::new().await;
    let (here, there) = (locks(&table.open().await), locks(&table.open().await));
    let mut guard = here.lock("job").acquire().await.unwrap();
    for _ in 0..10 {
        let waiter = tokio::spawn(there.lock("job").acquire());
        eventually("a waiter", async || {
            equal(table.server.psql(&format!("select waited_for from {}", table.name)), "t")
        })
        .await;
        // The lease lasts for far longer than the test.
        guard.release().await.unwrap();
        waiter.await.unwrap().unwrap().release().await.unwrap();
        guard = here.lock("job").acquire().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_is_notified_after_reconnecting() {
    let table = Table::new().await;
    let (here, there) = (locks(&table.open().await), locks(&table.open().await));
    let guard = here.lock("job").acquire().await.unwrap();
    let waiter = tokio::spawn(there.lock("job").acquire());
    let registered = format!("select waited_for from {}", table.name);
    for _ in 0..3 {
        eventually("a listening waiter", async || equal(table.server.psql(&registered), "t")).await;
        let end = "select pg_terminate_backend(pid) from pg_stat_activity where application_name =";
        table.server.psql(&format!("{end} 'leasehold {0}'; update {0} set waited_for = false", table.name));
    }
    eventually("a listening waiter", async || equal(table.server.psql(&registered), "t")).await;
    guard.release().await.unwrap();
    waiter.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_notification_is_requested_without_waiters() {
    let table = Table::new().await;
    let store = table.open().await;
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(&*store, &claim).await;
    assert_eq!(table.server.psql(&format!("select waited_for from {}", table.name)), "f");
    store.release(&claim, Duration::ZERO).await.unwrap();
    assert_eq!(count_connections(&table, "true"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_detects_a_silently_dead_connection() {
    let table = Table::new().await;
    let proxy = Proxy::to(table.server.port());
    let own = format!(":{}/", table.server.port());
    let url = table.url("&connect_timeout=500ms&response_timeout=500ms");
    let far = locks(&open(&url.replace(&own, &format!(":{}/", proxy.port()))).await);
    let holder = locks(&table.open().await).lock("job").acquire().await.unwrap();
    let waiter = tokio::spawn(far.lock("job").acquire());
    let waits = format!("select waited_for from {}", table.name);
    eventually("the waiter's registration", async || equal(table.server.psql(&waits), "t")).await;
    proxy.drop_traffic();
    holder.release().await.unwrap();
    // The lease would last ten minutes, so the waiter must notice its dead connection and request again.
    let next =
        tokio::time::timeout(lock_testkit::WAIT_TIMEOUT, waiter).await.expect("the waiter timed out").unwrap().unwrap();
    next.release().await.unwrap();
}

/// Requests a held lock. Its entry is made to last, so that the test does not depend on the machine's speed.
async fn enqueue(table: &Table, store: &dyn LockStore, claim: &Claim) -> Contention {
    let Attempt::Held(held) = store.request(claim).await.unwrap() else { panic!("a held lock was granted") };
    table.server.psql(&format!("update {}_queue set expires_at = now() + interval '1 hour'", table.name));
    held
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_waiter_wakes_only_when_the_lease_ahead_ends() {
    let table = Table::new().await;
    let (store, other) = (&*table.open().await, &*table.open().await);
    for end in ["release", "linger", "break", "downgrade", "expiry"] {
        let ttl = if end == "expiry" { Duration::from_millis(500) } else { LONG_TTL };
        let holder = Claim::new(name(end), LONG_TTL);
        let first = Claim::queueing(name(end), ttl).with_share(Share::Write);
        let second = Claim::queueing(name(end), LONG_TTL).with_share(Share::Read);
        grant(store, &holder).await;
        enqueue(&table, store, &first).await;
        let mut held = enqueue(&table, other, &second).await;
        if end == "release" {
            // The store's first wait only opens the listening connection.
            other.wait(&second, &held).await.unwrap();
            held = enqueue(&table, other, &second).await;
        }
        let mut waiting = other.wait(&second, &held);
        store.release(&holder, Duration::ZERO).await.unwrap();
        let token = grant(store, &first).await.number();
        if end != "expiry" {
            assert!(timeout(Duration::from_millis(200), &mut waiting).await.is_err(), "{end}: woken by the grant");
        }
        match end {
            "release" => drop(store.release(&first, Duration::ZERO).await.unwrap()),
            "linger" => drop(store.release(&first, Duration::from_millis(1)).await.unwrap()),
            "break" => {
                let seen = store.inspect(first.name(), Space::Locks).await.unwrap();
                store.break_lock(first.name(), &seen[0], BreakMode::Now).await.unwrap().unwrap();
            }
            "downgrade" => drop(store.converter().unwrap().convert(&first, token, Share::Read).await.unwrap()),
            _ => {}
        }
        timeout(lock_testkit::WAIT_TIMEOUT, waiting).await.expect(end).unwrap();
        assert!(grant_eventually(other, &second).await.number() > token, "{end}");
    }
}

/// Lets `store` start waiting for two locks at the same moment. Only a notification can end those waits.
async fn wait_for_two_releases(table: &Table, store: &dyn LockStore, other: &dyn LockStore) {
    let holders = ["a", "b"].map(|job| Claim::new(name(job), LONG_TTL));
    let mut refusals = Vec::new();
    for holder in &holders {
        grant(other, holder).await;
        let claim = Claim::new(holder.name().clone(), LONG_TTL);
        let Attempt::Held(held) = store.request(&claim).await.unwrap() else { panic!("a held lock was granted") };
        refusals.push((claim, held));
    }
    let wait = async |(claim, held): &(Claim, Contention)| bounded("a notification", store.wait(claim, held)).await;
    let release = async {
        let registered = format!("select count(*) from {} where waited_for", table.name);
        eventually("both registrations", async || equal(table.server.psql(&registered), "2")).await;
        for holder in &holders {
            other.release(holder, Duration::ZERO).await.unwrap();
        }
    };
    let (first, second, ()) = tokio::join!(wait(&refusals[0]), wait(&refusals[1]), release);
    first.and(second).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_without_waiters_stops_listening_until_its_next_wait() {
    let table = Table::new().await;
    let (store, other) = (table.open().await, table.open().await);
    let is_paused = "state = 'idle' and query like 'unlisten%'";
    let channel = format!("leasehold_{:08x}", crc32fast::hash(table.name.as_bytes()));
    for _ in 0..4 {
        wait_for_two_releases(&table, &*store, &*other).await;
        assert_eq!(count_connections(&table, is_paused), 0, "it stopped listening after two notifications");
        table.server.psql(&format!("select pg_notify('{channel}', 'job ' || n) from generate_series(1, 40) n"));
        eventually("the end of listening", async || equal(count_connections(&table, is_paused), 1)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holder_stops_listening_only_after_a_short_hold_would_have_ended() {
    const SHORT_HOLD: Duration = Duration::from_secs(3);
    let table = Table::new().await;
    let (store, other) = (table.open().await, table.open().await);
    let channel = format!("leasehold_{:08x}", crc32fast::hash(table.name.as_bytes()));
    let holder = Claim::new(name("job"), LONG_TTL);
    grant(&*store, &holder).await;

    let began = Instant::now();
    wait_for_two_releases(&table, &*store, &*other).await;
    eventually("the end of listening", async || {
        table.server.psql(&format!("select pg_notify('{channel}', 'job ' || n) from generate_series(1, 40) n"));
        equal(count_connections(&table, "state = 'idle' and query like 'unlisten%'"), 1)
    })
    .await;
    assert!(began.elapsed() >= SHORT_HOLD, "it stopped listening after {:?}", began.elapsed());
    store.release(&holder, Duration::ZERO).await.unwrap();
}

/// Lets three stores take a lock in turn, and returns the number of the queue's index entries that have been read so far.
async fn contend(server: &PostgresServer, turns: u64) -> u64 {
    let take_turns = async || {
        let locks = locks(&open(&server.url()).await);
        for _ in 0..turns {
            let guard = locks.lock("hot").acquire().await.unwrap();
            // The work, during which the others queue.
            tokio::time::sleep(Duration::from_millis(60)).await;
            guard.release().await.unwrap();
        }
    };
    tokio::join!(take_turns(), take_turns(), take_turns());
    // A backend reports its counters when it ends.
    let connections = "select count(*) from pg_stat_activity where application_name like 'leasehold%'";
    eventually("the end of the connections", async || equal(server.psql(connections), "0")).await;
    server.psql("select sum(idx_tup_read) from pg_stat_user_indexes where relname = 'leasehold_queue'").parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn handover_does_not_read_the_waiters_that_have_left() {
    const DEPARTED: u64 = 5_000;
    const TURNS: u64 = 10;
    // A dedicated server, because the test reads its counters, and another test's transaction would keep dead rows.
    let server = PostgresServer::start(&["autovacuum=off"]);
    init(&server.url()).await.unwrap();
    let enqueue = |count: u64| {
        server.psql(&format!(
            "insert into leasehold_queue select 'hot', md5(random()::text), -n, 1, now(), now(), repeat('x', 120)
             from generate_series(1, {count}) n"
        ))
    };
    let dequeue = || server.psql("delete from leasehold_queue");
    // A vacuum during a burst, one that finds nobody waiting, and the next burst.
    enqueue(3_000);
    dequeue();
    enqueue(8);
    server.psql("vacuum analyze leasehold_queue");
    dequeue();
    server.psql("vacuum analyze leasehold_queue");
    enqueue(DEPARTED);
    dequeue();

    // The first scans read the dead entries, and mark them.
    let before = contend(&server, 4).await;
    let each = (contend(&server, TURNS).await - before) / (3 * TURNS);
    assert!(each < DEPARTED / 10, "each handover read {each} index entries in a queue of two");
}
