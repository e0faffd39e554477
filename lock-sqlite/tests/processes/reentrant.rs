//! Reentrant calls beside another process, in tasks that change threads.

use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use lock_core::{Holder, Locks};
use lock_sqlite::{SqliteConfig, SqliteStore};
use tokio::task::JoinSet;

use crate::fixture::TestDir;
use crate::lines::{print_line, read_line};
use crate::process::Process;

const TASKS: u32 = 3;
const ROUNDS: u32 = 5;
const REENTRIES: u32 = 4;
const DEPTH: u32 = 3;

pub(crate) async fn reentrant_work_keeps_an_exact_counter_beside_another_process() {
    let directory = TestDir::new();
    let path = directory.path();
    let counter = path.with_extension("count");
    std::fs::write(&counter, "0").unwrap();
    let mut children = [(); 2].map(|()| Process::start(&["reenter", path.to_str().unwrap()]));
    for child in &mut children {
        assert_eq!(child.line(), "ready");
    }
    for child in &mut children {
        child.send_line();
    }
    for child in children {
        child.finish();
    }
    let expected = 2 * TASKS * ROUNDS * REENTRIES * 2_u32.pow(DEPTH);
    assert_eq!(std::fs::read_to_string(counter).unwrap(), expected.to_string());
}

pub(crate) async fn run_child(path: &str) {
    let store = SqliteStore::open(SqliteConfig::new(path)).await.unwrap();
    // The wait limit turns a deadlock into a failure.
    let locks = Locks::builder(store).wait(Duration::from_secs(120)).build();
    let counter = Counter { locks, file: PathBuf::from(path).with_extension("count") };
    print_line("ready");
    read_line();

    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(4).enable_all().build().unwrap();
    let mut tasks = JoinSet::new();
    for _ in 0..TASKS {
        tasks.spawn_on(counter.clone().run_rounds(), runtime.handle());
    }
    tasks.join_all().await;
    counter.locks.close().await;
    runtime.shutdown_background();
}

#[derive(Clone)]
struct Counter {
    locks: Locks,
    file: PathBuf,
}

impl Counter {
    async fn run_rounds(self) {
        let lock = self.locks.lock("counter");
        for _ in 0..ROUNDS {
            let round = lock.run(async |guard| {
                for _ in 0..REENTRIES {
                    self.reenter(guard.holder(), DEPTH).await;
                }
            });
            round.await.unwrap();
        }
    }

    fn reenter(&self, holder: Holder, depth: u32) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async move {
            let lock = self.locks.lock("counter").reentrant();
            let reentry = lock.run(async |guard| {
                assert_eq!(guard.holder(), holder);
                if depth == 0 {
                    self.increment().await;
                } else {
                    tokio::join!(self.reenter(holder, depth - 1), self.reenter(holder, depth - 1));
                }
            });
            reentry.await.unwrap();
        })
    }

    async fn increment(&self) {
        // This hands the worker to another thread, where the task usually continues after it has yielded.
        let text = tokio::task::block_in_place(|| std::fs::read_to_string(&self.file)).unwrap();
        tokio::task::yield_now().await;
        let count: u32 = text.parse().unwrap();
        std::fs::write(&self.file, (count + 1).to_string()).unwrap();
    }
}
