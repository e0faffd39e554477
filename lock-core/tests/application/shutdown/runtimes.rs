//! A lock whose task was dropped with its runtime is renewed until the handle is closed.

use std::future::pending;
use std::io::{Read as _, Seek as _};
use std::sync::Arc;
use std::time::Duration;

use lock_core::*;
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::GRACE;

const TTL: Duration = Duration::from_secs(4);

/// Drops a runtime during a scheduled run. Returns the validity of its lease, and the warnings.
fn drop_runtime_during_run(locks: &Locks) -> (Validity, String) {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let (report, mut reported) = mpsc::unbounded_channel();
    let job = locks.lock("job").ttl(TTL).on_schedule("0 3 * * *".parse().unwrap()).catch_up();
    // A cancelled run leaves the latest planned time due.
    runtime.block_on(async {
        let lock_core::Start::Started(run) = job.start().await.unwrap() else { panic!("the first start was skipped") };
        run.cancel().await.unwrap();
    });
    runtime.spawn(job.repeat(move |run| {
        let report = report.clone();
        async move {
            report.send(run.guard().validity()).unwrap();
            pending::<Result<()>>().await
        }
    }));
    let validity = runtime.block_on(reported.recv()).unwrap();

    let mut file = Arc::new(tempfile::tempfile().unwrap());
    let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(file.clone()).finish();
    tracing::subscriber::with_default(subscriber, || drop(runtime));
    let mut log = String::new();
    file.rewind().unwrap();
    file.read_to_string(&mut log).unwrap();
    (validity, log)
}

async fn expires_after(store: MemoryStore, stop: impl AsyncFnOnce(&Locks)) {
    let locks = Locks::new(store);
    let shared = locks.clone();
    let (validity, log) = tokio::task::spawn_blocking(move || drop_runtime_during_run(&shared)).await.unwrap();
    assert!(log.contains("a runtime shut down during work"), "{log}");
    validity.renewed().await.unwrap();

    timeout(GRACE / 2, stop(&locks)).await.expect("the stop waited for the run");
    assert_eq!(locks.inspect("job").await.unwrap().len(), 1, "it was released before its validity ended");
    let expired = async {
        while !locks.inspect("job").await.unwrap().is_empty() {
            sleep(TTL / 100).await;
        }
    };
    timeout(GRACE, expired).await.expect("the lock is still renewed");
    assert!(!validity.is_valid());
    assert_eq!(locks.runs("job").await.unwrap()[0].outcome, RunOutcome::Abandoned);
}

#[tokio::test]
async fn lock_of_a_dropped_runtime_expires_after_close_or_shutdown() {
    tokio::join!(
        expires_after(MemoryStore::new(), async |locks| locks.close().await),
        expires_after(MemoryStore::new(), async |locks| locks.shutdown(GRACE).await),
        expires_after(MemoryStore::with_sessions(Clock::system()), async |locks| locks.close().await),
    );
}
