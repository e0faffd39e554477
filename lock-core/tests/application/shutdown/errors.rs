//! `Error::is_shutdown` tells a shutdown from a failure, in every kind of call.

use std::future::pending;

use lock_core::testing::TestStore;
use lock_core::{ErrorKind, LossReason, Result};
use tokio::time::{sleep, timeout};

use super::GRACE;
use crate::application::{SECOND, processes};

#[tokio::test(start_paused = true)]
async fn one_check_covers_every_call_that_a_shutdown_ends() {
    let (here, there) = processes();
    let _held = there.lock("held").acquire().await.unwrap();
    let _leader = there.election("led").campaign("other").await.unwrap();
    let calls = [
        ("waiter", tokio::spawn(here.lock("held").run_owned(|_| pending::<()>()))),
        ("standby", tokio::spawn(here.election("led").lead_owned("me", |_| pending::<()>()))),
        ("leader", tokio::spawn(here.election("leader").lead_owned("me", |_| pending::<()>()))),
        ("lock", tokio::spawn(here.lock("lock").run_owned(|_| pending::<()>()))),
        ("permit", tokio::spawn(here.semaphore("permit", 2).run_owned(|_| pending::<()>()))),
        ("reader", tokio::spawn(here.rw_lock("reader").run_read_owned(|_| pending::<()>()))),
        ("set", tokio::spawn(here.all(["first", "second"]).run_owned(|_| pending::<()>()))),
    ];
    let job = tokio::spawn(here.lock("job").once_for("today").run_owned(|_| pending::<Result<()>>()));
    sleep(SECOND).await;
    here.shutdown(GRACE).await;

    for (call, task) in calls {
        let error = task.await.unwrap().unwrap_err();
        assert!(error.is_shutdown(), "{call}: {error:?}");
    }
    let error = job.await.unwrap().unwrap_err();
    assert!(error.is_shutdown(), "job: {error:?}");
    assert!(here.lock("late").acquire().await.unwrap_err().is_shutdown());
}

#[tokio::test(start_paused = true)]
async fn loss_during_the_grace_period_is_not_a_shutdown() {
    let store = TestStore::new();
    let locks = store.locks();
    let work = tokio::spawn(locks.lock("a").run_owned(|_| pending::<()>()));
    sleep(SECOND).await;
    timeout(SECOND, locks.shutdown(GRACE)).await.unwrap_err();
    assert!(store.lose("a", LossReason::NotHeld));

    let error = work.await.unwrap().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Lost);
    assert!(!error.is_shutdown(), "{error:?}");
}
