//! Three servers, of which one dies or stands still.

use lock_testkit::Consul;

use crate::fixture::{locks, secs, unique_name};

#[tokio::test(flavor = "multi_thread")]
async fn a_held_lock_survives_the_death_of_the_leader_and_its_return() {
    let mut consul = Consul::start(3);
    let (name, ttl) = (unique_name("death"), secs(10));
    let (one, other) = (locks(consul.endpoints(), ttl).await, locks(consul.endpoints(), ttl).await);
    let guard = one.lock(&name).acquire().await.unwrap();
    let leader = consul.leader();
    consul.server_mut(leader).kill();
    consul.leader_other_than(leader);
    guard.renew().await.unwrap();
    assert!(other.lock(&name).try_acquire().await.unwrap().is_none());
    consul.start_all();
    let token = guard.token_if_any().unwrap().clone();
    guard.release().await.unwrap();
    let next = other.lock(&name).wait(secs(30)).acquire().await.unwrap();
    assert!(*next.token_if_any().unwrap() > token);
    next.release().await.unwrap();
}

/// The renewal that a deposed leader answers must not extend the belief in a lease that its
/// successor has ended.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_was_paused_confirms_no_lease_that_another_holds() {
    let consul = Consul::start(3);
    let (name, ttl) = (unique_name("stale"), secs(3));
    let leader = consul.leader();
    // Both know one agent only: the holder the leader, the other one its successor.
    let stale = locks(vec![consul.server(leader).endpoint()], ttl).await;
    let guard = stale.lock(&name).acquire().await.unwrap();
    consul.server(leader).process().pause();
    let successor = consul.leader_other_than(leader);
    let others = locks(vec![consul.server(successor).endpoint()], ttl).await;
    let mut waiting = tokio::spawn(others.lock(&name).wait(secs(60)).acquire());
    // Renewals are waiting at the paused one, and are answered at once when it goes on.
    tokio::time::sleep(ttl / 2).await;
    consul.server(leader).process().resume();
    let next = tokio::select! {
        next = &mut waiting => next,
        () = tokio::time::sleep(ttl * 5) => {
            if guard.is_valid() {
                // It was renewed in time at the successor.
                return;
            }
            waiting.await
        }
    };
    let next = next.unwrap().expect("nobody holds it, and nobody gets it");
    assert!(!guard.is_valid(), "two hold one lock");
    next.release().await.unwrap();
}
