//! No write is reported before the synchronous standbys have it, even if the wait of its commit is cancelled.

use std::fmt::Debug;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use lock_core::{BreakMode, Claim, LockStore, Result, Share, Space};
use lock_testkit::fixture::unique_name;
use lock_testkit::{PostgresServer, equal, eventually};
use tokio::time::{sleep, timeout};

use crate::fixture::{LONG_TTL, Table, as_app, grant, init, open, refusal, server_with_app};
use crate::scene::{ADVISORY, Point, Scene, claim, convert, renew};

/// How long a call is watched. A busy machine can hide an early reply, but cannot fail the test.
const WATCH_TIME: Duration = Duration::from_millis(150);

async fn primary_and_standby() -> (Scene, PostgresServer) {
    let primary = Arc::new(server_with_app(&["autovacuum=off"]).await);
    let standby = PostgresServer::standby_of(&primary, &[]);
    let scene = Scene::on(Table { server: primary, name: "public.leasehold".to_owned() }, "").await;
    require(&scene, "*", "sync").await;
    // Commits wait only once the checkpointer has read the setting, which it does before its next checkpoint.
    scene.table.server.psql("checkpoint");
    // Open connections notice the setting at their next check of the primary, which is due after a second.
    sleep(Duration::from_secs(1)).await;
    (scene, standby)
}

/// Sets `synchronous_standby_names`, and waits until the standby has this `sync_state`.
async fn require(scene: &Scene, names: &str, state: &str) {
    let primary = &scene.table.server;
    primary.set("synchronous_standby_names", names);
    eventually("the standby's state", async || {
        equal(primary.psql("select sync_state from pg_stat_replication"), state)
    })
    .await;
}

/// Cancels the wait of the call's commit, which makes the server report success. The call must keep waiting.
async fn assert_waits(scene: &Scene, what: &str, call: &mut (impl Future<Output: Debug> + Unpin)) {
    const CANCEL: &str = "select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'";
    let watching = async {
        eventually("a waiting commit", async || sqlx::query(CANCEL).fetch_optional(&scene.pool).await.unwrap()).await;
        sleep(WATCH_TIME).await;
    };
    tokio::select! {
        outcome = call => panic!("{what} ended without the standby: {outcome:?}"),
        () = watching => {}
    }
}

