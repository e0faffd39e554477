//! The queue of waiters. Its order is tested by the conformance suite.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lock_core::{
    BreakMode, Claim, Contention, ErrorKind, LockName, LockStore, Locks, Severity, Share, Space, WaitStyle,
};
use lock_sqlite::SqliteStore;
use tokio::task::JoinSet;

use crate::fixture::{TTL, TestDir, acquire, claim, expect_held, is_renewed, reader, waiting_writer};
use crate::steps::within;

const TABLES: &str = "select count(*) from sqlite_schema where name = 'queue'";
const ENTRIES: &str = "select count(*) from queue";
/// Keeps the entries from lapsing on a slow machine.
const PROLONG: &str = "update queue set lapses_at = 1 << 62, info = null";

fn waiter(name: &str) -> Claim {
    Claim::queueing(LockName::new(name).unwrap(), TTL)
}

async fn release(store: &SqliteStore, claim: &Claim) {
    store.release(claim, Duration::ZERO).await.unwrap();
}

#[tokio::test]
async fn queue_table_is_created_on_demand() {
    let dir = TestDir::new();
    let (store, holder) = (dir.open().await, waiter("x"));
    assert_eq!(store.guarantees().waiting, WaitStyle::Queued);
    acquire(&store, &holder).await;
    expect_held(&store, &claim("x")).await;
    release(&store, &waiter("x")).await;
    assert!(store.waiters(holder.name(), Space::Locks).await.unwrap().is_empty());
    store.diagnose().await.unwrap();
    assert_eq!(dir.number(TABLES), 0);
    for _ in 0..2 {
        assert!(expect_held(&store, &waiter("x")).await.has_leased_entry);
        assert_eq!((dir.number(ENTRIES), dir.number("pragma user_version")), (1, 2));
        dir.write("drop table queue");
        release(&store, &holder).await;
        acquire(&store, &holder).await;
    }
}

#[tokio::test]
async fn locks_work_without_a_queue_if_its_name_is_taken() {
    for foreign in ["create table queue (job)", "create view queue as select 1"] {
        let dir = TestDir::new();
        dir.open().await.close().await;
        dir.write(foreign);
        let (store, holder, next) = (dir.open().await, claim("x"), waiter("x"));
        assert_eq!(store.guarantees().waiting, WaitStyle::Polled);
        let finding = store.diagnose().await.unwrap().into_iter().find(|finding| finding.code == "queue").unwrap();
        assert!(finding.severity == Severity::Warning && finding.text.contains("drop or rename"), "{finding:?}");
        acquire(&store, &holder).await;
        let held = expect_held(&store, &next).await;
        assert!(!held.has_leased_entry);
        release(&store, &holder).await;
        within(store.wait(&next, &held)).await.unwrap();
        acquire(&store, &next).await;
    }
}

#[tokio::test]
async fn unqueued_client_excludes_and_wakes_the_first_waiter() {
    let dir = TestDir::new();
    let (store, holder, next) = (dir.open().await, claim("x"), waiter("x"));
    acquire(&store, &holder).await;
    expect_held(&store, &next).await;
    release(&store, &holder).await;
    // A grant and a release as an earlier version writes them.
    dir.write("update lease set token = token + 1, holder = randomblob(16), expires_at = 1 << 62");
    let held = expect_held(&store, &next).await;
    assert_eq!(held.by.token.as_ref().unwrap().number(), 2);
    let (waited, ()) =
        within(async { tokio::join!(store.wait(&next, &held), async { dir.write("update lease set holder = null") }) })
            .await;
    waited.unwrap();
    assert_eq!(acquire(&store, &next).await.token.unwrap().number(), 3);
    assert_eq!(dir.number(ENTRIES), 0);
}

