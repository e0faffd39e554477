//! A loss names its lock and says how far the work got.

use std::future::pending;

use lock_core::*;

use crate::application::{SECOND, is_free, processes};

async fn break_lock(locks: &FencedLocks, name: &str) {
    let holder = locks.inspect(name).await.unwrap().remove(0);
    locks.break_lock(name, &holder, BreakMode::Now).await.unwrap().unwrap();
}

#[track_caller]
fn assert_lost(error: &Error, finished: bool, text: &str) {
    assert_eq!((error.kind(), error.work_finished(), error.may_have_taken_effect()), (ErrorKind::Lost, finished, true));
    assert!(error.to_string().contains(text), "{error}");
}

#[tokio::test(start_paused = true)]
async fn finished_work_differs_from_cancelled_work() {
    let (here, there) = processes();
    let lock = here.lock("invoice/42");
    let finished = lock.run(async |_| break_lock(&there, "invoice/42").await).await;
    assert_lost(&finished.unwrap_err(), true, "\"invoice/42\"");
    let cancelled = lock.run(async |_| {
        break_lock(&there, "invoice/42").await;
        pending::<()>().await
    });
    assert_lost(&cancelled.await.unwrap_err(), false, "\"invoice/42\"");
    let noticed_in_last_step = lock.run(async |guard| {
        break_lock(&there, "invoice/42").await;
        guard.renew().await.unwrap_err()
    });
    assert_lost(&noticed_in_last_step.await.unwrap_err(), true, "\"invoice/42\"");
}

#[tokio::test(start_paused = true)]
async fn loss_in_a_set_names_that_lock_and_releases_the_others() {
    let (here, there) = processes();
    let ended = here.all(["a", "b", "c"]).run(async |_| break_lock(&there, "b").await).await;
    assert_lost(&ended.unwrap_err(), true, "\"b\"");
    assert!(is_free(&there, "a").await && is_free(&there, "c").await);
}

#[tokio::test(start_paused = true)]
async fn time_limits_are_not_reported_as_failed_renewals() {
    let lock = processes().0.lock("a");
    for (lock, text) in [(lock.clone().at_most(SECOND), "maximum hold time"), (lock.fixed(), "fixed TTL")] {
        let error = lock.run(async |_| pending::<()>().await).await.unwrap_err();
        assert_lost(&error, false, text);
        assert_eq!(error.loss(), Some(LossReason::Expired));
    }
}

#[tokio::test(start_paused = true)]
async fn injected_expiry_is_reported_as_a_failed_renewal() {
    let store = testing::TestStore::new();
    let ended = store.locks().lock("a").run(async |_| store.lose("a", LossReason::Expired)).await;
    assert_lost(&ended.unwrap_err(), true, "no renewal was confirmed");
}

#[tokio::test(start_paused = true)]
async fn guard_errors_name_the_lock() {
    let (here, there) = processes();
    let guard = here.lock("invoice/42").acquire().await.unwrap();
    break_lock(&there, "invoice/42").await;
    for error in [guard.renew().await.unwrap_err(), guard.release().await.unwrap_err()] {
        assert!(error.to_string().contains("\"invoice/42\"") && !error.work_finished(), "{error}");
    }
}

#[cfg(feature = "blocking")]
#[test]
fn blocking_work_is_reported_as_finished() {
    let lock = Locks::new(MemoryStore::new()).blocking().lock("a").at_most(SECOND);
    let error = lock.run(|guard| guard.sleep_blocking(60 * SECOND)).unwrap_err();
    assert_lost(&error, true, "\"a\"");
}

#[tokio::test(start_paused = true)]
async fn loss_converts_into_an_error_type_that_wraps_ours() {
    struct AppError(Error);
    impl From<Error> for AppError {
        fn from(error: Error) -> AppError {
            AppError(error)
        }
    }
    async fn work(locks: &FencedLocks) -> Result<(), AppError> {
        let guard = locks.lock("a").at_most(SECOND).acquire().await?;
        guard.check().map_err(Error::from)?;
        guard.while_held(pending::<()>()).await.map_err(Error::from)?;
        Ok(())
    }
    let Err(AppError(error)) = work(&processes().0).await else { panic!("the work outlived its lease") };
    assert_eq!(error.loss(), Some(LossReason::Expired));
}
