//! A guard is valid for no longer than etcd has promised to keep its key.

use std::pin::pin;
use std::time::Duration;

use lock_core::{Clock, Locks, Share, Space};
use lock_testkit::fixture::notification;
use lock_testkit::{WAIT_TIMEOUT, bounded, eventually};

use crate::fixture::{non_retrying_locks, non_retrying_store_in, secs, shared_server, unique_name};
use crate::relay::{Relay, number_marker};
use crate::scene::{LONG_TTL, RENEWAL, Scene, TTL, holding, job, release, trying};

#[tokio::test]
async fn validity_counts_from_before_a_slow_call() {
    const DELAY: Duration = secs(20);
    let proxy = shared_server().start_grpc_proxy(&[]);
    for (endpoint, is_proxied) in [(shared_server().endpoints().remove(0), false), (proxy.endpoint(), true)] {
        let relay = Relay::to(&endpoint).await;
        let (clock, suspender) = Clock::for_tests();
        let clock = clock.with_margin(Duration::ZERO);
        let store = non_retrying_store_in("", vec![relay.endpoint.clone()], &clock).await;
        let locks = Locks::builder_of(store).clock(clock).ttl(LONG_TTL).call_timeout(WAIT_TIMEOUT).build();

        let mut acquire = pin!(locks.lock(unique_name("slow")).try_acquire());
        let new_lease = relay.hold(number_marker(LONG_TTL.as_secs()), &mut acquire).await;
        suspender.suspend(DELAY);
        new_lease.deliver().await;
        let guard = acquire.await.unwrap().unwrap();
        assert!(guard.remaining() <= LONG_TTL - DELAY, "after the grant: {:?}", guard.remaining());

        let mut renewal = pin!(guard.renew());
        let read = relay.hold(RENEWAL, &mut renewal).await;
        suspender.suspend(DELAY);
        read.deliver().await;
        renewal.await.unwrap();
        assert!(guard.remaining() <= LONG_TTL - DELAY, "after the renewal: {:?}", guard.remaining());

        if is_proxied {
            // Only the lease's remaining time is certain, which etcd rounds down.
            guard.renew().await.unwrap();
            assert!(guard.remaining() <= LONG_TTL - secs(1), "behind a proxy: {:?}", guard.remaining());
        }
    }
}

#[tokio::test]
async fn fixed_guard_does_not_outlast_the_lease_on_which_it_waited() {
    let scene = Scene::new().await;
    let holder = holding(&scene.theirs, trying(Share::Lock)).await;
    let (on_wait, is_waiting) = notification();
    let waiter = tokio::spawn(non_retrying_locks(&scene.ours, TTL).lock(job()).fixed().on_wait(on_wait).acquire());
    is_waiting.await;
    let lease = scene.queue(Space::Locks).await[1].lease();
    let left = async || scene.client.lease_client().time_to_live(lease, None).await.unwrap().ttl().unsigned_abs();
    eventually("the waiter's lease to age", async || secs(left().await) <= TTL - secs(3)).await;

    release(&scene.theirs, &holder).await;
    let guard = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
    let stored = scene.holder(Space::Locks).await.remaining.unwrap();
    // etcd's figure is from a moment ago, and is rounded up.
    assert!(guard.remaining() <= stored, "valid for {:?}, but stored for {stored:?}", guard.remaining());
}

#[tokio::test]
async fn guard_is_lost_if_its_lease_ends_between_two_renewals() {
    let scene = Scene::new().await;
    let guard = non_retrying_locks(&scene.ours, TTL).lock(job()).acquire().await.unwrap();
    // From now on, renewals use an open stream.
    for _ in 0..2 {
        guard.renew().await.unwrap();
    }
    let lease = scene.queue(Space::Locks).await[0].lease();
    scene.client.lease_client().revoke(lease).await.unwrap();
    assert!(guard.renew().await.is_err());
    assert_eq!(guard.check(), Err(lock_core::LossReason::SessionEnded));
}
