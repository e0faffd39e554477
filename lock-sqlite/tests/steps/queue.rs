//! The queue of waiters. Its order is tested by the conformance suite.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lock_core::{
    BreakMode, Claim, Contention, ErrorKind, LockName, LockStore, Locks, Severity, Share, Space, WaitStyle,
};
use lock_sqlite::SqliteStore;
use tokio::task::JoinSet;

use crate::fixture::{Folder, TTL, acquire, claim, expect_held, is_renewed, reader, waiting_writer};
use crate::within;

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
async fn the_first_waiter_creates_the_table_and_the_next_one_replaces_a_dropped_one() {
    let folder = Folder::new();
    let (store, holder) = (folder.open().await, waiter("x"));
    assert_eq!(store.guarantees().waiting, WaitStyle::Queued);
    acquire(&store, &holder).await;
    expect_held(&store, &claim("x")).await;
    release(&store, &waiter("x")).await;
    assert!(store.waiters(holder.name(), Space::Locks).await.unwrap().is_empty());
    store.diagnose().await.unwrap();
    assert_eq!(folder.number(TABLES), 0);
    for _ in 0..2 {
        assert!(expect_held(&store, &waiter("x")).await.has_leased_entry);
        assert_eq!((folder.number(ENTRIES), folder.number("pragma user_version")), (1, 2));
        folder.write("drop table queue");
        release(&store, &holder).await;
        acquire(&store, &holder).await;
    }
}

