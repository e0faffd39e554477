//! A transaction that the fence has admitted keeps every kind of successor out, even after its lease has ended.

use std::time::Duration;

use lock_core::{Claim, ErrorKind, FencingToken, Holder, Sequencer, Share};
use lock_postgres::FenceCondition;
use lock_testkit::fixture::retry;
use sqlx::{Postgres, Transaction};

use crate::fixture::{LONG_TTL, grant, grant_eventually};
use crate::scene::{Scene, assert_refused, claim, convert, permit};

fn sequencer(scene: &Scene, claim: &Claim) -> Sequencer {
    let token = FencingToken::new(scene.store.realm(), claim.token().unwrap()).of_share(claim.share());
    Sequencer::new(claim.name().clone(), token, claim.holder())
}

fn fence(scene: &Scene) -> FenceCondition {
    FenceCondition::of_table(&scene.table.name).unwrap()
}

async fn admit(scene: &Scene, holder: &Claim) -> Transaction<'static, Postgres> {
    let mut transaction = scene.pool.begin().await.unwrap();
    fence(scene).admit(&mut transaction, sequencer(scene, holder)).await.unwrap();
    transaction
}

async fn assert_fenced(scene: &Scene, stale: Sequencer) {
    let mut transaction = scene.pool.begin().await.unwrap();
    let admitted = fence(scene).admit(&mut transaction, stale.clone()).await;
    assert_eq!(admitted.map_err(|error| error.kind()), Err(ErrorKind::Fenced), "{stale}");
    transaction.rollback().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_successor_is_granted_until_the_transaction_ends() {
    let scene = Scene::new().await;
    let pruner = scene.table.open().await;
    let conflicts =
        [(Share::Lock, Share::Lock), (Share::Lock, Share::Read), (Share::Read, Share::Lock), (permit(1), permit(1))];
    for (held, wanted) in conflicts {
        for is_released in [false, true] {
            let holder = scene.hold(held).await;
            let transaction = admit(&scene, &holder).await;
            let waiter = Claim::queueing(holder.name().clone(), LONG_TTL).with_share(wanted);
            assert_refused(&*scene.rival, &waiter).await;
            if is_released {
                scene.release(&holder).await;
                assert_fenced(&scene, sequencer(&scene, &holder)).await;
            }
            scene.expire().await;
            pruner.prune(Duration::ZERO).await.unwrap();
            assert_refused(&*scene.rival, &waiter).await;
            transaction.commit().await.unwrap();
            grant_eventually(&*scene.rival, &waiter).await;
            assert_fenced(&scene, sequencer(&scene, &holder)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upgrade_waits_for_the_transaction_of_an_expired_reader() {
    let scene = Scene::new().await;
    let expired = scene.hold(Share::Read).await;
    let transaction = admit(&scene, &expired).await;
    scene.expire().await;
    let reader = claim(expired.name(), Share::Read);
    reader.set_token(Some(grant(&*scene.rival, &reader).await.number()));
    assert!(!convert(&*scene.rival, &reader, Share::Write).await.unwrap(), "upgraded during the transaction");
    transaction.commit().await.unwrap();
    assert!(convert(&*scene.rival, &reader, Share::Write).await.unwrap());
    assert_fenced(&scene, sequencer(&scene, &expired)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downgrade_fails_during_the_writers_transaction() {
    let scene = Scene::new().await;
    let writer = scene.hold(Share::Write).await;
    let transaction = admit(&scene, &writer).await;
    let downgrade = convert(&*scene.store, &writer, Share::Read).await;
    assert!(downgrade.is_err(), "{downgrade:?}");
    transaction.commit().await.unwrap();
    assert!(retry(|| convert(&*scene.store, &writer, Share::Read)).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advisory_lock_is_not_granted_until_the_transaction_ends() {
    let scene = Scene::advisory().await;
    let holder = scene.hold(Share::Lock).await;
    let transaction = admit(&scene, &holder).await;
    scene.release(&holder).await;
    let next = claim(holder.name(), Share::Lock);
    assert_refused(&*scene.rival, &next).await;
    transaction.commit().await.unwrap();
    grant_eventually(&*scene.rival, &next).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fence_needs_both_the_holder_and_its_token() {
    let scene = Scene::new().await;
    for share in [Share::Lock, Share::Read, permit(1)] {
        let holder = scene.hold(share).await;
        let first = sequencer(&scene, &holder);
        assert_fenced(&scene, Sequencer::new(first.name().clone(), first.token().clone(), Holder::fresh())).await;
        scene.release(&holder).await;
        grant(&*scene.store, &holder).await;
        assert_fenced(&scene, first).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_from_before_a_takeover_admits_no_stale_holder() {
    let scene = Scene::new().await;
    let stale = scene.hold(Share::Lock).await;
    let mut transaction = scene.begin("set transaction isolation level repeatable read; select from {t}").await;
    scene.expire().await;
    grant(&*scene.rival, &claim(stale.name(), Share::Lock)).await;
    let admitted = fence(&scene).admit(&mut transaction, sequencer(&scene, &stale)).await;
    assert_eq!(admitted.map_err(|error| error.kind()), Err(ErrorKind::Fenced));
}
