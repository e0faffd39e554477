//! Jobs that are told of an abandoned lock, in paused time.

use lock_core::{Job, Locks, MemoryStore, Start};

fn job(locks: &Locks, id: &str) -> Job {
    locks.lock("ledger").detect_abandonment().once_for(id).also(locks.lock("index").detect_abandonment())
}

/// Returns whether the next holders of `ledger` and `index` would get a report.
async fn reports(locks: &Locks) -> [bool; 2] {
    let ledger = locks.abandoned_by("ledger").await.unwrap();
    let index = locks.abandoned_by("index").await.unwrap();
    [ledger.is_some(), index.is_some()]
}

async fn abandon(locks: &Locks, name: &str) {
    let guard = locks.lock(name).detect_abandonment().acquire().await.unwrap();
    guard.mark_abandoned();
    guard.release().await.unwrap();
}

async fn fail(job: Job, form: &str) {
    let ran = match form {
        "run_once" => job.run_once(async |_| Err::<(), _>("broken")).await,
        "run_or_skip" => job.run_or_skip(async |_| Err::<(), _>("broken")).await,
        "run_owned" => job.run_owned(|_| async { Err::<(), _>("broken") }).await,
        "run_to_completion" => job.run_to_completion(|_| async { Err::<(), _>("broken") }).await,
        _ => {
            let Start::Started(run) = job.start().await.unwrap() else { panic!("the run was skipped") };
            return run.fail("broken").await.unwrap();
        }
    };
    assert_eq!(ran.unwrap().into_option(), Some(Err("broken")));
}

#[tokio::test(start_paused = true)]
async fn failed_repair_leaves_the_report_to_the_next_run() {
    for form in ["run_once", "run_or_skip", "run_owned", "run_to_completion", "fail"] {
        for (name, expected) in [("ledger", [true, false]), ("index", [false, true])] {
            let locks = Locks::new(MemoryStore::new());
            fail(job(&locks, "monday"), form).await;
            assert_eq!(reports(&locks).await, [false, false], "{form}: an ordinary failure is reported");

            abandon(&locks, name).await;
            fail(job(&locks, "tuesday"), form).await;
            assert_eq!(reports(&locks).await, expected, "{form}");

            let repaired = job(&locks, "wednesday").run_once(async |_| Ok::<_, ()>(())).await.unwrap();
            assert_eq!(repaired.into_option(), Some(Ok(())));
            assert_eq!(reports(&locks).await, [false, false], "{form}: a successful repair is reported");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn cancelled_retry_leaves_the_original_report() {
    let locks = Locks::new(MemoryStore::new());
    fail(job(&locks, "monday"), "fail").await;
    abandon(&locks, "ledger").await;
    let original = locks.abandoned_by("ledger").await.unwrap().unwrap().holder;

    let Start::Started(run) = job(&locks, "monday").retry().start().await.unwrap() else { panic!("no retry") };
    run.cancel().await.unwrap();
    assert_eq!(locks.abandoned_by("ledger").await.unwrap().unwrap().holder, original);
}
