//! Waiters, and their cost.

use std::time::Duration;

use lock_core::{Attempt, BreakMode, Claim, Contention, LockStore, Share, Space};
use lock_testkit::{Proxy, equal, eventually};
use tokio::time::timeout;

use crate::fixture::{LONG_TTL, Table, grant, grant_eventually, locks, name, open};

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
