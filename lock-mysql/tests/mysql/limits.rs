//! Share limits under load: concurrent holders never exceed them.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use lock_conformance::contention::{ALL_SHARES, Crowd};
use lock_core::{LockStore, Share};
use lock_mysql::MySqlStore;
use lock_testkit::{MariaDb, WAIT_TIMEOUT};

use crate::fixture::{LONG_TTL, Table, init, open};

const CROWD: Crowd = Crowd { clients: 12, shares: ALL_SHARES, ttl: LONG_TTL, pace: Duration::from_millis(4) };

/// Prunes every free row until `is_over` is set, and returns the number removed.
async fn prune(store: Arc<MySqlStore>, is_over: Arc<AtomicBool>) -> u64 {
    let mut removed = 0;
    while !is_over.load(Ordering::Relaxed) {
        removed += store.prune(Duration::ZERO).await.unwrap_or_default();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    removed
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn limits_hold_during_pruning() {
    // The binary log format determines the sessions' isolation level.
    for options in [&[][..], &["--log-bin=binlog", "--binlog-format=statement", "--sync-binlog=1"]] {
        let server = MariaDb::start(options);
        let url = format!("{}?connections=4", server.url());
        init(&url).await.unwrap();
        let stores: [Arc<dyn LockStore>; 3] = [open(&url).await, open(&url).await, open(&url).await];
        let is_over = Arc::new(AtomicBool::new(false));
        let pruning = tokio::spawn(prune(open(&url).await, is_over.clone()));
        let seen = CROWD.run(&stores, |seen| seen.len() >= 600).await;
        is_over.store(true, Ordering::Relaxed);
        assert_eq!(seen.check(), Ok(()), "{options:?}");
        assert!(pruning.await.unwrap() > 0, "no row was removed: this proves nothing");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn load_detects_violations_without_transactions() {
    let table = Table::new().await;
    let stores: [Arc<dyn LockStore>; 3] = [table.open().await, table.open().await, table.open().await];
    table.server.sql(
        &"drop table {t}_fence, {t}_shares_fence;
          alter table {t} engine = Aria; alter table {t}_shares engine = Aria; alter table {t}_meta engine = Aria;
          create table {t}_fence engine = Aria select name, token, holder from {t};
          create table {t}_shares_fence engine = Aria select name, token, holder from {t}"
            .replace("{t}", &table.name),
    );
    let end = Instant::now() + WAIT_TIMEOUT;
    // Without conversions, which fail in many ways on rows that contradict each other.
    const TWO: NonZeroU32 = NonZeroU32::new(2).unwrap();
    let crowd = Crowd { shares: &[Share::Permit(TWO)], ..CROWD };
    while crowd.run(&stores, move |seen| seen.len() >= 600 || Instant::now() > end).await.check().is_ok() {
        assert!(Instant::now() < end, "the load finds no violation: it proves nothing");
    }
}
