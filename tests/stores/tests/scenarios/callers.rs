//! Callers whose runtime has ended, or whose futures are no longer polled.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold::store::{Attempt, Claim, LockStore, ReleaseOutcome};
use lock_conformance::steps::name;
use lock_testkit::bounded;
use store_tests::fixture::answered;
use store_tests::servers::{Servers, open};
use tokio::runtime::Builder;

fn claim(text: &str) -> Claim {
    Claim::new(name(text), Duration::from_secs(60))
}

async fn assert_granted(store: &dyn LockStore, claim: &Claim) {
    let attempt = bounded("a reply", store.request(claim)).await.unwrap();
    assert!(matches!(attempt, Attempt::Granted(_)), "{attempt:?}");
}

per_store!(a_store_outlives_the_runtime_that_opened_it: consul, etcd);

async fn a_store_outlives_the_runtime_that_opened_it(store: &str) {
    let servers = Servers::start(store, 1);
    let url = format!("{store}://{}?response_timeout=10s", servers.endpoints()[0]);
    let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
    // A new thread, because the test's own is inside a runtime.
    let thread = std::thread::spawn(move || {
        let (first, second) = (claim("first"), claim("second"));
        let store = runtime().block_on(async {
            let store = open(&url).await;
            assert_granted(&*store, &first).await;
            store
        });
        runtime().block_on(async {
            assert_granted(&*store, &second).await;
            for claim in [&second, &first] {
                assert_eq!(store.release(claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
            }
        });
    });
    thread.join().unwrap();
}

per_store!(callers_that_stopped_polling_do_not_block_others_forever: consul, #[ignore = "full tier"] etcd);

async fn callers_that_stopped_polling_do_not_block_others_forever(store: &str) {
    let servers = Servers::start(store, 1);
    let store = open(&format!("{store}://127.0.0.1:{}?response_timeout=1s", servers.proxy().port())).await;
    assert_granted(&*store, &claim("session")).await;
    servers.proxy().hold();
    let claims: Vec<_> = (0..300).map(|number| claim(&format!("stopped-{number}"))).collect();
    let mut stopped = Box::pin(join_all(claims.iter().map(|claim| store.request(claim))));
    assert!(tokio::time::timeout(Duration::from_millis(50), &mut stopped).await.is_err());
    servers.proxy().forward();
    let next = claim("next");
    let attempt = answered(async || store.request(&next).await).await;
    assert!(matches!(attempt, Attempt::Granted(_)), "{attempt:?}");
    drop(stopped);
}
