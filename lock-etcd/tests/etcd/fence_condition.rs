//! Fenced writes inside etcd.

use etcd_client::{Client, Compare, CompareOp, Txn, TxnOp};
use lock_conformance::steps::grant;
use lock_core::{BreakMode, Claim, LockStore, Publisher, Share, Space};
use lock_etcd::HolderCondition;
use lock_testkit::Etcd;

use crate::fixture::{elect, locks_on, secs, shared_server, store, unique_name};
use crate::ownership::is_renewed;
use crate::scene::{Scene, TTL, candidate, convert, holding, job, queueing, release, waiting};

/// Writes with another client under this condition. Returns `true` if the write was committed.
async fn write(client: &Client, condition: &HolderCondition) -> bool {
    let held = [
        Compare::create_revision(condition.key.clone(), CompareOp::Equal, condition.create_revision),
        Compare::value(condition.key.clone(), CompareOp::Equal, condition.value.clone()),
    ];
    let write = Txn::new().when(held).and_then([TxnOp::put("target", "x", None)]);
    client.kv_client().txn(write).await.unwrap().succeeded()
}

#[tokio::test(flavor = "multi_thread")]
async fn fractional_ttl_is_rounded_up() {
    let locks = locks_on(&store(shared_server().endpoints()).await, secs(60));
    let ttl = std::time::Duration::from_millis(20_300);
    let guard = locks.lock(unique_name("fraction")).ttl(ttl).acquire().await.unwrap();
    assert_eq!(guard.ttl(), secs(21));
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn each_reader_can_write_until_it_releases() {
    let (etcd, name) = (shared_server(), unique_name("proof"));
    let store = store(etcd.endpoints()).await;
    let locks = locks_on(&store, secs(60));
    let mut readers = vec![locks.rw_lock(&name).read().await.unwrap(), locks.rw_lock(&name).read().await.unwrap()];
    let mut conditions = Vec::new();
    for reader in &readers {
        conditions.push(store.holder_condition(&name, reader.holder()).await.unwrap().unwrap());
    }
    let client = Client::connect(etcd.endpoints(), None).await.unwrap();
    assert!(write(&client, &conditions[0]).await && write(&client, &conditions[1]).await);
    readers.remove(0).release().await.unwrap();
    assert!(!write(&client, &conditions[0]).await && write(&client, &conditions[1]).await);
    readers.remove(0).release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_waiter_nor_a_revoked_holder_can_write() {
    let scene = Scene::new().await;
    let holder = holding(&scene.ours, queueing(Share::Lock)).await;
    let waiter = waiting(&scene.ours, queueing(Share::Lock)).await;
    assert_eq!(scene.ours.holder_condition(&job(), waiter.holder()).await.unwrap(), None);

    let condition = scene.ours.holder_condition(&job(), holder.holder()).await.unwrap().unwrap();
    assert!(write(&scene.client, &condition).await);
    scene.break_holder(Space::Locks, BreakMode::Revoke).await;
    assert!(!write(&scene.client, &condition).await);
    assert_eq!(scene.ours.holder_condition(&job(), holder.holder()).await.unwrap(), None);
}

async fn condition_of(scene: &Scene, claim: &Claim) -> Option<HolderCondition> {
    scene.ours.holder_condition(&job(), claim.holder()).await.unwrap()
}

#[derive(Clone, Copy, Debug)]
enum End {
    Expiry,
    Release,
    Break(BreakMode),
    MinimumHold,
    KeyReuse,
}

#[tokio::test]
async fn holder_condition_survives_a_move_and_ends_with_the_lock() {
    let etcd = Etcd::start(2);
    let breaks = [BreakMode::Revoke, BreakMode::Now].map(End::Break);
    let mut cases = Vec::new();
    for end in [End::Expiry, End::Release, End::MinimumHold, End::KeyReuse].into_iter().chain(breaks) {
        let without_value = queueing(Share::Lock).with_value(&b""[..]);
        for claim in [queueing(Share::Lock), queueing(Share::Read), queueing(Share::Write), candidate(), without_value]
        {
            let scene = Scene::on(&etcd).await;
            grant(&*scene.ours, &claim).await;
            let condition = condition_of(&scene, &claim).await.unwrap();
            cases.push((end, scene, claim, condition));
        }
    }
    elect(&etcd);
    for (end, scene, claim, condition) in cases {
        let old = scene.queue(Space::Locks).await[0].lease();
        assert!(is_renewed(&scene, &claim).await);
        let new = scene.queue(Space::Locks).await[0].lease();
        assert_ne!(new, old, "the key did not move");
        assert!(write(&scene.client, &condition).await, "{claim:?} was refused after a move");
        match end {
            // etcd expires a lease by revoking it.
            End::Expiry => _ = scene.client.lease_client().revoke(new).await.unwrap(),
            End::Release => release(&scene.ours, &claim).await,
            End::Break(mode) => scene.break_holder(Space::Locks, mode).await,
            End::MinimumHold => _ = scene.ours.release(&claim, TTL).await.unwrap(),
            End::KeyReuse => {
                release(&scene.ours, &claim).await;
                grant(&*scene.ours, &claim).await;
                let again = condition_of(&scene, &claim).await.unwrap();
                assert_eq!((&again.key, &again.value), (&condition.key, &condition.value));
            }
        }
        assert!(!write(&scene.client, &condition).await, "{claim:?} wrote after {end:?}");
    }
}

#[tokio::test]
async fn holder_condition_ends_with_a_downgrade_or_another_value() {
    let scene = Scene::new().await;
    let writer = queueing(Share::Write);
    let token = grant(&*scene.ours, &writer).await.number();
    let leader = waiting(&scene.ours, candidate()).await;
    assert_eq!(condition_of(&scene, &leader).await, None);
    let condition = condition_of(&scene, &writer).await.unwrap();
    convert(&scene.ours, &writer, token, Share::Read).await;
    assert!(!write(&scene.client, &condition).await);
    release(&scene.ours, &writer).await;

    grant(&*scene.ours, &leader).await;
    let condition = condition_of(&scene, &leader).await.unwrap();
    assert!(scene.ours.publish(&leader, b"other").await.unwrap());
    assert!(!write(&scene.client, &condition).await);
    assert!(scene.ours.publish(&leader, &condition.value).await.unwrap());
    assert!(write(&scene.client, &condition).await);

    scene.break_holder(Space::Locks, BreakMode::Revoke).await;
    let blocker = scene.holder(Space::Locks).await.holder.unwrap();
    assert_eq!(scene.ours.holder_condition(&job(), blocker).await.unwrap(), None);
}