#[tokio::test]
async fn locks_work_without_a_queue_if_its_name_is_taken() {
    for foreign in ["create table queue (job)", "create view queue as select 1"] {
        let folder = Folder::new();
        folder.open().await.close().await;
        folder.write(foreign);
        let (store, holder, next) = (folder.open().await, claim("x"), waiter("x"));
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
async fn a_client_that_ignores_the_queue_excludes_its_first_waiter_and_wakes_it() {
    let folder = Folder::new();
    let (store, holder, next) = (folder.open().await, claim("x"), waiter("x"));
    acquire(&store, &holder).await;
    expect_held(&store, &next).await;
    release(&store, &holder).await;
    // A grant and a release as an earlier version writes them.
    folder.write("update lease set token = token + 1, holder = randomblob(16), expires_at = 1 << 62");
    let held = expect_held(&store, &next).await;
    assert_eq!(held.by.token.as_ref().unwrap().number(), 2);
    let (waited, ()) = within(async {
        tokio::join!(store.wait(&next, &held), async { folder.write("update lease set holder = null") })
    })
    .await;
    waited.unwrap();
    assert_eq!(acquire(&store, &next).await.token.unwrap().number(), 3);
    assert_eq!(folder.number(ENTRIES), 0);
}

#[tokio::test]
async fn a_release_wakes_only_the_first_waiter() {
    let folder = Folder::new();
    let (a, b) = (folder.open().await, folder.open().await);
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
async fn a_reboot_ends_entries_even_if_an_earlier_version_opened_the_file_first() {
    let folder = Folder::new();
    let (store, holder) = (folder.open().await, claim("x"));
    acquire(&store, &holder).await;
    expect_held(&store, &waiter("x")).await;
    release(&store, &holder).await;
    folder.write("update queue set lapses_at = 1 << 62, boot = 'earlier'");
    assert!(store.waiters(holder.name(), Space::Locks).await.unwrap().is_empty());
    acquire(&store, &holder).await;
    assert_eq!(folder.number(ENTRIES), 0);
}

#[tokio::test]
async fn a_lapsed_entry_keeps_its_place_until_it_is_overtaken_or_pruned() {
    let folder = Folder::new();
    let (store, stalled, next) = (folder.open().await, waiter("x"), waiter("x"));
    for name in ["x", "y"] {
        acquire(&store, &claim(name)).await;
    }
    expect_held(&store, &stalled).await;
    expect_held(&store, &next).await;
    folder.write("update queue set lapses_at = since");
    assert_eq!(expect_held(&store, &next).await.by.ahead, Some(1));
    folder.write("update queue set lapses_at = 1 << 62 where position = 2");
    assert_eq!(expect_held(&store, &stalled).await.by.ahead, Some(1));
    folder.write("update queue set lapses_at = -(1 << 62)");
    expect_held(&folder.open().await, &waiter("y")).await;
    assert_eq!(folder.number(ENTRIES), 1);
}

#[tokio::test]
async fn a_mark_and_the_queue_never_wait_for_each_other() {
    for is_queued in [true, false] {
        let folder = Folder::new();
        let (store, holder, early) = (folder.open().await, claim("x"), waiter("x").with_share(Share::Read));
        let (sharer, writer) = (waiter("x").with_share(Share::Read), waiting_writer("x", TTL));
        let writer = if is_queued { writer } else { writer.for_member(false) };
        acquire(&store, &holder).await;
        expect_held(&store, &sharer).await;
        expect_held(&store, &early).await;
        release(&store, &holder).await;
        acquire(&store, &sharer).await;
        expect_held(&store, &writer).await;
        folder.write(PROLONG);
        assert_eq!(folder.number("select count(*) from mark"), 1);
        expect_held(&store, &reader("x")).await;
        release(&store, &sharer).await;
        acquire(&store, if is_queued { &early } else { &writer }).await;
    }
}

#[tokio::test]
async fn a_writer_far_back_in_a_long_queue_still_holds_back_later_readers() {
    let folder = Folder::new();
    let (store, holder, writer) = (folder.open().await, claim("x"), waiting_writer("x", TTL));
    acquire(&store, &holder).await;
    for _ in 0..120 {
        expect_held(&store, &waiter("x").with_share(Share::Read)).await;
    }
    expect_held(&store, &writer).await;
    folder.write(PROLONG);
    release(&store, &holder).await;
    expect_held(&store, &reader("x")).await;
    release(&store, &writer).await;
    acquire(&store, &reader("x")).await;
}

#[tokio::test]
async fn a_stalled_writer_does_not_turn_waiting_into_an_error() {
    let folder = Folder::new();
    let (store, holder) = (folder.open().await, claim("x"));
    acquire(&store, &holder).await;
    let writer = folder.writer();
    assert_eq!(expect_held(&store, &waiter("x")).await.by.holder, Some(holder.holder()));
    drop(writer);
    assert!(is_renewed(&store, &holder).await);
}

#[tokio::test]
async fn idle_waiter_writes_only_when_its_stored_entry_is_about_to_lapse() {
    let folder = Folder::new();
    let (store, next) = (folder.open().await, waiter(Contention::LONG_ENTRY_MARKER));
    acquire(&store, &claim(Contention::LONG_ENTRY_MARKER)).await;
    expect_held(&store, &next).await;
    let commits = store.commits();
    // A request that needed the write lock would wait for half of `busy_timeout`, which `within` does not allow.
    let mut config = folder.config();
    config.busy_timeout = Duration::from_secs(60);
    let (patient, writer) = (SqliteStore::open(config).await.unwrap(), folder.writer());
    for _ in 0..3 {
        assert!(within(expect_held(&patient, &next)).await.has_leased_entry);
    }
    drop(writer);
    expect_held(&store, &next).await;
    assert_eq!(store.commits(), commits);
    folder.write("update queue set lapses_at = since + 1000000000");
    expect_held(&store, &next).await;
    assert_eq!(store.commits(), commits + 1);
}

#[tokio::test]
async fn waiter_without_a_heartbeat_is_passed_although_its_stored_entry_lasts() {
    let folder = Folder::new();
    let (store, holder) = (folder.open().await, claim("x"));
    acquire(&store, &holder).await;
    expect_held(&store, &waiter("x")).await;
    folder.write("update queue set lapses_at = 1 << 62");
    release(&store, &holder).await;
    let store = Arc::new(store);
    let _guard = within(Locks::builder_of(store).build().lock("x").acquire()).await.unwrap();
    assert_eq!(folder.number(ENTRIES), 0);
}

#[tokio::test]
async fn waiting_writer_is_named_as_the_obstacle_and_can_be_evicted() {
    let folder = Folder::new();
    let store = folder.open().await;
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
    assert_eq!(folder.number(ENTRIES), 0);
}

#[tokio::test]
#[ignore = "full tier"]
async fn a_handover_costs_three_commits_whatever_the_number_of_waiters() {
    const ROUNDS: u64 = 3;
    for handles in [4, 32] {
        let (folder, mut stores, mut tasks) = (Folder::in_memory(), Vec::new(), JoinSet::new());
        for _ in 0..handles {
            stores.push(Arc::new(folder.open().await));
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
