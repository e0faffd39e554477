//! A release retries a temporary error for some seconds.

use std::time::Duration;

use lock_conformance::faults::{Call, Disturbance};
use lock_core::internal::{RELEASE_RETRY_TIME, is_freed_unverified};
use lock_core::*;
use tokio::time::{Instant, sleep};

use crate::engine::watched::{SECOND, Watched};

/// Releases a guard or its detached lease, and returns the result and the time that it took.
async fn release(store: &Watched, is_detached: bool) -> (Result<()>, Duration) {
    let locks = store.locks();
    let guard = locks.lock("a").fixed().ttl(600 * SECOND).acquire().await.unwrap();
    let began = Instant::now();
    let released =
        if is_detached { locks.release_holder("a", guard.detach().unwrap()).await } else { guard.release().await };
    (released, began.elapsed())
}

#[tokio::test(start_paused = true)]
async fn release_outlasts_an_outage_of_some_seconds() {
    for is_detached in [false, true] {
        let store = Watched::new(MemoryStore::new());
        store.always(Call::Release, Disturbance::Fail);
        let outage = async {
            sleep(7 * SECOND).await;
            store.heal();
        };
        let ((released, _), ()) = tokio::join!(release(&store, is_detached), outage);
        released.unwrap();
        assert_eq!(store.locks().inspect("a").await.unwrap(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn release_reports_a_longer_outage() {
    for is_detached in [false, true] {
        let store = Watched::new(MemoryStore::new());
        store.always(Call::Release, Disturbance::Fail);
        let (released, took) = release(&store, is_detached).await;
        assert_eq!(released.unwrap_err().kind(), ErrorKind::Unavailable);
        assert!((RELEASE_RETRY_TIME..=RELEASE_RETRY_TIME + SECOND).contains(&took), "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn release_whose_reply_was_lost_reports_no_loss() {
    let store = Watched::new(MemoryStore::new());
    store.script(Call::Release, [Disturbance::FailApplied]);
    release(&store, true).await.0.unwrap();

    store.script(Call::Release, [Disturbance::FailApplied]);
    let error = release(&store, false).await.0.unwrap_err();
    assert!(error.is_retryable() && error.may_have_taken_effect() && is_freed_unverified(&error), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn retried_release_still_reports_a_break() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guard = locks.lock("a").acquire().await.unwrap();
    let seen = locks.inspect("a").await.unwrap().remove(0);
    store.locks().break_lock("a", &seen, BreakMode::Now).await.unwrap().unwrap();
    store.script(Call::Release, [Disturbance::Fail]);
    assert_eq!(guard.release().await.unwrap_err().loss(), Some(LossReason::NotHeld));
}

#[tokio::test(start_paused = true)]
async fn retries_end_when_the_lease_would_have_expired() {
    let store = Watched::new(MemoryStore::new());
    let guard = store.locks().lock("a").ttl(2 * SECOND).acquire().await.unwrap();
    store.always(Call::Release, Disturbance::Fail);
    let began = Instant::now();
    assert_eq!(guard.release().await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert!(began.elapsed() <= 3 * SECOND, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn task_ends_after_a_slow_release_that_outlives_the_last_handle() {
    let store = Watched::new(MemoryStore::new());
    let guard = store.locks().lock("a").ttl(3 * SECOND).acquire().await.unwrap();
    // The task plans the first renewal, whose time then passes during the release.
    sleep(SECOND / 10).await;
    store.always(Call::Release, Disturbance::Delay(2 * SECOND));
    guard.release().await.unwrap();
    sleep(SECOND).await;
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 0);
}

#[tokio::test(start_paused = true)]
async fn release_that_arrives_after_the_expiry_does_not_confirm_a_hold() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guard = locks.lock("a").ttl(3 * SECOND).hold_at_least(60 * SECOND).acquire().await.unwrap();
    store.script(Call::Release, [Disturbance::ApplyLate(600 * SECOND), Disturbance::Delay(4 * SECOND)]);
    let released = guard.release().await;
    assert_eq!(locks.inspect("a").await.unwrap(), []);
    assert_eq!(released.unwrap_err().kind(), ErrorKind::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn finished_work_returns_during_an_outage_and_is_released_later() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.always(Call::Release, Disturbance::Fail);
    let began = Instant::now();
    locks.lock("run").run(async |_| ()).await.unwrap();
    locks.lock("owned").run_owned(async |_| ()).await.unwrap();
    locks.lock("task").run_to_completion(async |_| ()).await.unwrap();
    locks.all(["first", "second"]).run(async |_| ()).await.unwrap();
    locks.election("lead").lead("me", async |_| ()).await.unwrap();
    locks.election("with").lead_with("me", async |_| ()).await.unwrap();
    let ran = locks.lock("job").once_for("id").run_once(async |_| Ok::<_, ()>(())).await.unwrap();
    assert_eq!(ran.into_option(), Some(Ok(())));
    assert_eq!(began.elapsed(), Duration::ZERO);
    sleep(SECOND).await;
    store.heal();
    sleep(2 * SECOND).await;
    assert_eq!(locks.list(None, 10).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn finished_work_waits_until_its_minimum_hold_is_written() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.script(Call::Release, [Disturbance::Fail; 5]);
    locks.lock("a").hold_at_least(60 * SECOND).run(async |_| ()).await.unwrap();
    assert!(locks.inspect("a").await.unwrap()[0].vacant);
}

#[tokio::test(start_paused = true)]
async fn lost_release_times_out_after_the_last_answer_to_an_earlier_request() {
    for is_cancelled in [false, true] {
        let store = Watched::new(MemoryStore::new());
        let locks = store.locks();
        let guard = locks.lock("lost").acquire().await.unwrap();
        let began = Instant::now();
        store.script(Call::Request, [Disturbance::Delay(4 * SECOND)]);
        store.script(Call::Release, [Disturbance::Hang]);
        let earlier = tokio::spawn(locks.lock("earlier").acquire());
        sleep(SECOND).await;
        if is_cancelled {
            earlier.abort();
        }
        let release = tokio::spawn(async move { (guard.release().await.unwrap_err().kind(), began.elapsed()) });
        let mut later = Vec::new();
        for number in 0..40 {
            sleep(SECOND / 2).await;
            later.push(locks.lock(format!("later {number}")).acquire().await.unwrap());
        }
        assert_eq!(release.await.unwrap(), (ErrorKind::TimedOut, 4 * SECOND + Locks::DEFAULT_CALL_TIMEOUT));
    }
}

#[tokio::test(start_paused = true)]
async fn request_that_is_repeated_after_an_outage_does_not_extend_a_lost_release() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guard = locks.lock("lost").acquire().await.unwrap();
    store.script(Call::Request, [Disturbance::Hang]);
    store.script(Call::Release, [Disturbance::Hang]);
    let earlier = tokio::spawn(locks.lock("earlier").acquire());
    sleep(3 * SECOND).await;
    let began = Instant::now();
    assert_eq!(guard.release().await.unwrap_err().kind(), ErrorKind::TimedOut);
    assert_eq!(began.elapsed(), Locks::DEFAULT_CALL_TIMEOUT);
    assert!(earlier.is_finished());
}

#[tokio::test(start_paused = true)]
async fn reply_from_the_start_of_an_outage_is_no_sign_of_a_backlog() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guard = locks.lock("lost").acquire().await.unwrap();
    store.script(Call::Request, [Disturbance::DelayReply(SECOND), Disturbance::Hang]);
    store.script(Call::Release, [Disturbance::Hang]);
    let began = Instant::now();
    let _answered = tokio::spawn(locks.lock("answered").acquire());
    // With this TTL, the request is repeated after one call timeout, although its burst has had an answer.
    let repeated = tokio::spawn(locks.lock("repeated").ttl(10 * SECOND).acquire());
    sleep(SECOND / 10).await;
    assert_eq!(guard.release().await.unwrap_err().kind(), ErrorKind::TimedOut);
    assert_eq!(began.elapsed(), SECOND + Locks::DEFAULT_CALL_TIMEOUT);
    assert!(repeated.is_finished());
}