#[tokio::test]
async fn a_release_wakes_only_the_first_waiter() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    let name = Contention::LONG_ENTRY_MARKER;
    let (holder, first, second) = (claim(name), waiter(name), waiter(name));
    acquire(&a, &holder).await;
    let held = [expect_held(&b, &first).await, expect_held(&b, &second).await];
    release(&a, &holder).await;
    within(b.wait(&first, &held[0])).await.unwrap();
    assert!(tokio::time::timeout(Duration::from_millis(100), b.wait(&second, &held[1])).await.is_err());
    let by = expect_held(&a, &claim(name)).await.by;
    assert_eq!((by.holder, by.token, by.info.as_ref()), (Some(first.holder()), None, Some(first.info())));
    release(&a, &first).await;
    within(b.wait(&second, &held[1])).await.unwrap();
}

#[tokio::test]
async fn entries_of_an_earlier_boot_are_ignored() {
    let dir = TestDir::new();
    let (store, holder) = (dir.open().await, claim("x"));
    acquire(&store, &holder).await;
    expect_held(&store, &waiter("x")).await;
    release(&store, &holder).await;
    dir.write("update queue set lapses_at = 1 << 62, boot = 'earlier'");
    assert!(store.waiters(holder.name(), Space::Locks).await.unwrap().is_empty());
    acquire(&store, &holder).await;
    assert_eq!(dir.number(ENTRIES), 0);
}

#[tokio::test]
async fn lapsed_entry_keeps_its_position_until_overtaken() {
    let dir = TestDir::new();
    let (store, stalled, next) = (dir.open().await, waiter("x"), waiter("x"));
    for name in ["x", "y"] {
        acquire(&store, &claim(name)).await;
    }
    expect_held(&store, &stalled).await;
    expect_held(&store, &next).await;
    dir.write("update queue set lapses_at = since");
    assert_eq!(expect_held(&store, &next).await.by.ahead, Some(1));
    dir.write("update queue set lapses_at = 1 << 62 where position = 2");
    assert_eq!(expect_held(&store, &stalled).await.by.ahead, Some(1));
    dir.write("update queue set lapses_at = -(1 << 62)");
    expect_held(&dir.open().await, &waiter("y")).await;
    assert_eq!(dir.number(ENTRIES), 1);
}

#[tokio::test]
async fn a_mark_and_the_queue_never_wait_for_each_other() {
    for is_queued in [true, false] {
        let dir = TestDir::new();
        let (store, holder, early) = (dir.open().await, claim("x"), waiter("x").with_share(Share::Read));
        let (sharer, writer) = (waiter("x").with_share(Share::Read), waiting_writer("x", TTL));
        let writer = if is_queued { writer } else { writer.for_member(false) };
        acquire(&store, &holder).await;
        expect_held(&store, &sharer).await;
        expect_held(&store, &early).await;
        release(&store, &holder).await;
        acquire(&store, &sharer).await;
        expect_held(&store, &writer).await;
        dir.write(PROLONG);
        assert_eq!(dir.number("select count(*) from mark"), i64::from(!is_queued));
        expect_held(&store, &reader("x")).await;
        release(&store, &sharer).await;
        acquire(&store, if is_queued { &early } else { &writer }).await;
    }
}

#[tokio::test]
async fn writer_far_back_in_the_queue_blocks_later_readers() {
    let dir = TestDir::new();
    let (store, holder, writer) = (dir.open().await, claim("x"), waiting_writer("x", TTL));
    acquire(&store, &holder).await;
    for _ in 0..120 {
        expect_held(&store, &waiter("x").with_share(Share::Read)).await;
    }
    expect_held(&store, &writer).await;
    dir.write(PROLONG);
    release(&store, &holder).await;
    expect_held(&store, &reader("x")).await;
    release(&store, &writer).await;
    acquire(&store, &reader("x")).await;
}

#[tokio::test]
async fn a_stalled_writer_does_not_turn_waiting_into_an_error() {
    let dir = TestDir::new();
    let (store, holder) = (dir.open().await, claim("x"));
    acquire(&store, &holder).await;
    let writer = dir.writer();
    assert_eq!(expect_held(&store, &waiter("x")).await.by.holder, Some(holder.holder()));
    drop(writer);
    assert!(is_renewed(&store, &holder).await);
}

