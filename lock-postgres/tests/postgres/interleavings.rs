//! Another process changes a name in the middle of a statement, whose snapshot does not show that.

use std::pin::pin;
use std::time::Duration;

use lock_core::{Attempt, BreakMode, Claim, Holder, LockName, ReleaseOutcome, Result, Share, Space};
use lock_testkit::fixture::unique_name;

use crate::fixture::{LONG_TTL, Table, grant};
use crate::scene::{Point, Scene, assert_refused, claim, convert, permit, renew, until_blocking};

/// Pauses the request of `slow`, grants a conflicting share meanwhile, and expects a refusal.
async fn assert_overtaken(scene: &Scene, point: Point, slow: &Claim, share: Share) {
    let mut refusal = pin!(assert_refused(&*scene.store, slow));
    let pause = scene.pause(point, &mut refusal).await;
    // A slow waiter's entry lapses, so a newcomer can pass it.
    scene.sql("delete from {t}_queue").await;
    grant(&*scene.rival, &claim(slow.name(), share)).await;
    pause.resume().await;
    refusal.await;
}

/// Returns a name whose row is still shared, although no reader is left.
async fn shared_without_readers(scene: &Scene) -> LockName {
    let reader = scene.hold(Share::Read).await;
    let seen = scene.seen(&reader).await;
    scene.rival.break_lock(reader.name(), &seen, BreakMode::Now).await.unwrap().unwrap();
    reader.name().clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overtaken_request_is_refused() {
    let scene = Scene::new().await;
    for share in [Share::Lock, Share::Read] {
        let first = claim(&unique_name("new"), Share::Lock);
        assert_overtaken(&scene, Point::NameInsert, &first, share).await;

        let released = scene.hold(Share::Lock).await;
        scene.release(&released).await;
        assert_overtaken(&scene, Point::NameUpdate, &claim(released.name(), Share::Lock), share).await;

        let released = scene.hold(Share::Lock).await;
        let waiter = scene.queue(released.name()).await;
        scene.release(&released).await;
        assert_overtaken(&scene, Point::NameUpdate, &waiter, share).await;

        let writer = claim(&shared_without_readers(&scene).await, Share::Lock);
        assert_overtaken(&scene, Point::SecondNameUpdate, &writer, share).await;
    }
    let reader = claim(&shared_without_readers(&scene).await, Share::Read);
    assert_overtaken(&scene, Point::ShareInsert, &reader, Share::Lock).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_permit_is_granted_once() {
    let scene = Scene::new().await;
    let first = scene.hold(permit(2)).await;
    assert_overtaken(&scene, Point::ShareInsert, &claim(first.name(), permit(2)), permit(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upgrade_is_refused_if_a_reader_joins_meanwhile() {
    let scene = Scene::new().await;
    let reader = scene.hold(Share::Read).await;
    let mut upgrade = pin!(convert(&*scene.store, &reader, Share::Write));
    let pause = scene.pause(Point::NameUpdate, &mut upgrade).await;
    grant(&*scene.rival, &claim(reader.name(), Share::Read)).await;
    pause.resume().await;
    assert!(!upgrade.await.unwrap(), "upgraded beside another reader");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writer_is_refused_if_the_holder_downgrades_meanwhile() {
    // Without a queue, every request of a waiter reaches the lease table.
    let table = Table::new().await;
    table.server.psql(&format!("drop table {}_queue", table.name));
    let scene = Scene::on(table, "").await;
    let holder = scene.hold(Share::Read).await;
    let writer = scene.queue(holder.name()).await;
    assert!(convert(&*scene.rival, &holder, Share::Write).await.unwrap());
    holder.set_token(Some(scene.seen(&holder).await.token.unwrap().number()));
    assert_refused(&*scene.store, &writer).await;

    // The writer's snapshot shows an expired lease, because a renewal commits only afterwards.
    scene.expire().await;
    let mut refusal = pin!(assert_refused(&*scene.store, &writer));
    let pause = scene.pause(Point::NameUpdate, &mut refusal).await;
    scene.sql("update {t} set expires_at = now() + interval '1 hour'").await;
    assert!(convert(&*scene.rival, &holder, Share::Read).await.unwrap());
    pause.resume().await;
    refusal.await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reader_that_joins_during_the_last_release_keeps_writers_out() {
    let scene = Scene::new().await;
    let last = scene.hold(Share::Read).await;
    let mut release = pin!(scene.release(&last));
    let pause = scene.pause(Point::NameUpdate, &mut release).await;
    grant(&*scene.rival, &claim(last.name(), Share::Read)).await;
    pause.resume().await;
    release.await;
    assert_refused(&*scene.store, &claim(last.name(), Share::Lock)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reader_that_joins_during_pruning_keeps_writers_out() {
    let scene = Scene::new().await;
    let job = shared_without_readers(&scene).await;
    let pruner = scene.table.open().await;
    let mut pruning = pin!(pruner.prune(Duration::ZERO));
    let pause = scene.pause(Point::NameUpdate, &mut pruning).await;
    grant(&*scene.rival, &claim(&job, Share::Read)).await;
    pause.resume().await;
    pruning.await.unwrap();
    assert_refused(&*scene.store, &claim(&job, Share::Lock)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_token_exceeds_those_of_rows_that_were_removed_meanwhile() {
    let rows = Scene::new().await;
    let advisory = Scene::advisory().await;
    for (scene, share) in [(&rows, Share::Lock), (&rows, Share::Read), (&advisory, Share::Lock)] {
        let slow = claim(&unique_name("new"), share);
        let mut request = scene.store.request(&slow);
        let pause = scene.pause(Point::NameInsert, &mut request).await;
        let issued = if share == Share::Lock { 100 } else { 200 };
        let row = format!("'{}', {issued}, now(), now()", slow.name());
        scene
            .sql(&format!("insert into {{t}} (name, token, since, expires_at) values ({row}); delete from {{t}}"))
            .await;
        pause.resume().await;
        let Attempt::Granted(lease) = request.await.unwrap() else { panic!("a free name was refused") };
        let token = lease.token.unwrap();
        assert!(token.number() > issued, "{share}: {token} after {issued}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn successor_cannot_start_before_a_run_record_is_committed() {
    let scene = Scene::new().await;
    let holder = scene.hold(Share::Lock).await;
    let mut recording = scene.store.run_store().unwrap().replace_runs(holder.name(), Some(&holder), None, Some("run"));
    let pause = scene.pause(Point::RowWrite, &mut recording).await;
    scene.expire().await;
    // It would find no record, and repeat the run.
    assert_refused(&*scene.rival, &claim(holder.name(), Share::Lock)).await;
    pause.resume().await;
    assert!(recording.await.unwrap());
}

/// Runs `call` for a lease whose successor commits during the call. It returns whether it found the lease.
async fn assert_spares_the_successor(scene: &Scene, what: &str, call: impl AsyncFnOnce(&Claim) -> Result<bool>) {
    let former = scene.hold(Share::Lock).await;
    let successor = Holder::fresh();
    let takeover =
        format!("update {{t}} set holder = '{successor}', token = token + 1 where name = '{}'", former.name());
    let mut takeover = scene.begin(&takeover).await;
    let mut call = pin!(call(&former));
    let early = tokio::select! {
        outcome = &mut call => Some(outcome),
        () = until_blocking(&mut takeover) => None,
    };
    takeover.commit().await.unwrap();
    let outcome = match early {
        Some(outcome) => outcome,
        None => call.await,
    };
    // A call may also fail because the row is locked.
    assert!(!matches!(outcome, Ok(true)), "{what} took the successor's lease for the earlier one");
    let holders = scene.rival.inspect(former.name(), Space::Locks).await.unwrap();
    assert_eq!(holders.first().and_then(|by| by.holder), Some(successor), "after {what}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn call_that_overlaps_a_takeover_spares_the_successor() {
    let scene = Scene::new().await;
    let store = &*scene.store;
    assert_spares_the_successor(&scene, "a renewal", async |former| renew(store, former).await).await;
    assert_spares_the_successor(&scene, "a downgrade", async |former| convert(store, former, Share::Read).await).await;
    for linger in [Duration::ZERO, LONG_TTL] {
        let release = async |former: &Claim| Ok(store.release(former, linger).await? == ReleaseOutcome::Held);
        assert_spares_the_successor(&scene, "a release", release).await;
    }
    for how in [BreakMode::Now, BreakMode::Revoke] {
        let evict = async |former: &Claim| {
            let seen = scene.seen(former).await;
            Ok(store.break_lock(former.name(), &seen, how).await?.is_some())
        };
        assert_spares_the_successor(&scene, "a break", evict).await;
    }
}
