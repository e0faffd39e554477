//! Tokens keep rising after the lease table is emptied by hand, whatever has last written the meta row.

use std::time::Duration;

use lock_core::{Claim, LockStore, Share};

use crate::fixture::{grant, init, session};
use crate::scene::{Ending, Scene, new_claim, rival_of};

const DELETE: &str = "delete from {t}";

/// Returns new tables with a lease whose token is far above the floor.
async fn used_table(case: &str) -> (Scene, Claim) {
    let scene = Scene::new().await;
    let claim = new_claim(Share::Lock, case);
    grant(&*scene.store, &claim).await;
    scene.store.token_raiser().unwrap().raise(&claim, 100).await.unwrap();
    (scene, claim)
}

/// Empties the lease table with the statement `loss`, and checks that the holder then gets a higher token.
async fn assert_token_rises(scene: &Scene, claim: &Claim, loss: &str) {
    let last = scene.seen(claim).await.token.unwrap();
    scene.run(loss).await;
    let next = grant(&*scene.store, claim).await;
    assert!(next > last, "\"{}\": {next} after {last}", claim.name());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loss_is_recognised_after_pruning() {
    let (scene, claim) = used_table("kept").await;
    let idle = new_claim(Share::Lock, "idle");
    grant(&*scene.store, &idle).await;
    scene.end(&idle, Ending::Expiry).await;
    assert_eq!(scene.store.prune(Duration::ZERO).await.unwrap(), 1);
    assert_token_rises(&scene, &claim, DELETE).await;
}

/// Such a request raises the floor, to see whether the server can commit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loss_is_recognised_after_a_blocked_request() {
    let (scene, claim) = used_table("blocked").await;
    let blocker = session(&scene.table.server, &format!("begin; select * from {} for update", scene.table.name)).await;
    scene.other.request(&rival_of(&claim, Share::Lock)).await.unwrap();
    drop(blocker);
    assert_token_rises(&scene, &claim, DELETE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loss_is_recognised_after_init_has_added_the_queue() {
    let (scene, claim) = used_table("upgraded").await;
    scene.run("drop table {t}_queue").await;
    init(&scene.table.url_of("root", "")).await.unwrap();
    assert_token_rises(&scene, &claim, DELETE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loss_is_recognised_after_an_earlier_release_has_pruned() {
    // Such a release overwrites the mark.
    const PRUNE: &str = "update {t}_meta set floor = greatest(floor, 1), pruned_to = ''";
    let (scene, claim) = used_table("marked by the next store to connect").await;
    scene.run(PRUNE).await;
    scene.table.open().await;
    assert_token_rises(&scene, &claim, DELETE).await;
    // From now on, the floor itself is the evidence.
    scene.run(PRUNE).await;
    assert_token_rises(&scene, &claim, DELETE).await;

    let (scene, claim) = used_table("known by its fence row").await;
    scene.run(PRUNE).await;
    assert_token_rises(&scene, &claim, "set foreign_key_checks = 0; truncate {t}").await;
}