/// Stops the standby just before the call's first write. Stopping it earlier could block a preceding statement.
async fn assert_confirmed<T: Debug>(
    scene: &Scene,
    standby: &PostgresServer,
    what: &str,
    call: impl Future<Output = Result<T>>,
) {
    let mut call = pin!(call);
    let pause = scene.pause(Point::RowWrite, &mut call).await;
    standby.pause();
    pause.resume().await;
    assert_waits(scene, what, &mut call).await;
    standby.resume();
    call.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_write_waits_for_the_standby() {
    let (scene, standby) = &primary_and_standby().await;
    let store = &*scene.store;
    let job = unique_name("job");
    assert_confirmed(scene, standby, "a first grant", store.request(&claim(&job, Share::Lock))).await;
    for (what, share) in [("a grant", Share::Lock), ("a share", Share::Read), ("a grant after readers", Share::Lock)] {
        scene.expire().await;
        assert_confirmed(scene, standby, what, store.request(&claim(&job, share))).await;
    }
    let holder = scene.hold(Share::Lock).await;
    let waiter = scene.queue(holder.name()).await;
    scene.release(&holder).await;
    assert_confirmed(scene, standby, "a handover", store.request(&waiter)).await;

    for (share, other) in [(Share::Write, Share::Read), (Share::Read, Share::Write)] {
        let holder = scene.hold(share).await;
        assert_confirmed(scene, standby, "a renewal", renew(store, &holder)).await;
        assert_confirmed(scene, standby, "a conversion", convert(store, &holder, other)).await;
        let holder = scene.hold(share).await;
        assert_confirmed(scene, standby, "a minimum hold", store.release(&holder, LONG_TTL)).await;
    }
    assert_confirmed(scene, standby, "a raise", store.token_raiser().unwrap().raise(&waiter, 100)).await;

    let table = Table { server: scene.table.server.clone(), name: "public.advisory".to_owned() };
    init(&table.url(ADVISORY)).await.unwrap();
    let advisory = &Scene::on(table, ADVISORY).await;
    for what in ["a first advisory lock", "an advisory lock"] {
        let holder = claim(&job, Share::Lock);
        assert_confirmed(advisory, standby, what, advisory.store.request(&holder)).await;
        advisory.release(&holder).await;
    }
    for (scene, how) in [(scene, BreakMode::Now), (scene, BreakMode::Revoke), (advisory, BreakMode::Revoke)] {
        let holder = scene.hold(Share::Lock).await;
        let seen = scene.seen(&holder).await;
        assert_confirmed(scene, standby, "a break", scene.rival.break_lock(holder.name(), &seen, how)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_that_shares_a_message_waits_for_the_standby_and_a_read_does_not() {
    let (scene, standby) = &primary_and_standby().await;
    let store = &*scene.store;
    // After a quick read, the writes would not share their message.
    for has_read in [true, false] {
        let holder = scene.hold(Share::Lock).await;
        // Their releases do not wait for the standby.
        let [blocker, first, second] =
            ["blocker", "first", "second"].map(|job| Claim::new(unique_name(job), Duration::from_secs(60)));
        for short in [&blocker, &first, &second] {
            short.set_token(Some(grant(store, short).await.number()));
        }
        let mut blocking = store.release(&blocker, Duration::ZERO);
        let pause = scene.pause(Point::RowWrite, &mut blocking).await;
        standby.pause();
        let mut read = store.inspect(holder.name(), Space::Locks);
        let mut writes = pin!(async {
            tokio::join!(
                store.release(&first, Duration::ZERO),
                store.release(&second, Duration::ZERO),
                store.request(&holder)
            )
        });
        if has_read {
            assert!(read.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        assert!(writes.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        pause.resume().await;
        if has_read {
            read.await.unwrap();
        }
        assert_waits(scene, "a grant behind releases", &mut writes).await;
        standby.resume();
        let (first_release, second_release, requested) = writes.await;
        first_release.and(second_release).and(requested).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn role_that_cannot_see_the_standby_waits_for_it() {
    let (scene, standby) = &primary_and_standby().await;
    let holder = scene.hold(Share::Lock).await;
    let store = open(&as_app(&scene.table.url(""))).await;
    assert_confirmed(scene, standby, "a renewal with hidden progress", renew(&*store, &holder)).await;
    scene.sql("revoke select on pg_stat_replication from public").await;
    assert_confirmed(scene, standby, "a renewal with denied progress", renew(&*store, &holder)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_record_counts_only_once_all_required_standbys_have_it() {
    let (scene, _standby) = &primary_and_standby().await;
    // The connected standby receives the record, but does not satisfy either setting.
    for (names, state) in [("ANY 2 (*)", "quorum"), ("absent", "async")] {
        require(scene, names, state).await;
        let job = unique_name("job");
        let writer = open(&scene.table.url("")).await;
        let reader = open(&scene.table.url("")).await;
        let mut recording = writer.run_store().unwrap().replace_runs(&job, None, None, Some("run"));
        assert_waits(scene, "a run record", &mut recording).await;
        let records = format!("select count(*) from leasehold_shares where name = chr(2) || '{job}'");
        eventually("the local commit", async || equal(scene.table.server.psql(&records), "1")).await;
        let read = timeout(WATCH_TIME, reader.run_store().unwrap().read_runs(&job)).await;
        assert!(read.is_err(), "{names}: an unconfirmed record was read: {read:?}");

        let stores = "from pg_stat_activity where starts_with(application_name, 'leasehold')";
        scene.sql(&format!("select pg_terminate_backend(pid) {stores}")).await;
        let outcome = recording.await;
        assert!(outcome.as_ref().is_err_and(|error| error.may_have_taken_effect()), "{names}: {outcome:?}");
    }
    assert!(refusal(&scene.table.url("")).await.is_some(), "the standby that is not named could take over");
}
