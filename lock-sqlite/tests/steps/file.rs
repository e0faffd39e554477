//! The file while it is in use: busy, damaged, closed, moved away, and pruned.

use std::time::Duration;

use lock_core::{
    Claim, Clock, ErrorKind, Fault, Faults, Guarantees, LockName, LockStore, ReleaseOutcome, RenewalBatch,
    RenewalOutcome, Space,
};
use lock_testkit::eventually;

use crate::fixture::{Folder, acquire, claim, expect_held, token};

#[tokio::test]
async fn pruning_keeps_tokens_rising_and_the_file_small() {
    const NAMES: usize = 12_000;
    let folder = Folder::new();
    let store = std::sync::Arc::new(folder.open().await);
    // One name is held all the time, and one has a high token.
    let kept = Claim::new(LockName::new("kept").unwrap(), Duration::from_secs(3600));
    let kept_token = token(&store, &kept).await;
    let mut high = 0;
    for _ in 0..50 {
        let claim = claim("high");
        high = token(&store, &claim).await;
        store.release(&claim, Duration::ZERO).await.unwrap();
    }
    for chunk in 0..NAMES / 500 {
        let once = (0..500).map(|n| {
            let store = store.clone();
            tokio::spawn(async move {
                let claim = claim(&format!("once-{chunk}-{n}"));
                acquire(&store, &claim).await;
                store.release(&claim, Duration::ZERO).await.unwrap();
            })
        });
        for task in once.collect::<Vec<_>>() {
            task.await.unwrap();
        }
    }
    let rows = folder.number("select count(*) from lease");
    assert!((5_000..=10_001).contains(&rows), "{rows}");
    assert_eq!(rows, folder.number("select rows from lease_floor"));
    let by = store.inspect(kept.name(), Space::Locks).await.unwrap().pop().unwrap();
    assert_eq!((by.holder, by.token.unwrap().number()), (Some(kept.holder()), kept_token));
    assert_eq!(folder.number("select count(*) from lease where name = 'high'"), 0, "it was swept");
    assert!(token(&store, &claim("high")).await > high);
}

#[tokio::test]
async fn a_busy_file_is_unavailable_after_the_busy_timeout_and_nothing_was_changed() {
    let folder = Folder::new();
    let mut config = folder.config();
    config.busy_timeout = Duration::from_millis(50);
    let store = lock_sqlite::SqliteStore::open(config).await.unwrap();
    let mine = claim("mine");
    acquire(&store, &mine).await;
    let writer = folder.writer();
    let error = store.request(&claim("x")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(!error.may_have_taken_effect() && error.is_retryable());
    assert!(error.to_string().contains("locks.db"), "{error}");
    let batch = RenewalBatch::new(&Clock::system(), [mine.clone()]);
    let failure = store.renew(&batch).await.unwrap_err();
    assert_eq!(batch.iter().next().unwrap().outcome(), None);
    assert_eq!(failure.kind(), ErrorKind::Unavailable);
    // Operations that only read still work: inspecting, listing, and requesting a held lock.
    assert_eq!(store.inspect(mine.name(), Space::Locks).await.unwrap().pop().unwrap().holder, Some(mine.holder()));
    expect_held(&store, &claim("mine")).await;
    drop(writer);
    acquire(&store, &claim("x")).await;
}

#[tokio::test]
async fn a_file_that_is_removed_or_replaced_while_in_use_is_noticed() {
    let folder = Folder::new();
    let store = folder.open().await;
    acquire(&store, &claim("x")).await;
    std::fs::rename(folder.path(), folder.path().with_extension("moved")).unwrap();
    let error = store.request(&claim("y")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains("removed or replaced") && !error.may_have_taken_effect(), "{error}");
    assert_eq!(store.inspect(claim("x").name(), Space::Locks).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    // Another file in its place has other leases.
    let new = folder.open().await;
    acquire(&new, &claim("x")).await;
    assert!(store.request(&claim("x")).await.is_err());
}

#[tokio::test]
async fn what_no_program_of_ours_wrote_is_a_protocol_error_and_stays_as_it_is() {
    for damage in [
        "update lease set token = -1",
        "update lease set token = 0",
        "update lease set holder = x'00'",
        "update lease set expires_at = -5",
        "update lease set since = -5",
        "update lease set since = null",
    ] {
        let folder = Folder::new();
        let store = folder.open().await;
        let mine = claim("x");
        acquire(&store, &mine).await;
        folder.write(damage);
        let error = store.request(&claim("x")).await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_taken_effect()), (ErrorKind::Protocol, false), "{damage}: {error}");
        assert_eq!(store.inspect(mine.name(), Space::Locks).await.unwrap_err().kind(), ErrorKind::Protocol, "{damage}");
        acquire(&store, &claim("another name")).await;
    }
    let folder = Folder::new();
    let store = folder.open().await;
    let mine = claim("x");
    acquire(&store, &mine).await;
    store.release(&mine, Duration::ZERO).await.unwrap();
    folder.write("update lease set token = 9223372036854775807");
    assert_eq!(store.request(&mine).await.unwrap_err().kind(), ErrorKind::Protocol);
    folder.write("update lease_floor set floor = 9223372036854775807");
    assert_eq!(store.request(&claim("new")).await.unwrap_err().kind(), ErrorKind::Protocol);
    assert_eq!(folder.number("select count(*) from lease"), 1);
    folder.write("update lease_floor set floor = -7");
    assert_eq!(store.request(&claim("new")).await.unwrap_err().kind(), ErrorKind::Protocol);
}

