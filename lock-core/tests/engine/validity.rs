//! P1 and P2: validity is accurate, and losses are reported on time.

use std::time::Duration;

use crate::engine::watched::{SECOND, Watched};
use lock_conformance::faults::{Call, Disturbance};
use lock_core::*;
use tokio::time::{Instant, advance, sleep};

fn watched() -> Watched {
    Watched::new(MemoryStore::new())
}

#[tokio::test(start_paused = true)]
async fn validity_counts_from_sending_the_request() {
    let store = watched();
    store.script(Call::Request, [Disturbance::DelayReply(3 * SECOND)]);
    let guard = store.locks().lock("a").ttl(10 * SECOND).acquire().await.unwrap();
    assert_eq!(guard.remaining(), Duration::from_millis(10_000 - 3_000 - 100 - 2));
}

#[tokio::test(start_paused = true)]
async fn expired_grant_is_released_and_requested_again() {
    let store = watched();
    store.script(Call::Request, [Disturbance::DelayReply(2 * SECOND)]);
    let guard = store.locks().lock("a").ttl(SECOND).acquire().await.unwrap();
    assert!(guard.is_valid());
    assert_eq!(guard.token_if_any().unwrap().number(), 2, "the first grant was of another holder");
    assert_eq!(store.calls(Call::Request), 2);
}

