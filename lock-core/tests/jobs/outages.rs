//! Jobs whose store becomes unavailable as their work ends.

use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::{ErrorKind, Locks, RunOutcome, Start};

fn cut_off(store: &TestStore) {
    for call in [Call::ReplaceRuns, Call::Renew, Call::Release] {
        store.always(call, Disturbance::Fail);
    }
}

#[tokio::test(start_paused = true)]
async fn finished_work_is_returned_although_the_lease_expires_afterwards() {
    let store = TestStore::new();
    let work = async |_: &lock_core::Run<lock_core::FencedGuard>| {
        cut_off(&store);
        Ok::<_, ()>(7)
    };
    assert_eq!(store.locks().lock("job").once_for("monday").run_once(work).await.unwrap().into_option(), Some(Ok(7)));
}

#[tokio::test(start_paused = true)]
async fn unrecorded_outcome_is_reported_as_the_store_error() {
    let store = TestStore::new();
    let start = store.locks().lock("job").once_for("monday").start().await.unwrap();
    let Start::Started(run) = start else { panic!("{start:?}") };
    cut_off(&store);
    let error = run.succeed().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.to_string().starts_with("could not record the outcome of \"job\" for monday"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn outcome_survives_a_lost_reply_whose_timeout_exceeds_the_ttl() {
    let store = TestStore::new();
    let locks = store.locks();
    let start = locks.lock("job").ttl(Locks::DEFAULT_CALL_TIMEOUT / 2).once_for("monday").start().await.unwrap();
    let Start::Started(run) = start else { panic!("{start:?}") };
    store.script(Call::ReadRuns, [Disturbance::LoseReply]);
    run.succeed().await.unwrap();
    assert_eq!(locks.runs("job").await.unwrap()[0].outcome, RunOutcome::Succeeded);
}
