//! Waiters for many names at once.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, LockName, LockStore, ReleaseOutcome};
use lock_testkit::WAIT_TIMEOUT;

use crate::fairness::is_granted;
use crate::fixture::{secs, shared_server, store, unique_name};

#[tokio::test(flavor = "multi_thread")]
async fn release_wakes_waiters_on_a_hundred_names() {
    let (consul, prefix) = (shared_server(), unique_name("many"));
    let (ours, theirs) = (store(consul.endpoints()).await, Arc::new(store(consul.endpoints()).await));
    let (mut held, mut waits) = (Vec::new(), Vec::new());
    for number in 0..100 {
        let name = LockName::new(format!("{prefix}-{number}")).unwrap();
        let (holder, waiter) = (Claim::new(name.clone(), secs(60)), Claim::new(name, secs(60)));
        assert!(is_granted(&ours, &holder).await);
        held.push(holder);
        let Attempt::Held(contention) = theirs.request(&waiter).await.unwrap() else {
            panic!("the lock was granted twice")
        };
        let theirs = theirs.clone();
        waits.push(tokio::spawn(async move { theirs.wait(&waiter, &contention).await }));
    }
    for holder in &held {
        assert_eq!(ours.release(holder, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    }
    for wait in waits {
        tokio::time::timeout(WAIT_TIMEOUT / 2, wait)
            .await
            .expect("the release should wake the waiter")
            .unwrap()
            .unwrap();
    }
}
