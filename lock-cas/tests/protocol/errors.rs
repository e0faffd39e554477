//! Which failures are retried, and how.

use std::time::Duration;

use lock_cas::{CasStore, with_retry_after};
use lock_conformance::steps::{grant, name};
use lock_core::internal::final_error;
use lock_core::{Claim, Clock, Error, ErrorKind, LockStore, ReleaseOutcome, RenewalBatch, Space};
use lock_testkit::{bounded, eventually};
use tokio::time::Instant;

use crate::memory::{Memory, WriteFault};
use crate::protocol::{LONG, claim};

async fn open(memory: &Memory, timeout: Duration) -> CasStore<Memory> {
    let mut config = memory.config();
    config.response_timeout = timeout;
    CasStore::open(memory.clone(), config, &Clock::system()).await.unwrap()
}

fn fail(memory: &Memory, kind: ErrorKind, time: Duration) {
    memory.state().outage = Some((Error::refused(kind, "refused"), Instant::now() + time));
}

#[tokio::test(start_paused = true)]
async fn brief_failures_are_retried_within_the_call() {
    let memory = Memory::new(true);
    let store = open(&memory, LONG).await;
    for kind in [ErrorKind::Unavailable, ErrorKind::Denied, ErrorKind::InvalidConfig, ErrorKind::Protocol] {
        let claim = claim();
        fail(&memory, kind, Duration::from_millis(100));
        store.request(&claim).await.unwrap();
        fail(&memory, kind, Duration::from_millis(100));
        assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held, "{kind}");
    }
}

#[tokio::test(start_paused = true)]
async fn refusal_at_connect_is_final() {
    for kind in [ErrorKind::Denied, ErrorKind::InvalidConfig] {
        let (memory, clock) = (Memory::new(true), Clock::system());
        fail(&memory, kind, LONG);
        assert_eq!(CasStore::open_lazy(memory.clone(), memory.config(), &clock).await.unwrap_err().kind(), kind);
        assert_eq!(memory.state().reads, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn lasting_denial_is_reported_with_its_reason() {
    let (memory, claim) = (Memory::new(true), claim());
    let store = memory.open().await.unwrap();
    grant(&store, &claim).await;
    fail(&memory, ErrorKind::Denied, LONG);
    // These calls wait for each other, and must still end before their callers time out.
    let started = Instant::now();
    let job = name("job");
    let inspect_after = async |seconds| {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        store.inspect(&job, Space::Locks).await.unwrap_err()
    };
    for error in futures_util::future::join_all([0, 1, 2].map(&inspect_after)).await {
        assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("refused"), "{error:?}");
    }
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
    assert_eq!(store.request(&claim).await.unwrap_err().kind(), ErrorKind::Denied);

    // A release is worth retrying, and the caller's loop ends with the refusal.
    let error = store.release(&claim, Duration::ZERO).await.unwrap_err();
    assert!(error.is_retryable(), "{error:?}");
    assert_eq!(final_error(error).kind(), ErrorKind::Denied);
}

#[tokio::test(start_paused = true)]
async fn denial_that_is_reported_as_an_outage_does_not_delay_later_calls() {
    let memory = Memory::new(true);
    let store = memory.open().await.unwrap();
    let denial = Error::refused(ErrorKind::Denied, "the password is wrong");
    let outage = Error::refused(ErrorKind::Unavailable, "the login failed").with_source(denial);
    memory.state().outage = Some((outage, Instant::now() + LONG));
    store.request(&claim()).await.unwrap_err();

    let started = Instant::now();
    let error = store.request(&claim()).await.unwrap_err();
    assert_eq!(started.elapsed(), Duration::ZERO);
    assert_eq!(final_error(error).kind(), ErrorKind::Denied);
}

#[tokio::test(start_paused = true)]
async fn release_applied_before_an_error_reports_held() {
    let (memory, claim) = (Memory::new(true), claim());
    let store = open(&memory, LONG).await;
    grant(&store, &claim).await;
    memory.state().planned_faults.push_back(WriteFault::AppliedWithError);
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test(start_paused = true)]
async fn retry_after_delays_the_next_attempt() {
    let memory = Memory::new(true);
    let store = open(&memory, LONG).await;
    let (throttled, reads) =
        (with_retry_after(Error::refused(ErrorKind::Unavailable, "429"), Some("1")), memory.state().reads);
    let (job, started) = (name("job"), Instant::now());
    memory.state().outage = Some((throttled, started + LONG));
    let recover = async {
        eventually("a second attempt", async || memory.state().reads >= reads + 2).await;
        memory.state().outage = None;
        started.elapsed()
    };
    let (inspected, retried_after) = tokio::join!(store.inspect(&job, Space::Locks), recover);
    inspected.unwrap();
    assert!(retried_after >= Duration::from_secs(1), "{retried_after:?}");
}

#[tokio::test(start_paused = true)]
async fn long_retry_after_slows_calls_down_but_does_not_fail_them() {
    let (memory, claim) = (Memory::new(true), claim());
    let store = memory.open().await.unwrap();
    let throttle = |time| {
        let error = with_retry_after(Error::refused(ErrorKind::Unavailable, "429"), Some("32"));
        memory.state().outage = Some((error, Instant::now() + time));
    };
    throttle(Duration::from_millis(100));
    grant(&store, &claim).await;
    throttle(Duration::from_millis(100));
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);

    throttle(Duration::from_secs(20));
    let reads = memory.state().reads;
    while store.inspect(&name("job"), Space::Locks).await.is_err() {}
    assert!(memory.state().reads - reads <= 10, "{} reads in 20 s", memory.state().reads - reads);
}

#[tokio::test(start_paused = true)]
async fn lease_with_rare_renewals_keeps_a_connection_busy_until_its_release() {
    let (memory, claim) = (Memory::new(true), Claim::queueing(name("job"), LONG));
    let store = memory.open().await.unwrap();
    let reads_in_a_minute = async || {
        let before = memory.state().reads;
        tokio::time::sleep(Duration::from_secs(61)).await;
        memory.state().reads - before
    };
    grant(&store, &claim).await;
    assert_eq!(reads_in_a_minute().await, 6);
    store.release(&claim, Duration::ZERO).await.unwrap();
    assert_eq!(reads_in_a_minute().await, 0);
}

#[tokio::test(start_paused = true)]
async fn silent_write_is_sent_again_on_a_new_connection() {
    let (memory, claim) = (Memory::new(true), claim());
    let store = memory.open().await.unwrap();
    grant(&store, &claim).await;
    memory.state().planned_faults.push_back(WriteFault::Silent);
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert!(memory.state().resets > 0);
}

#[tokio::test(start_paused = true)]
async fn next_renewal_does_not_wait_for_a_silent_one() {
    let (memory, claim, clock) = (Memory::new(true), claim(), Clock::system());
    let store = open(&memory, LONG * 10).await;
    grant(&store, &claim).await;
    memory.state().planned_faults.push_back(WriteFault::Silent);
    let renew = async || store.renew(&RenewalBatch::new(&clock, [claim.clone()])).await;
    let later_renewals = async {
        loop {
            let _ = tokio::time::timeout(Duration::from_millis(100), renew()).await;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        biased;
        renewed = bounded("the first renewal", renew()) => renewed.unwrap(),
        () = later_renewals => {}
    }
}
