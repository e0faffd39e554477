//! Minimum holds across a reboot.

use std::time::Duration;

use lock_core::{BreakMode, Claim, LockStore};
use lock_sqlite::SqliteStore;

use crate::fixture::{TestDir, acquire, claim, expect_held, free, holders, permit, reader, token};

const HOLD: Duration = Duration::from_secs(3600);

async fn hold(store: &SqliteStore, claim: &Claim) -> u64 {
    let token = token(store, claim).await;
    store.release(claim, HOLD).await.unwrap();
    token
}

/// Opens the file as if in another boot, to whose clock the stored times mean nothing.
async fn reboot(dir: &TestDir, store: SqliteStore) -> SqliteStore {
    store.close().await;
    drop(store);
    dir.write(
        "update meta set boot = 'earlier'; update lease set expires_at = 1; update share set expires_at = 1 << 62",
    );
    dir.open().await
}

#[tokio::test]
async fn holds_survive_reboots_and_leases_do_not() {
    let dir = TestDir::new();
    let mut store = dir.open().await;
    let held = [claim("lock"), reader("read"), permit("permit", 2)];
    for claim in &held {
        hold(&store, claim).await;
    }
    for claim in [claim("running"), reader("read"), permit("permit", 2)] {
        acquire(&store, &claim).await;
    }
    for _ in 0..2 {
        store = reboot(&dir, store).await;
        for claim in &held {
            let [by] = &holders(&store, claim).await[..] else { panic!("{} lacks a single hold", claim.name()) };
            assert!(by.vacant && (HOLD / 2..=HOLD).contains(&by.remaining.unwrap()), "{by:?}");
        }
        expect_held(&store, &claim("lock")).await;
        expect_held(&store, &claim("read")).await;
        assert!(free(&store, "running").await);
    }
}

#[tokio::test]
async fn time_of_day_ends_a_hold_but_cannot_lengthen_it() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let before = hold(&store, &claim("over")).await;
    hold(&store, &claim("clock behind")).await;
    dir.write("update lease set info = json_set(info, '$.hold_until_ms', iif(name = 'over', 1000, 1 << 60))");
    let store = reboot(&dir, store).await;
    assert!(token(&store, &claim("over")).await > before);
    assert!(expect_held(&store, &claim("clock behind")).await.by.remaining.unwrap() <= HOLD);
}

#[tokio::test]
async fn broken_hold_does_not_return() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let job = claim("job");
    hold(&store, &job).await;
    let seen = holders(&store, &job).await.remove(0);
    store.break_lock(job.name(), &seen, BreakMode::Now).await.unwrap().unwrap();
    let store = reboot(&dir, store).await;
    assert!(free(&store, "job").await);
}