#[tokio::test]
async fn the_guarantees_are_those_of_a_disk_and_enough_for_correctness() {
    let folder = Folder::on_disk();
    let store = folder.open().await;
    let promised = store.guarantees();
    assert_eq!(promised.shortfalls(&Guarantees::FOR_CORRECTNESS), []);
    let records = Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::ClockStep, Fault::Pause]);
    assert_eq!(promised.records_survive, records);
    assert!(!promised.tokens_survive.unwrap().contains(Fault::Restore.into()));
}

#[tokio::test]
async fn a_file_in_memory_does_not_promise_to_survive_a_power_loss() {
    let folder = Folder::in_memory();
    let promised = folder.open().await.guarantees();
    assert!(!promised.records_survive.contains(Fault::PowerLoss.into()));
    assert!(!promised.tokens_survive.unwrap().contains(Fault::PowerLoss.into()));
    assert!(promised.tokens_survive.unwrap().contains(Fault::Crash.into()));
}

#[tokio::test]
async fn debug_shows_the_path_only() {
    let folder = Folder::new();
    let store = folder.open().await;
    acquire(&store, &claim("a-name")).await;
    assert_eq!(format!("{store:?}"), format!("SqliteStore {{ path: {:?}, .. }}", folder.path()));
}

#[tokio::test]
async fn a_dropped_store_closes_its_file() {
    let folder = Folder::new();
    let store = folder.open().await;
    acquire(&store, &claim("x")).await;
    drop(store);
    // The last connection of a file removes its log when it closes.
    let log = folder.path().with_extension("db-wal");
    eventually("the removal of the log", async || !log.exists()).await;
}

#[tokio::test]
async fn a_closed_store_leaves_one_file_and_opens_it_again_for_what_comes() {
    let folder = Folder::new();
    let store = folder.open().await;
    let mine = claim("x");
    let first = token(&store, &mine).await;
    let log = folder.path().with_extension("db-wal");
    assert!(log.exists());
    for _ in 0..2 {
        store.close().await;
        assert!(!log.exists() && !log.with_extension("db-shm").exists());
    }
    let by = expect_held(&store, &claim("x")).await.by;
    assert_eq!((by.holder, by.token.unwrap().number()), (Some(mine.holder()), first));
    assert_eq!(store.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    store.close().await;
    // While it is closed nobody watches the file; the next operation reports the error.
    std::fs::rename(folder.path(), folder.path().with_extension("moved")).unwrap();
    let error = store.request(&mine).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
    assert!(!folder.path().exists(), "no other file is made in its place");
}

#[tokio::test]
async fn a_store_that_somebody_else_uses_too_is_closed_without_harm() {
    let folder = Folder::new();
    let (a, b) = (folder.open().await, folder.open().await);
    let mine = claim("x");
    acquire(&b, &mine).await;
    a.close().await;
    assert_eq!(b.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    acquire(&a, &mine).await;
}

#[tokio::test]
async fn a_lease_in_a_file_that_is_removed_is_not_held_at_once() {
    let folder = Folder::new();
    let store = folder.open().await;
    let mine = claim("x");
    acquire(&store, &mine).await;
    std::fs::remove_file(folder.path()).unwrap();
    let batch = RenewalBatch::new(&Clock::system(), [mine]);
    let failure = store.renew(&batch).await.unwrap_err().to_string();
    assert_eq!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::NotHeld));
    assert!(failure.contains("locks.db was removed or replaced"), "{failure}");
}
