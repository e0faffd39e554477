//! An acquire that nobody polls does not take the grants of other callers.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use lock_conformance::faults::{Call, Disturbance};
use tokio::time::{Instant, sleep, timeout};

use crate::engine::watched::{ROUND_TRIP, SECOND, Watched};

#[tokio::test(start_paused = true)]
async fn waiters_whose_entries_have_expired_delay_nobody_and_can_continue() {
    let store = Watched::remote();
    let lock = store.locks().lock("a");
    let holder = store.locks().lock("a").acquire().await.unwrap();
    let mut unpolled = join_all((0..8).map(|_| lock.run_owned(async |_| ())));
    timeout(SECOND, &mut unpolled).await.unwrap_err();
    holder.release().await.unwrap();
    sleep(60 * SECOND).await;

    let began = Instant::now();
    lock.run(async |_| ()).await.unwrap();
    assert_eq!(began.elapsed(), 2 * ROUND_TRIP);
    for result in timeout(SECOND, unpolled).await.unwrap() {
        result.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn waiters_that_were_polled_once_delay_only_the_next_caller_briefly() {
    for (limit, longest) in [(60 * SECOND, 13 * ROUND_TRIP), (Duration::ZERO, 3 * ROUND_TRIP)] {
        let store = Watched::remote();
        let lock = store.locks().lock("a");
        let mut unpolled = join_all((0..8).map(|_| lock.acquire()));
        assert!((&mut unpolled).now_or_never().is_none());

        for longest in [longest, 2 * ROUND_TRIP] {
            let began = Instant::now();
            lock.clone().wait(limit).run(async |_| ()).await.unwrap();
            assert!(began.elapsed() <= longest, "{:?} with a limit of {limit:?}", began.elapsed());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn cancelled_caller_leaves_no_grant_with_an_unpolled_waiter() {
    // It is cancelled with its request in flight, or after it has offered its grant.
    for patience in [ROUND_TRIP * 7 / 10, 2 * ROUND_TRIP] {
        let store = Watched::remote();
        let lock = store.locks().lock("a");
        let mut unpolled = Box::pin(lock.acquire());
        assert!(unpolled.as_mut().now_or_never().is_none());
        timeout(patience, lock.acquire()).await.unwrap_err();
        sleep(2 * ROUND_TRIP).await;
        assert_eq!(store.locks().inspect("a").await.unwrap(), [], "{patience:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn callers_behind_an_unpolled_waiter_keep_their_order() {
    let store = Watched::remote();
    let lock = store.locks().lock("a");
    store.script(Call::Request, [Disturbance::Delay(SECOND); 2]);
    let mut unpolled = Box::pin(lock.acquire());
    assert!(unpolled.as_mut().now_or_never().is_none());
    let earlier = tokio::spawn(lock.acquire());
    let later = tokio::spawn(lock.acquire());
    sleep(SECOND / 2).await;
    assert!(earlier.is_finished() && !later.is_finished());
}

#[tokio::test(start_paused = true)]
async fn reader_that_was_polled_once_does_not_block_a_writer() {
    let store = Watched::remote();
    let rw_lock = store.locks().rw_lock("a").wait(SECOND);
    let mut unpolled = Box::pin(rw_lock.read());
    assert!(unpolled.as_mut().now_or_never().is_none());
    assert!(rw_lock.write().await.unwrap().is_valid());
}
