//! Jobs that run once per period, on whichever process starts them first.

use std::time::Duration;

use lock_core::{LockStore, Locks};
use lock_sqlite::SqliteStore;
use lock_testkit::eventually;

use crate::fixture::{TestDir, claim, free, holders};
use crate::lines::print_line;
use crate::path_of;
use crate::process::Process;

/// Runs the job, unless it has run in the last `period` milliseconds.
pub(crate) async fn child(store: SqliteStore, job: &str, period: &str) {
    let locks = Locks::new(store);
    let period = Duration::from_millis(period.parse().unwrap());
    match locks.lock(job).hold_at_least(period).try_acquire().await.unwrap() {
        None => print_line("not now"),
        Some(guard) => {
            print_line("it runs");
            tokio::time::sleep(Duration::from_millis(20)).await;
            guard.release().await.unwrap();
        }
    }
    locks.close().await;
}

pub(crate) async fn job_runs_once_per_period_across_processes() {
    let dir = TestDir::new();
    let path = path_of(&dir);
    let start = |job, period| Process::start(&["job", &path, job, period]);
    let outcome = |mut process: Process| {
        let line = process.line();
        process.finish();
        line
    };
    // Schedulers' clocks differ, so the second process may start after the first has exited.
    assert_eq!(outcome(start("nightly", "600000")), "it runs");
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(outcome(start("nightly", "600000")), "not now");
    // Both at once.
    let mut both = [start("weekly", "600000"), start("weekly", "600000")].map(outcome);
    both.sort();
    assert_eq!(both, ["it runs", "not now"]);

    let store = dir.open().await;
    for job in ["nightly", "weekly"] {
        let shown = holders(&store, &claim(job)).await.remove(0);
        assert!(shown.vacant && shown.remaining.unwrap() > Duration::from_secs(300), "{shown:?}");
    }
    // After its period, the job runs again.
    assert_eq!(outcome(start("often", "700")), "it runs");
    eventually("a free lock", async || free(&store, "often").await).await;
    assert_eq!(outcome(start("often", "700")), "it runs");
    store.close().await;
}
