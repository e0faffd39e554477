//! Leaders and observers give up when the store keeps refusing access.

use lock_core::ErrorKind;
use lock_core::internal::DENIAL_LIMIT;
use lock_core::testing::{Call, Disturbance, TestStore};
use tokio::time::{Instant, timeout};

#[tokio::test(start_paused = true)]
async fn lead_ends_after_lasting_denial() {
    let store = TestStore::new();
    let election = store.locks().election("scheduler");
    let began = Instant::now();
    let leading = election.lead("first", |_| {
        store.always(Call::Renew, Disturbance::Deny);
        store.always(Call::Request, Disturbance::Deny);
        std::future::pending::<()>()
    });
    let error = timeout(4 * DENIAL_LIMIT, leading).await.expect("lead keeps retrying").unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
    assert!(began.elapsed() >= DENIAL_LIMIT);
}

#[tokio::test(start_paused = true)]
async fn observe_ends_after_lasting_denial() {
    let store = TestStore::new();
    let election = store.locks().election("scheduler");
    let mut leaders = election.observe().await.unwrap();
    let began = Instant::now();
    store.always(Call::Inspect, Disturbance::Deny);
    let closed = async { while leaders.changed().await.is_ok() {} };
    timeout(4 * DENIAL_LIMIT, closed).await.expect("observe keeps retrying");
    assert!(began.elapsed() >= DENIAL_LIMIT);
}
