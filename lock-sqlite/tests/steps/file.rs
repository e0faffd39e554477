//! The file while it is in use: busy, damaged, closed, moved away, and pruned.

use std::time::Duration;

use lock_core::{
    Claim, Clock, ErrorKind, Fault, Faults, Guarantees, LockName, LockStore, ReleaseOutcome, RenewalBatch,
    RenewalOutcome, Space,
};
use lock_testkit::eventually;

use crate::fixture::{TestDir, acquire, claim, expect_held, token};

#[tokio::test]
async fn pruning_keeps_tokens_rising_and_the_file_small() {
    const NAMES: usize = 12_000;
    let dir = TestDir::new();
    let store = std::sync::Arc::new(dir.open().await);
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
    let rows = dir.number("select count(*) from lease");
    assert!((5_000..=10_001).contains(&rows), "{rows}");
    assert_eq!(rows, dir.number("select rows from lease_floor"));
    let by = store.inspect(kept.name(), Space::Locks).await.unwrap().pop().unwrap();
    assert_eq!((by.holder, by.token.unwrap().number()), (Some(kept.holder()), kept_token));
    assert_eq!(dir.number("select count(*) from lease where name = 'high'"), 0, "the row should have been swept");
    assert!(token(&store, &claim("high")).await > high);
}

#[tokio::test]
async fn busy_file_is_unavailable_after_the_busy_timeout() {
    let dir = TestDir::new();
    let mut config = dir.config();
    config.busy_timeout = Duration::from_millis(50);
    let store = lock_sqlite::SqliteStore::open(config).await.unwrap();
    let mine = claim("mine");
    acquire(&store, &mine).await;
    let writer = dir.writer();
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
async fn removed_or_replaced_file_is_detected() {
    let dir = TestDir::new();
    let store = dir.open().await;
    acquire(&store, &claim("x")).await;
    std::fs::rename(dir.path(), dir.path().with_extension("moved")).unwrap();
    let error = store.request(&claim("y")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains("removed or replaced") && !error.may_have_taken_effect(), "{error}");
    assert_eq!(store.inspect(claim("x").name(), Space::Locks).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    // Another file in its place has other leases.
    let new = dir.open().await;
    acquire(&new, &claim("x")).await;
    assert!(store.request(&claim("x")).await.is_err());
}

#[tokio::test]
async fn work_whose_file_was_removed_reports_the_loss() {
    let dir = TestDir::new();
    let lock = lock_core::Locks::new(dir.open().await).lock("x").ttl(Duration::from_secs(3600));
    let error = lock.run(async |_| std::fs::remove_file(dir.path()).unwrap()).await.unwrap_err();
    assert_eq!((error.loss(), error.work_finished()), (Some(lock_core::LossReason::NotHeld), true), "{error}");
}

#[tokio::test]
async fn corrupt_row_is_a_protocol_error_and_unchanged() {
    for damage in [
        "update lease set token = -1",
        "update lease set token = 0",
        "update lease set holder = x'00'",
        "update lease set expires_at = -5",
        "update lease set since = -5",
        "update lease set since = null",
    ] {
        let dir = TestDir::new();
        let store = dir.open().await;
        let mine = claim("x");
        acquire(&store, &mine).await;
        dir.write(damage);
        let error = store.request(&claim("x")).await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_taken_effect()), (ErrorKind::Protocol, false), "{damage}: {error}");
        assert_eq!(store.inspect(mine.name(), Space::Locks).await.unwrap_err().kind(), ErrorKind::Protocol, "{damage}");
        acquire(&store, &claim("another name")).await;
    }
    let dir = TestDir::new();
    let store = dir.open().await;
    let mine = claim("x");
    acquire(&store, &mine).await;
    store.release(&mine, Duration::ZERO).await.unwrap();
    dir.write("update lease set token = 9223372036854775807");
    assert_eq!(store.request(&mine).await.unwrap_err().kind(), ErrorKind::Protocol);
    dir.write("update lease_floor set floor = 9223372036854775807");
    assert_eq!(store.request(&claim("new")).await.unwrap_err().kind(), ErrorKind::Protocol);
    assert_eq!(dir.number("select count(*) from lease"), 1);
    dir.write("update lease_floor set floor = -7");
    assert_eq!(store.request(&claim("new")).await.unwrap_err().kind(), ErrorKind::Protocol);
}

#[tokio::test]
async fn file_on_disk_is_for_correctness() {
    let dir = TestDir::on_disk();
    let store = dir.open().await;
    let promised = store.guarantees();
    assert_eq!(promised.shortfalls(&Guarantees::FOR_CORRECTNESS), []);
    let records = Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::ClockStep, Fault::Pause]);
    assert_eq!(promised.records_survive, records);
    assert!(!promised.tokens_survive.unwrap().contains(Fault::Restore.into()));
}

#[tokio::test]
async fn in_memory_file_has_no_power_loss_guarantee() {
    let dir = TestDir::in_memory();
    let promised = dir.open().await.guarantees();
    assert!(!promised.records_survive.contains(Fault::PowerLoss.into()));
    assert!(!promised.tokens_survive.unwrap().contains(Fault::PowerLoss.into()));
    assert!(promised.tokens_survive.unwrap().contains(Fault::Crash.into()));
}

#[tokio::test]
async fn debug_shows_the_path_only() {
    let dir = TestDir::new();
    let store = dir.open().await;
    acquire(&store, &claim("a-name")).await;
    assert_eq!(format!("{store:?}"), format!("SqliteStore {{ path: {:?}, .. }}", dir.path()));
}

#[tokio::test]
async fn a_dropped_store_closes_its_file() {
    let dir = TestDir::new();
    let store = dir.open().await;
    acquire(&store, &claim("x")).await;
    drop(store);
    // The last connection of a file removes its log when it closes.
    let log = dir.path().with_extension("db-wal");
    eventually("the removal of the log", async || !log.exists()).await;
}

#[tokio::test]
async fn close_removes_the_log_and_the_store_reopens() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let mine = claim("x");
    let first = token(&store, &mine).await;
    let log = dir.path().with_extension("db-wal");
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
    std::fs::rename(dir.path(), dir.path().with_extension("moved")).unwrap();
    let error = store.request(&mine).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
    assert!(!dir.path().exists(), "a new file was created");
}

#[tokio::test]
async fn close_does_not_affect_other_stores() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    let mine = claim("x");
    acquire(&b, &mine).await;
    a.close().await;
    assert_eq!(b.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    acquire(&a, &mine).await;
}

#[tokio::test]
async fn renewal_in_a_removed_file_reports_the_loss() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let mine = claim("x");
    acquire(&store, &mine).await;
    std::fs::remove_file(dir.path()).unwrap();
    let batch = RenewalBatch::new(&Clock::system(), [mine]);
    let failure = store.renew(&batch).await.unwrap_err().to_string();
    assert_eq!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::NotHeld));
    assert!(failure.contains("locks.db was removed or replaced"), "{failure}");
}
