//! Options and primitives in combination.

use std::sync::{Arc, Mutex};

use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::*;
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::{SECOND, pairs};

/// A client behind injected faults and a direct one, on a store without a queue.
fn faulty_pair() -> (Arc<Faulty>, Locks, Locks) {
    let store = MemoryStore::new().without_queue();
    let faults = Faulty::new(Arc::new(store.clone()));
    (faults.clone(), Locks::builder_of(faults).build(), Locks::new(store))
}

#[tokio::test(start_paused = true)]
async fn failed_set_blocks_none_of_its_names() {
    for (here, there) in pairs() {
        let _b = there.lock("b").acquire().await.unwrap();
        let all = || here.all(["a", "b"]).each(|lock| lock.hold_at_least(3600 * SECOND));
        assert!(all().try_acquire().await.unwrap().is_none());
        all().each(|lock| lock.wait(SECOND)).acquire().await.unwrap_err();
        timeout(SECOND, all().acquire()).await.unwrap_err();
        here.close().await;
        assert_eq!(there.inspect("a").await.unwrap(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn set_times_count_from_the_last_grant() {
    for (here, there) in pairs() {
        let _b = there.lock("b").at_most(12 * SECOND).acquire().await.unwrap();
        let all = here.all(["a", "b"]).each(|lock| lock.at_most(5 * SECOND).hold_at_least(4 * SECOND));
        let guard = all.acquire().await.unwrap();
        assert!(guard.remaining() > 4 * SECOND, "{guard:?}");
        guard.release().await.unwrap();
        assert!(there.inspect("a").await.unwrap()[0].vacant);
    }
}

#[tokio::test(start_paused = true)]
async fn set_reacquires_a_name_lost_during_the_wait() {
    for is_taken_meanwhile in [false, true] {
        for (here, there) in pairs() {
            let _b = there.lock("b").at_most(12 * SECOND).acquire().await.unwrap();
            let all = here.all(["a", "b"]).each(|lock| lock.ttl(5 * SECOND).fixed());
            let intrude = async {
                sleep(8 * SECOND).await;
                if is_taken_meanwhile {
                    there.lock("a").at_most(60 * SECOND).try_acquire().await.unwrap()
                } else {
                    None
                }
            };
            let (guard, intruder) = tokio::join!(all.acquire(), intrude);
            assert!(guard.unwrap().is_valid() && intruder.is_none_or(|intruder| !intruder.is_valid()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn any_of_retries_like_a_plain_lock() {
    let (faults, here, _) = faulty_pair();
    faults.script(Call::Request, [Disturbance::Fail]);
    drop(here.any_of(["a", "b"]).acquire().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn minimum_hold_may_outlast_the_maximum_hold() {
    for (here, there) in pairs() {
        let guard = here.lock("a").hold_at_least(3600 * SECOND).at_most(60 * SECOND).acquire().await.unwrap();
        guard.lost().await;
        sleep(3500 * SECOND).await;
        assert!(there.lock("a").try_acquire().await.unwrap().is_none());
        sleep(41 * SECOND).await;
        assert!(there.lock("a").try_acquire().await.unwrap().is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn release_with_a_minimum_hold_survives_a_short_outage() {
    for failure in [Disturbance::Fail, Disturbance::FailApplied, Disturbance::Hang] {
        let (faults, here, there) = faulty_pair();
        let guard = here.lock("a").hold_at_least(3600 * SECOND).acquire().await.unwrap();
        faults.script(Call::Release, [failure; 3]);
        guard.release().await.unwrap();
        assert!(there.inspect("a").await.unwrap()[0].vacant);
    }
}

#[tokio::test(start_paused = true)]
async fn all_local_waiters_fail_after_one_ttl_of_outage() {
    let (faults, here, there) = faulty_pair();
    let held = there.lock("a").acquire().await.unwrap();
    let lock = here.lock("a").ttl(10 * SECOND);
    let waiters = [(); 4].map(|()| tokio::spawn(lock.acquire()));
    sleep(SECOND).await;
    let behind = lock.clone().wait(SECOND).acquire().await.unwrap_err();
    assert_eq!(behind.held_by().unwrap().holder, Some(held.holder()));

    faults.always(Call::Request, Disturbance::Fail);
    held.release().await.unwrap();
    let started = Instant::now();
    sleep(4 * SECOND).await;
    assert_eq!(lock.wait(SECOND).acquire().await.unwrap_err().kind(), ErrorKind::Unavailable);
    for waiter in waiters {
        assert_eq!(waiter.await.unwrap().unwrap_err().kind(), ErrorKind::Unavailable);
    }
    assert!(started.elapsed() < 15 * SECOND, "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn lead_resigns_although_the_work_keeps_its_leader() {
    for ends in [true, false] {
        for (here, there) in pairs() {
            let kept = Mutex::new(None);
            let election = here.election("a");
            let work = |leader| {
                *kept.lock().unwrap() = Some(leader);
                sleep(if ends { SECOND } else { 3600 * SECOND })
            };
            assert_eq!(timeout(2 * SECOND, election.lead("v", work)).await.is_ok(), ends);
            assert!(!kept.lock().unwrap().as_ref().unwrap().is_valid());
            drop(there.election("a").ttl(SECOND).wait(SECOND).campaign("w").await.unwrap());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn wait_limit_of_lead_covers_an_outage() {
    let (faults, here, _) = faulty_pair();
    faults.always(Call::Request, Disturbance::Fail);
    let election = here.election("a").wait(5 * SECOND);
    let led = timeout(60 * SECOND, election.lead("v", |_| async {})).await.unwrap();
    assert_eq!(led.unwrap_err().kind(), ErrorKind::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn reader_is_not_a_leader_and_close_ends_observation() {
    for (here, there) in pairs() {
        let _reader = there.rw_lock("a").read().await.unwrap();
        assert_eq!(here.election("a").leader().await.unwrap(), None);
        let mut seen = here.election("a").observe().await.unwrap();
        here.close().await;
        timeout(SECOND, seen.changed()).await.unwrap().unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn fixed_leases_of_a_set_start_with_nearly_all_of_their_ttl() {
    for failed_renewals in [0, 2] {
        let (faults, here, there) = faulty_pair();
        faults.script(Call::Renew, vec![Disturbance::Fail; failed_renewals]);
        let _b = there.lock("b").at_most(15 * SECOND).acquire().await.unwrap();
        let guard = here.all(["a", "b"]).each(|lock| lock.fixed()).acquire().await.unwrap();
        assert!(guard.remaining() > 29 * SECOND, "{:?}", guard.remaining());
        sleep(30 * SECOND).await;
        assert_eq!(there.list(None, 10).await.unwrap(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn set_fails_at_its_limit_if_a_fixed_lease_cannot_be_restarted() {
    let (faults, here, there) = faulty_pair();
    faults.always(Call::Renew, Disturbance::Fail);
    let _b = there.lock("b").at_most(15 * SECOND).acquire().await.unwrap();
    let began = Instant::now();
    let error = here.all(["a", "b"]).wait(25 * SECOND).each(|lock| lock.fixed()).acquire().await.unwrap_err();
    assert_eq!((error.kind(), began.elapsed().as_secs()), (ErrorKind::Unavailable, 25));
}
