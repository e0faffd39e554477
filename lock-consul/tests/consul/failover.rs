//! Three servers, of which the leader is killed or paused.

use lock_testkit::Consul;

use crate::fixture::{locks, secs, unique_name};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn held_lock_survives_leader_crash_and_restart() {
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

/// A renewal that a deposed leader confirms must not keep a guard valid after the new leader has ended its lease.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn paused_leader_confirms_no_superseded_lease() {
    let consul = Consul::start(3);
    let (name, ttl) = (unique_name("stale"), secs(3));
    let leader = consul.leader();
    // Each client knows one agent only: the holder uses the old leader, and the waiter its successor.
    let stale = locks(vec![consul.server(leader).endpoint()], ttl).await;
    let guard = stale.lock(&name).acquire().await.unwrap();
    consul.server(leader).process().pause();
    let successor = consul.leader_other_than(leader);
    let others = locks(vec![consul.server(successor).endpoint()], ttl).await;
    let mut waiting = tokio::spawn(others.lock(&name).wait(secs(60)).acquire());
    // Renewals queue up at the paused leader, which answers them as soon as it resumes.
    tokio::time::sleep(ttl / 2).await;
    consul.server(leader).process().resume();
    let next = tokio::select! {
        next = &mut waiting => next,
        () = tokio::time::sleep(ttl * 5) => {
            if guard.is_valid() {
                // The lease was renewed in time at the successor.
                return;
            }
            waiting.await
        }
    };
    let next = next.unwrap().expect("the waiter should get the free lock");
    assert!(!guard.is_valid(), "the lock was granted twice");
    next.release().await.unwrap();
}
