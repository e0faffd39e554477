//! Routine operations with the `sqlite3` command, while the file is in use.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use lock_core::LockStore;
use lock_sqlite::SqliteStore;
use lock_testkit::Maintenance;

use crate::fixture::{TestDir, acquire, claim, is_renewed};

fn sqlite3(path: &Path, command: &str) -> String {
    let output = Command::new("sqlite3").args(["-cmd", ".timeout 30000"]).arg(path).arg(command).output();
    let output = output.expect("sqlite3 must be installed for this test");
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

async fn during(dir: &TestDir, operation: impl FnOnce() + Send) {
    let open = || async { Ok(Arc::new(SqliteStore::open(dir.config()).await?) as Arc<dyn LockStore>) };
    Maintenance::new([]).ttl(Duration::from_secs(10)).run(open, operation).await;
}

/// Repeats the command until it has overlapped several grants.
async fn during_command(dir: &TestDir, command: &str) {
    let path = dir.path();
    let turns = || sqlite3(&path, "select token from lease where name = 'contested'").parse::<u64>().unwrap();
    during(dir, || {
        let until = turns() + 5;
        lock_testkit::until("five grants", || {
            sqlite3(&path, command);
            (turns() >= until).then_some(())
        });
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn reading() {
    during_command(&TestDir::new(), "select name, token from lease").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn backup() {
    let (dir, copy) = (TestDir::new(), TestDir::new());
    during_command(&dir, &format!(".backup {}", copy.path().display())).await;
    assert_eq!(copy.number("select count(*) from lease where name = 'plain' and holder is not null"), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn vacuum() {
    during_command(&TestDir::new(), "vacuum").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn checkpoint() {
    during_command(&TestDir::new(), "pragma wal_checkpoint(truncate)").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn pruning() {
    let (dir, runtime) = (TestDir::new(), tokio::runtime::Handle::current());
    let store = Arc::new(dir.open().await);
    let use_names = async {
        for chunk in 0..24 {
            let mut tasks = tokio::task::JoinSet::new();
            for claim in (0..500).map(|n| claim(&format!("once-{chunk}-{n}"))) {
                let store = store.clone();
                tasks.spawn(async move {
                    acquire(&store, &claim).await;
                    store.release(&claim, Duration::ZERO).await.unwrap();
                });
            }
            tasks.join_all().await;
        }
    };
    during(&dir, || runtime.block_on(use_names)).await;
    assert!(dir.number("select count(*) from lease") < 11_000);
}

/// Closing a descriptor drops the POSIX locks by which SQLite tells that a file is still in use.
#[tokio::test]
#[ignore = "full tier"]
async fn lease_survives_another_open_in_the_holders_process() {
    let dir = TestDir::new();
    let (store, mine) = (dir.open().await, claim("x"));
    acquire(&store, &mine).await;
    dir.open().await.close().await;
    drop(std::fs::File::open(dir.path()).unwrap());
    assert_eq!(sqlite3(&dir.path(), "select name from lease"), "x");
    assert!(is_renewed(&store, &mine).await);
}