#[tokio::test(start_paused = true)]
async fn try_with_an_expired_grant_fails_and_releases() {
    let store = watched();
    store.script(Call::Request, [Disturbance::DelayReply(2 * SECOND)]);
    let locks = store.locks();
    let error = locks.lock("a").ttl(SECOND).try_acquire().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::TimedOut);
    locks.close().await;
    assert_eq!(store.memory.inspect(&LockName::new("a").unwrap(), Space::Locks).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn lease_is_renewed_at_a_third_of_its_ttl() {
    let store = watched();
    let guard = store.locks().lock("a").ttl(9 * SECOND).acquire().await.unwrap();
    sleep(90 * SECOND).await;
    assert!(guard.is_valid());
    assert!((29..=31).contains(&store.calls(Call::Renew)), "{} renewals in ten TTLs", store.calls(Call::Renew));
}

#[tokio::test(start_paused = true)]
async fn guard_expires_on_time_while_renewal_hangs() {
    let store = watched();
    let start = Instant::now();
    let guard = store.locks().lock("a").ttl(10 * SECOND).acquire().await.unwrap();
    store.always(Call::Renew, Disturbance::Hang);
    assert_eq!(guard.lost().await, LossReason::Expired);
    assert_eq!(start.elapsed().as_millis(), 10_000 - 102);
    store.heal();
    sleep(20 * SECOND).await;
    assert_eq!(guard.check(), Err(LossReason::Expired), "a loss is final");
}

#[tokio::test(start_paused = true)]
async fn renewal_failure_is_kept_until_a_renewal_succeeds() {
    let store = watched();
    let guard = store.locks().lock("a").ttl(9 * SECOND).acquire().await.unwrap();
    assert!(guard.renewal_failure().is_none());
    store.script(Call::Renew, [Disturbance::Hang, Disturbance::Hang]);
    sleep(4 * SECOND).await;
    let silent = guard.renewal_failure().unwrap();
    assert!(silent.to_string().contains("no response from the store"), "{silent}");
    sleep(9 * SECOND).await;
    assert!(guard.renewal_failure().is_none() && guard.is_valid());
    store.always(Call::Renew, Disturbance::LoseReply);
    guard.lost().await;
    sleep(SECOND).await;
    let failure = guard.renewal_failure().unwrap();
    assert!(!failure.to_string().contains("no response from the store"), "{failure}");
}

#[tokio::test(start_paused = true)]
async fn hung_renewal_is_retried() {
    let store = watched();
    let guard = store.locks().lock("a").ttl(9 * SECOND).acquire().await.unwrap();
    store.script(Call::Renew, [Disturbance::Hang]);
    sleep(30 * SECOND).await;
    assert!(guard.is_valid());
}

#[tokio::test(start_paused = true)]
async fn failed_renewals_are_retried() {
    let store = watched();
    let guard = store.locks().lock("a").ttl(9 * SECOND).acquire().await.unwrap();
    store.script(Call::Renew, [Disturbance::Fail; 3]);
    sleep(30 * SECOND).await;
    assert!(guard.is_valid());
}

#[tokio::test(start_paused = true)]
async fn late_renewal_reply_does_not_revive_the_lease() {
    let store = watched();
    let guard = store.locks().lock("a").ttl(9 * SECOND).acquire().await.unwrap();
    store.always(Call::Renew, Disturbance::DelayReply(7 * SECOND));
    sleep(60 * SECOND).await;
    assert_eq!(guard.check(), Err(LossReason::Expired));
}

#[tokio::test(start_paused = true)]
async fn suspend_beyond_the_ttl_loses_the_lease() {
    let (clock, machine) = Clock::for_tests();
    let store = MemoryStore::with_clock(clock.clone());
    let guard = Locks::builder(store).clock(clock).build().lock("a").ttl(10 * SECOND).acquire().await.unwrap();
    machine.suspend(11 * SECOND);
    assert!(!guard.is_valid());
    let start = Instant::now();
    assert_eq!(guard.lost().await, LossReason::Expired);
    assert!(start.elapsed() <= SECOND);
}

#[tokio::test(start_paused = true)]
async fn fixed_lease_is_not_renewed_and_is_released_at_expiry() {
    let store = watched();
    let locks = store.locks();
    let guard = locks.lock("a").ttl(10 * SECOND).fixed().acquire().await.unwrap();
    assert_eq!(guard.lost().await, LossReason::Expired);
    assert_eq!(store.calls(Call::Renew), 0);
    let other = locks.lock("a").acquire().await.unwrap();
    assert!(other.is_valid());
    assert!(store.calls(Call::Release) > 0, "the lease is released before the store expires it");
}

#[tokio::test(start_paused = true)]
async fn break_is_noticed_at_the_next_renewal() {
    let store = watched();
    let locks = store.locks();
    let guard = locks.lock("a").ttl(9 * SECOND).acquire().await.unwrap();
    let seen = locks.inspect("a").await.unwrap().pop().unwrap();
    let broken = locks.break_lock("a", &seen, BreakMode::Revoke).await.unwrap().unwrap();
    assert!(broken.token.unwrap() > *guard.token_if_any().unwrap());
    let start = Instant::now();
    assert_eq!(guard.lost().await, LossReason::NotHeld);
    assert!(start.elapsed() <= 3 * SECOND);
    assert_eq!(guard.release().await.unwrap_err().loss(), Some(LossReason::NotHeld));
}

#[tokio::test(start_paused = true)]
async fn loss_cancels_the_work() {
    let store = watched();
    let guard = store.locks().lock("a").ttl(9 * SECOND).acquire().await.unwrap();
    store.always(Call::Renew, Disturbance::Hang);
    let mut steps = 0;
    let work = async {
        loop {
            sleep(SECOND).await;
            steps += 1;
        }
    };
    let ended: Result<(), LossReason> = guard.while_held(work).await;
    assert_eq!(ended, Err(LossReason::Expired));
    assert_eq!(steps, 8);
}

#[tokio::test(start_paused = true)]
async fn work_finishing_after_a_loss_is_reported_as_lost() {
    let (clock, machine) = Clock::for_tests();
    let guard = watched().builder().clock(clock).build().lock("a").ttl(SECOND).fixed().acquire().await.unwrap();
    // One step that blocks past the deadline, as a pause of the process does.
    let ended = guard.while_held(async { machine.suspend(2 * SECOND) }).await;
    assert_eq!(ended, Err(LossReason::Expired));
}

#[tokio::test(start_paused = true)]
async fn work_finishing_in_time_returns_its_output() {
    let guard = watched().locks().lock("a").acquire().await.unwrap();
    assert_eq!(guard.while_held(async { 42 }).await, Ok(42));
}

#[tokio::test(start_paused = true)]
async fn validity_ends_before_the_release_reaches_the_store() {
    let store = watched();
    let guard = store.locks().lock("a").acquire().await.unwrap();
    let helper = guard.validity();
    store.script(Call::Release, [Disturbance::Delay(SECOND)]);
    let release = tokio::spawn(guard.release());
    assert_eq!(helper.lost().await, LossReason::Released);
    assert!(!release.is_finished());
    release.await.unwrap().unwrap();
}

#[tokio::test]
async fn renew_loop_on_a_lost_lease_yields() {
    let store = watched();
    store.always(Call::Renew, Disturbance::Fail);
    let guard = store.locks().lock("a").ttl(SECOND / 20).acquire().await.unwrap();
    assert_eq!(guard.lost().await, LossReason::Expired);
    let renewals = async { while guard.renew().await.is_err() {} };
    assert!(tokio::time::timeout(SECOND / 20, renewals).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn manual_renewal_extends_or_reports_the_error() {
    let store = watched();
    let locks = store.locks();
    let guard = locks.lock("a").ttl(9 * SECOND).fixed().acquire().await.unwrap();
    advance(5 * SECOND).await;
    guard.renew().await.unwrap();
    assert!(guard.remaining() > 8 * SECOND);
    store.script(Call::Renew, [Disturbance::Fail]);
    assert_eq!(guard.renew().await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert!(guard.is_valid(), "a failed renewal does not end the lease");
    let seen = locks.inspect("a").await.unwrap().pop().unwrap();
    locks.break_lock("a", &seen, BreakMode::Now).await.unwrap();
    assert_eq!(guard.renew().await.unwrap_err().kind(), ErrorKind::Lost);
}

#[tokio::test(start_paused = true)]
async fn renewed_sees_a_renewal_before_its_first_poll() {
    let store = watched();
    let guard = store.locks().lock("a").ttl(9 * SECOND).acquire().await.unwrap();
    let renewed = guard.renewed();
    sleep(4 * SECOND).await;
    let start = Instant::now();
    renewed.await.unwrap();
    assert!(start.elapsed().is_zero(), "it was renewed after 3 s");
    guard.renewed().await.unwrap();
    assert!(guard.remaining() > 8 * SECOND);
    store.always(Call::Renew, Disturbance::Hang);
    assert_eq!(guard.renewed().await, Err(LossReason::Expired));
}

#[tokio::test(start_paused = true)]
async fn invalid_ttl_is_refused_with_the_valid_range() {
    let locks = watched().locks();
    for ttl in [Duration::ZERO, Duration::from_millis(9), Duration::from_secs(31 * 86_400)] {
        let error = locks.lock("a").ttl(ttl).acquire().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig);
        assert!(error.to_string().contains("10 ms to 30 days"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_settings_are_refused_before_any_request() {
    let store = watched();
    let margin = store.builder().clock(Clock::system().with_margin(SECOND)).build();
    let no_time = store.builder().call_timeout(Duration::ZERO).build();
    for (locks, named) in [(margin, "margin 1s"), (no_time, "call timeout must be greater than 0s")] {
        let error = locks.lock("a").ttl(SECOND).acquire().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig);
        assert!(error.to_string().contains(named), "{error}");
    }
    assert_eq!(store.calls(Call::Request), 0);
}

#[tokio::test(start_paused = true)]
async fn zero_wait_error_mentions_no_limit() {
    let locks = watched().locks();
    let _guard = locks.lock("a").acquire().await.unwrap();
    let error = locks.lock("a").wait(Duration::ZERO).acquire().await.unwrap_err();
    assert!(error.to_string().ends_with("and no wait was requested"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn renewal_that_starts_late_is_retried_before_the_deadline() {
    for disturbance in [Disturbance::Fail, Disturbance::Hang] {
        for memory in [MemoryStore::new(), MemoryStore::with_sessions(Clock::system())] {
            let store = Watched::new(memory);
            store.script(Call::Request, [Disturbance::DelayReply(29 * SECOND)]);
            store.script(Call::Renew, [disturbance; 2]);
            let guard = store.builder().call_timeout(60 * SECOND).build().lock("a").acquire().await.unwrap();
            assert!(guard.remaining() < SECOND, "{:?}", guard.remaining());
            sleep(60 * SECOND).await;
            assert_eq!(guard.check(), Ok(()), "after {disturbance:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn late_renewal_makes_no_more_attempts_than_a_timely_one() {
    for disturbance in [Disturbance::Fail, Disturbance::Hang] {
        let attempts_after = async |delay| {
            let store = Watched::new(MemoryStore::new());
            store.script(Call::Request, [Disturbance::DelayReply(delay)]);
            store.always(Call::Renew, disturbance);
            let guard = store.builder().call_timeout(60 * SECOND).build().lock("a").acquire().await.unwrap();
            guard.lost().await;
            store.calls(Call::Renew)
        };
        let timely = attempts_after(SECOND).await;
        let late = attempts_after(29 * SECOND).await;
        assert!(late <= timely, "{late} attempts against {timely}, with {disturbance:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn expiry_of_one_lease_gives_the_others_another_attempt() {
    let store = Watched::new(MemoryStore::new());
    store.always(Call::Renew, Disturbance::Fail);
    let locks = store.locks();
    let first = locks.lock("a").acquire().await.unwrap();
    sleep(SECOND / 10).await;
    let second = locks.lock("b").acquire().await.unwrap();
    sleep(first.remaining() - SECOND / 20).await;
    store.heal();
    sleep(SECOND).await;
    assert_eq!(second.check(), Ok(()));
}