#[tokio::test]
async fn idle_waiter_writes_only_before_its_entry_lapses() {
    let dir = TestDir::new();
    let (store, next) = (dir.open().await, waiter(Contention::LONG_ENTRY_MARKER));
    acquire(&store, &claim(Contention::LONG_ENTRY_MARKER)).await;
    expect_held(&store, &next).await;
    let commits = store.commits();
    // A request that needed the write lock would wait for half of `busy_timeout`, which `within` does not allow.
    let mut config = dir.config();
    config.busy_timeout = Duration::from_secs(60);
    let (long_timeout_store, writer) = (SqliteStore::open(config).await.unwrap(), dir.writer());
    for _ in 0..3 {
        assert!(within(expect_held(&long_timeout_store, &next)).await.has_leased_entry);
    }
    drop(writer);
    expect_held(&store, &next).await;
    assert_eq!(store.commits(), commits);
    dir.write("update queue set lapses_at = since + 1000000000");
    expect_held(&store, &next).await;
    assert_eq!(store.commits(), commits + 1);
}

#[tokio::test]
async fn waiter_with_a_stopped_heartbeat_is_passed() {
    let dir = TestDir::new();
    let (store, holder) = (dir.open().await, claim("x"));
    acquire(&store, &holder).await;
    expect_held(&store, &waiter("x")).await;
    dir.write("update queue set lapses_at = 1 << 62");
    release(&store, &holder).await;
    let store = Arc::new(store);
    let _guard = within(Locks::builder_of(store).build().lock("x").acquire()).await.unwrap();
    assert_eq!(dir.number(ENTRIES), 0);
}

#[tokio::test]
async fn waiting_writer_is_named_as_the_obstacle_and_can_be_evicted() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let claims = [Share::Read, Share::Write, Share::Read];
    let [holder, writer, behind] = claims.map(|share| waiter(Contention::LONG_ENTRY_MARKER).with_share(share));
    acquire(&store, &holder).await;
    assert!(!expect_held(&store, &writer).await.by.waiting);
    let by = expect_held(&store, &behind).await.by;
    assert_eq!((by.waiting, by.holder, by.share), (true, Some(writer.holder()), Share::Write));

    let waiters = store.waiters(holder.name(), Space::Locks).await.unwrap();
    let evict = async |at: usize| store.break_lock(holder.name(), &waiters[at], BreakMode::Revoke).await.unwrap();
    assert_eq!(evict(0).await.map(|eviction| (eviction.token, eviction.free_in)), Some((None, Duration::ZERO)));
    assert_eq!(acquire(&store, &behind).await.token.unwrap().number(), 2);
    assert_eq!(store.request(&writer).await.unwrap_err().kind(), ErrorKind::Contended);
    assert!(evict(0).await.is_none() && evict(1).await.is_none());
    release(&store, &writer).await;
    assert_eq!(dir.number(ENTRIES), 0);
}

#[tokio::test]
#[ignore = "full tier"]
async fn handover_commits_do_not_grow_with_the_waiters() {
    const ROUNDS: u64 = 3;
    for handles in [4, 32] {
        let (dir, mut stores, mut tasks) = (TestDir::in_memory(), Vec::new(), JoinSet::new());
        for _ in 0..handles {
            stores.push(Arc::new(dir.open().await));
        }
        let started = Instant::now();
        for store in &stores {
            let locks = Locks::builder_of(store.clone()).build();
            tasks.spawn(async move {
                for _ in 0..ROUNDS {
                    let guard = locks.lock("x").acquire().await.unwrap();
                    tokio::time::sleep(Duration::from_millis(2)).await;
                    guard.release().await.unwrap();
                }
            });
        }
        tokio::time::timeout(Duration::from_secs(300), tasks.join_all()).await.unwrap();
        let commits: u64 = stores.iter().map(|store| store.commits()).sum();
        let refreshes = handles * (started.elapsed().as_secs() + 1);
        assert!(commits <= handles * ROUNDS * 4 + refreshes * 2, "{commits} commits of {handles} handles");
    }
}
