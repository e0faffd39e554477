//! Many callers, and callers whose runtime has ended or who are polled no more.

use std::sync::Arc;
use std::time::Duration;

use lock_consul::{ConsulConfig, ConsulStore};
use lock_core::{Attempt, Claim, Clock, LockName, LockStore, ReleaseOutcome};
use lock_testkit::{Consul, WAIT_TIMEOUT};
use tokio::runtime::{Builder, Runtime};

use crate::fixture::{secs, shared_server, store, unique_name};

async fn is_granted(store: &ConsulStore, claim: &Claim) -> bool {
    matches!(store.request(claim).await.unwrap(), Attempt::Granted(_))
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_is_noticed_by_whoever_waits_for_one_of_a_hundred_names() {
    let (consul, prefix) = (shared_server(), unique_name("many"));
    let (ours, theirs) = (store(consul.endpoints()).await, Arc::new(store(consul.endpoints()).await));
    let (mut held, mut waits) = (Vec::new(), Vec::new());
    for number in 0..100 {
        let name = LockName::new(format!("{prefix}-{number}")).unwrap();
        let (holder, waiter) = (Claim::new(name.clone(), secs(60)), Claim::new(name, secs(60)));
        assert!(is_granted(&ours, &holder).await);
        held.push(holder);
        let Attempt::Held(contention) = theirs.request(&waiter).await.unwrap() else { panic!("two hold one lock") };
        let theirs = theirs.clone();
        waits.push(tokio::spawn(async move { theirs.wait(&waiter, &contention).await }));
    }
    for holder in &held {
        assert_eq!(ours.release(holder, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    }
    for wait in waits {
        tokio::time::timeout(WAIT_TIMEOUT / 2, wait).await.expect("a release is noticed").unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_who_stopped_polling_hold_nobody_up_for_ever() {
    let consul = Consul::start(1);
    let mut config = ConsulConfig::new(consul.proxy_endpoints());
    config.response_timeout = secs(1);
    let store = ConsulStore::connect(config, &Clock::system()).await.unwrap();
    let claim = |what| Claim::new(unique_name(what), secs(60));
    assert!(is_granted(&store, &claim("session")).await);
    consul.server(0).proxy().hold();
    let claims: Vec<_> = (0..300).map(|_| claim("stopped")).collect();
    let mut all = Box::pin(futures_util::future::join_all(claims.iter().map(|claim| store.request(claim))));
    assert!(tokio::time::timeout(Duration::from_millis(50), &mut all).await.is_err());
    consul.server(0).proxy().forward();
    let next = claim("next");
    let granted = async {
        loop {
            match store.request(&next).await {
                Ok(Attempt::Granted(_)) => return,
                Ok(held) => panic!("{held:?}"),
                Err(error) => assert!(error.is_retryable(), "{error:?}"),
            }
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, granted).await.expect("a grant");
    drop(all);
}

#[test]
fn a_store_that_was_opened_on_a_runtime_that_has_ended_goes_on() {
    let first = runtime();
    let held = Claim::new(unique_name("first"), secs(30));
    let store = first.block_on(async {
        let store = store(shared_server().endpoints()).await;
        assert!(is_granted(&store, &held).await);
        store
    });
    drop(first);
    runtime().block_on(async {
        let claim = Claim::new(unique_name("second"), secs(30));
        assert!(is_granted(&store, &claim).await);
        for claim in [&claim, &held] {
            assert_eq!(store.release(claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
        }
    });
}
