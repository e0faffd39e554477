//! Calls for one name that share a statement.

use std::fmt::Debug;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, Result, Share, Space};
use lock_testkit::fixture::unique_name;
use tokio::task::JoinSet;

use crate::fixture::{LONG_TTL, Table, grant, name};
use crate::scene::{Point, Scene, assert_refused, claim, permit};

async fn with_one_connection() -> Scene {
    Scene::on(Table::new().await, "&connections=1").await
}

/// Starts `calls` while `blocker` occupies the connection, so that they form the next batch.
async fn in_one_batch<T: Debug, F: Future<Output = Result<T>> + Unpin>(
    scene: &Scene,
    mut blocker: F,
    mut calls: Vec<F>,
) -> Vec<T> {
    let pause = scene.pause(Point::RowWrite, &mut blocker).await;
    for call in &mut calls {
        assert!(Pin::new(call).poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
    pause.resume().await;
    blocker.await.unwrap();
    let mut outcomes = Vec::new();
    for call in calls {
        outcomes.push(call.await.unwrap());
    }
    outcomes
}

async fn release_together(scene: &Scene, releases: [(&Claim, Duration); 2]) {
    let blocker = scene.hold(releases[0].0.share()).await;
    let calls = releases.map(|(claim, linger)| scene.store.release(claim, linger));
    in_one_batch(scene, scene.store.release(&blocker, Duration::ZERO), calls.into()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batched_requests_keep_every_limit_and_get_rising_tokens() {
    let scene = with_one_connection().await;
    for (shares, expected) in [(vec![Share::Lock; 3], 1), (vec![permit(3); 5], 3), (vec![permit(3), permit(1)], 1)] {
        let earlier = scene.hold(shares[0]).await;
        scene.release(&earlier).await;
        let job = earlier.name();
        let claims: Vec<_> = shares.iter().map(|share| claim(job, *share)).collect();
        let blocker = claim(&unique_name("blocker"), shares[0]);
        let requests = claims.iter().map(|claim| scene.store.request(claim)).collect();
        let mut tokens = Vec::new();
        for attempt in in_one_batch(&scene, scene.store.request(&blocker), requests).await {
            if let Attempt::Granted(lease) = attempt {
                tokens.push(lease.token.unwrap().number());
            }
        }
        assert_eq!(tokens.len(), expected, "grants for {shares:?}");
        tokens.sort_unstable();
        tokens.insert(0, earlier.token().unwrap());
        scene.expire().await;
        tokens.push(grant(&*scene.rival, &claim(job, shares[0])).await.number());
        assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{shares:?}: {tokens:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batched_releases_of_strangers_and_older_leases_free_nothing() {
    let scene = with_one_connection().await;
    for share in [Share::Lock, Share::Read] {
        let holder = scene.hold(share).await;
        scene.release(&holder).await;
        // The claim keeps the token of its first lease.
        grant(&*scene.store, &holder).await;
        let stranger = claim(holder.name(), share);
        release_together(&scene, [(&holder, Duration::ZERO), (&stranger, Duration::ZERO)]).await;
        assert_refused(&*scene.rival, &claim(holder.name(), Share::Lock)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn minimum_hold_outlasts_the_other_release_of_its_batch() {
    let scene = with_one_connection().await;
    let lingering = scene.hold(Share::Read).await;
    let other = claim(lingering.name(), Share::Read);
    grant(&*scene.store, &other).await;
    release_together(&scene, [(&lingering, LONG_TTL), (&other, Duration::ZERO)]).await;
    assert_refused(&*scene.rival, &claim(other.name(), Share::Lock)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batched_requests_with_different_limits_are_all_granted_if_each_has_room() {
    let scene = with_one_connection().await;
    let first = scene.hold(permit(100)).await;
    let claims: Vec<_> = (0..50).map(|number| claim(first.name(), permit(100 + number))).collect();
    let blocker = claim(first.name(), permit(100));
    let requests = claims.iter().map(|claim| scene.store.request(claim)).collect();
    for attempt in in_one_batch(&scene, scene.store.request(&blocker), requests).await {
        assert!(matches!(attempt, Attempt::Granted(_)), "{attempt:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_the_writers_in_a_batch_takes_over_from_the_readers() {
    let scene = with_one_connection().await;
    let reader = scene.hold(Share::Read).await;
    scene.expire().await;
    let mut requests = JoinSet::new();
    for _ in 0..20 {
        let (store, writer) = (scene.store.clone(), claim(reader.name(), Share::Write));
        requests.spawn(async move { matches!(store.request(&writer).await.unwrap(), Attempt::Granted(_)) });
    }
    assert_eq!(requests.join_all().await.into_iter().filter(|is_granted| *is_granted).count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_that_enter_together_see_each_other() {
    let scene = with_one_connection().await;
    let job = name(Contention::LONG_ENTRY_MARKER);
    grant(&*scene.store, &claim(&job, Share::Lock)).await;
    let waiters: Vec<_> = (0..20).map(|_| Claim::queueing(job.clone(), LONG_TTL)).collect();
    // In the second round, the table has the entries too.
    for _ in 0..2 {
        let mut requests = JoinSet::new();
        for waiter in waiters.clone() {
            let store = scene.store.clone();
            requests.spawn(async move {
                let Attempt::Held(held) = store.request(&waiter).await.unwrap() else {
                    panic!("a held lock was granted")
                };
                (held.by.ahead, Some(waiter.holder()))
            });
        }
        let mut reported = requests.join_all().await;
        reported.sort_by_key(|(ahead, _)| *ahead);
        let listed = scene.rival.waiters(&job, Space::Locks).await.unwrap();
        assert_eq!(reported, listed.iter().map(|by| (by.ahead, by.holder)).collect::<Vec<_>>());
    }
}
