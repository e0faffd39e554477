//! Interoperation with Go's `concurrency.Election`: each side waits for the other, and reads exactly the value that the
//! other publishes.

use lock_core::{HeldBy, Locks};
use lock_testkit::{Etcd, GoProgram, bounded, equal, wait_until};
use tokio::sync::watch;

use crate::fixture::{keys, lease_of, locks, locks_on, non_retrying_store, secs, shared_server, unique_name};
use crate::go::start_program;

fn observer(etcd: &Etcd, name: &str) -> GoProgram {
    let observer = start_program(etcd, "election", &[name, "observe"]);
    assert_eq!(observer.says(), "observing");
    observer
}

fn candidate(etcd: &Etcd, name: &str, value: &str) -> GoProgram {
    start_program(etcd, "election", &[name, "campaign", value])
}

/// Waits until the observer sees this value, or no leader for `None`.
async fn sees(seen: &mut watch::Receiver<Option<HeldBy>>, value: Option<&str>) -> Option<HeldBy> {
    let shown = |by: &Option<HeldBy>| by.as_ref().and_then(|by| by.value.clone()) == value.map(Into::into);
    bounded("a value", seen.wait_for(shown)).await.unwrap().clone()
}

async fn other_process(etcd: &Etcd) -> Locks {
    locks(etcd.endpoints(), secs(60)).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn go_and_rust_candidates_alternate_and_see_each_other() {
    let (etcd, name) = (shared_server(), unique_name("election"));
    let name = name.as_str();
    let candidates = |count| wait_until("the waiter to queue", || equal(keys(etcd, name).len(), count));
    let (locks, observing) = (other_process(etcd).await, other_process(etcd).await);
    let election = locks.election(name);
    let mut seen = observing.election(name).observe().await.unwrap();
    assert!(seen.borrow().is_none());

    // A value that looks like a holder record.
    let value = r#"{"holder":"000000000000000000000000000000ab","host":"h","pid":7,"share":"read"}"#;
    let ours = election.campaign(value).await.unwrap();
    let by = sees(&mut seen, Some(value)).await.unwrap();
    assert_eq!(by.holder, Some(ours.holder()));
    let go_sees = observer(etcd, name);
    assert_eq!(go_sees.says(), value);
    ours.proclaim("10.0.0.7: 3 jobs").await.unwrap();
    assert_eq!(go_sees.says(), "10.0.0.7: 3 jobs");
    assert_eq!(sees(&mut seen, Some("10.0.0.7: 3 jobs")).await.unwrap().holder, Some(ours.holder()));
    assert!(
        locks.rw_lock(name).try_read().await.unwrap().is_none(),
        "a reader was admitted while a leader holds the name"
    );

    let mut theirs = candidate(etcd, name, "go");
    candidates(2);
    let again = election.clone();
    let next = tokio::spawn(async move { again.campaign("ours again").await });
    candidates(3);
    assert!(theirs.is_silent(), "Go leads while we do");
    ours.resign().await.unwrap();
    assert_eq!(theirs.says(), "elected");
    assert_eq!(go_sees.says(), "go");
    assert_eq!(sees(&mut seen, Some("go")).await.unwrap().holder, None, "a Go leader has a holder ID");
    theirs.tell("proclaim go 2");
    assert_eq!((theirs.says().as_str(), go_sees.says().as_str()), ("proclaim", "go 2"));
    sees(&mut seen, Some("go 2")).await;
    assert!(!next.is_finished(), "we lead while Go does");
    theirs.tell("resign");

    let next = bounded("our grant", next).await.unwrap().unwrap();
    assert_eq!(go_sees.says(), "ours again");
    assert_eq!(sees(&mut seen, Some("ours again")).await.unwrap().holder, Some(next.holder()));
    next.resign().await.unwrap();
    sees(&mut seen, None).await;
    theirs.finish();
    assert!(keys(etcd, name).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_leader_can_replace_its_value() {
    let (etcd, name) = (shared_server(), unique_name("proclaim"));
    let locks = other_process(etcd).await;
    let leader = locks.election(&name).campaign("one").await.unwrap();
    leader.proclaim("two").await.unwrap();
    // Another program overwrites the value, so the next proclamation finds the key changed.
    let key = keys(etcd, name.as_str()).remove(0);
    let lease = lease_of(etcd, name.as_str());
    assert!(etcd.etcdctl().args(["put", "--lease", &lease, "--", &key, "x"]).status().unwrap().success());
    leader.proclaim("three").await.unwrap();
    let shown = locks.election(&name).leader().await.unwrap().unwrap();
    assert_eq!((shown.value.as_deref(), shown.holder), (Some(&b"three"[..]), Some(leader.holder())));
    // After an operator revokes the lock, the key stays but has no holder.
    locks.break_lock(&name, &shown, lock_core::BreakMode::Revoke).await.unwrap().unwrap();
    assert!(leader.proclaim("four").await.is_err());
    assert!(locks.election(&name).leader().await.unwrap().is_none());
    assert!(locks.lock(&name).try_acquire().await.unwrap().is_none(), "a revoked lock was free immediately");
}

#[tokio::test(flavor = "multi_thread")]
async fn break_evicts_a_leader_that_publishes_meanwhile() {
    let locks = locks_on(&non_retrying_store(shared_server().endpoints()).await, secs(60));
    for _ in 0..5 {
        let name = unique_name("busy");
        let leader = locks.election(&name).campaign("one").await.unwrap();
        let shown = locks.election(&name).leader().await.unwrap().unwrap();
        // A break reads the key several calls before it writes.
        let publish = async { (leader.proclaim("two").await, leader.proclaim("three").await) };
        let (broken, _) = tokio::join!(locks.break_lock(&name, &shown, lock_core::BreakMode::Revoke), publish);
        assert!(broken.unwrap().is_some(), "the leader was not evicted");
    }
}
