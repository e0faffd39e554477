//! An advisory lock stays on its connection for as long as its holder may rely on it.

use std::time::Duration;

use lock_core::{BreakMode, Claim, Locks, LossReason, Share};
use lock_testkit::fixture::{retry, unique_name};
use lock_testkit::{PostgresServer, Proxy, WAIT_TIMEOUT, bounded};

use crate::fixture::{LONG_TTL, grant, grant_eventually, init, open_any};
use crate::scene::{ADVISORY, Scene, assert_refused, claim, renew};

fn locks(scene: &Scene) -> Locks {
    Locks::builder_of(scene.store.clone()).ttl(LONG_TTL).call_timeout(WAIT_TIMEOUT).build()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_and_strangers_on_its_connection_free_no_lock() {
    let scene = Scene::advisory().await;
    let locks = locks(&scene);
    for lock in [locks.lock(unique_name("renewed")), locks.lock(unique_name("fixed")).fixed()] {
        let guard = lock.acquire().await.unwrap();
        let stranger = claim(guard.name(), Share::Lock);
        assert_refused(&*scene.store, &stranger).await;
        scene.release(&stranger).await;
        guard.renew().await.unwrap();
        assert_refused(&*scene.rival, &claim(guard.name(), Share::Lock)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_lock_blocks_for_a_ttl_from_the_break() {
    let scene = Scene::advisory().await;
    let on_same_connection = locks(&scene).lock(unique_name("other")).acquire().await.unwrap();
    let holder = scene.hold(Share::Lock).await;
    // Heartbeats do not extend the row, so that of a long-held lock looks expired.
    scene.expire().await;
    let seen = scene.seen(&holder).await;
    let eviction = scene.rival.break_lock(holder.name(), &seen, BreakMode::Revoke).await.unwrap().unwrap();
    assert!(eviction.token > seen.token, "{eviction:?}");
    assert_refused(&*scene.store, &holder).await;
    holder.set_token(None);
    scene.release(&holder).await;
    on_same_connection.renew().await.unwrap();
    assert_refused(&*scene.rival, &claim(holder.name(), Share::Lock)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broken_lock_is_not_renewed() {
    let scene = Scene::advisory().await;
    let locks = locks(&scene);
    for lock in [locks.lock(unique_name("renewed")), locks.lock(unique_name("fixed")).fixed()] {
        let guard = lock.acquire().await.unwrap();
        // The first step of a break, which then waits for the holder's process to notice.
        scene.sql("update {t} set holder = null, place = null, token = token + 1").await;
        assert!(guard.renew().await.is_err(), "{} was renewed", guard.name());
    }
    let holder = scene.hold(Share::Lock).await;
    let seen = scene.seen(&holder).await;
    let eviction = scene.rival.break_lock(holder.name(), &seen, BreakMode::Now).await.unwrap().unwrap();
    assert!(eviction.token > seen.token, "{eviction:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_is_not_renewed_after_its_connection_ended() {
    let scene = Scene::advisory().await;
    let holder = scene.hold(Share::Lock).await;
    let guard = locks(&scene).lock(unique_name("fixed")).fixed().acquire().await.unwrap();
    scene.sql("select pg_terminate_backend(split_part(place, ':', 1)::integer) from {t}").await;
    for job in [holder.name(), guard.name()] {
        grant_eventually(&*scene.rival, &claim(job, Share::Lock)).await;
    }
    assert!(guard.renew().await.is_err(), "renewed beside the next holder");
    // The first renewal may find the connection broken, and the second finds it closed.
    for _ in 0..2 {
        assert!(!renew(&*scene.store, &holder).await.unwrap(), "renewed beside the next holder");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_is_lost_once_the_address_leads_to_another_primary() {
    let scene = Scene::advisory().await;
    let url = |port| format!("postgres://postgres@127.0.0.1:{port}/postgres?table={}{ADVISORY}", scene.table.name);
    let new = PostgresServer::start(&[]);
    init(&url(new.port())).await.unwrap();
    let address = Proxy::to(scene.table.server.port());
    let proxied = url(address.port());
    let store = retry(|| open_any(&proxied)).await;
    let locks = Locks::builder_of(store.clone()).ttl(LONG_TTL).call_timeout(WAIT_TIMEOUT).build();
    let guard = locks.lock(unique_name("job")).acquire().await.unwrap();

    address.retarget_new(new.port());
    // Another TTL needs another connection, which reaches the new primary.
    grant(&*store, &Claim::new(unique_name("other"), LONG_TTL + Duration::from_secs(1))).await;
    assert!(guard.renew().await.is_err(), "renewed on the former primary");
    assert_eq!(bounded("the loss", guard.lost()).await, LossReason::SessionEnded);
}
