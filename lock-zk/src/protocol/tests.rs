//! How long a store keeps its sessions, and what it knows of their names.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, Clock};
use lock_testkit::fixture::{secs, shared_zookeeper, unique_name};
use lock_testkit::{ZooKeeper, equal, eventually};

use super::claim::QueueEntry;
use super::{Context, acquire, release};
use crate::admin::init;
use crate::config::ZkConfig;

async fn connect(clock: &Clock) -> Arc<Context> {
    let mut config = ZkConfig::new(shared_zookeeper().endpoints(), format!("/{}", unique_name("app")));
    config.tick = Some(ZooKeeper::TICK);
    Arc::new(init::connect(config, clock).await.unwrap().0)
}

async fn grant(cx: &Arc<Context>, ttl_seconds: u64) -> Claim {
    let claim = Claim::new(unique_name("job"), secs(ttl_seconds));
    assert!(matches!(acquire::request(cx, &claim).await.unwrap(), Attempt::Granted(_)));
    claim
}

#[tokio::test(flavor = "multi_thread")]
async fn name_is_forgotten_with_a_claim_that_was_never_released() {
    let cx = connect(&Clock::system()).await;
    let claim = grant(&cx, 60).await;
    let entry = QueueEntry::of(&claim).unwrap();
    assert!(entry.session.last_entries.contains(&entry.dir.path));
    drop(claim);
    assert!(!entry.session.last_entries.contains(&entry.dir.path));
}

#[tokio::test(flavor = "multi_thread")]
async fn computed_ttls_leave_few_sessions_and_spare_the_read_session() {
    let cx = connect(&Clock::system()).await;
    let mut states = Vec::new();
    for seconds in (600..900).step_by(15) {
        let claim = grant(&cx, seconds).await;
        states.push(QueueEntry::of(&claim).unwrap().session.client.unlimited().unwrap().state_watcher());
        release::release(&cx, &claim, secs(0)).await.unwrap();
    }
    let count = || states.iter().filter(|state| !state.peek_state().is_terminated()).count();
    eventually("six idle sessions and one for reads", async || equal(count(), 7)).await;
    assert!(!states[0].peek_state().is_terminated(), "the read session was closed");
}

/// The core counts a fixed lease from its last request. An earlier close would free the lock under its guard.
#[tokio::test(flavor = "multi_thread")]
async fn fixed_session_lasts_a_full_ttl_from_the_last_request() {
    const TTL: Duration = secs(60);
    // Less than a tick, so that the session's first write is still recent.
    const PAUSE: Duration = Duration::from_millis(200);
    let (clock, suspender) = Clock::for_tests();
    let cx = connect(&clock).await;
    for has_waited in [false, true] {
        let claim = Claim::queueing(unique_name("fixed"), TTL);
        let mut sent = clock.now();
        let session = cx.open_session(TTL, true).await.unwrap();
        if has_waited {
            let dir = cx.layout.dir(claim.name(), claim.share().space());
            QueueEntry::new(dir, session.clone()).unwrap().attach(&claim);
            suspender.suspend(PAUSE);
            sent = clock.now();
            assert!(matches!(acquire::request(&cx, &claim).await.unwrap(), Attempt::Granted(_)));
        }
        let valid_until = clock.valid_until(sent, TTL);
        suspender.suspend(clock.until(valid_until).saturating_sub(PAUSE / 2));
        assert!(session.is_valid() || clock.now() >= valid_until, "it ended before its lease; waited: {has_waited}");
    }
}
