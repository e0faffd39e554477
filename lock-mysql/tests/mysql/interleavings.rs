//! Calls that arrive in the middle of another store's transaction.

use std::time::Duration;

use lock_core::{Attempt, BreakMode, Claim, LockStore, RaiseOutcome, Share};
use lock_mysql::MySqlStore;
use lock_testkit::fixture::retry;
use lock_testkit::{equal, eventually};

use crate::fixture::{LONG_TTL, grant, grant_eventually, name, request, session};
use crate::gate::Gate;
use crate::scene::{Ending, Scene, TWO, convert, new_claim, rival_of};

async fn prune(store: &MySqlStore) {
    retry(|| store.prune(Duration::ZERO)).await;
}

/// Takes the lock `job`, lets it expire so that it can be pruned, and returns its token.
async fn take_turn(scene: &Scene, store: &MySqlStore) -> u64 {
    let claim = Claim::new(name("job"), LONG_TTL);
    let token = grant_eventually(store, &claim).await;
    scene.run("update {t} set expires_at = '2000-01-01' where name = 'job'").await;
    token.number()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn share_counts_while_it_is_being_granted() {
    for (share, wanted) in [(TWO, TWO), (Share::Read, Share::Write)] {
        let scene = Scene::new().await;
        let claim = new_claim(share, "in progress");
        if share == TWO {
            grant(&*scene.store, &rival_of(&claim, TWO)).await;
        }
        let rival = rival_of(&claim, wanted);
        let gate = Gate::before(&scene.table, "insert on {t}_shares", "true").await;
        let (_, attempt) = gate.interleave(grant(&*scene.store, &claim), request(&*scene.other, &rival)).await;
        assert!(matches!(attempt, Attempt::Held(_)), "{wanted} was granted beside {share}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upgrade_sees_a_reader_that_is_being_granted() {
    let scene = Scene::new().await;
    let first = new_claim(Share::Read, "upgrading");
    let token = grant(&*scene.other, &first).await;
    let second = rival_of(&first, Share::Read);
    let gate = Gate::before(&scene.table, "insert on {t}_shares", "true").await;
    let upgrade = convert(&scene.other, &first, &token, Share::Write);
    let (_, upgraded) = gate.interleave(grant(&*scene.store, &second), upgrade).await;
    assert_eq!(upgraded, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_holder_sees_the_run_that_was_being_recorded() {
    let scene = Scene::new().await;
    let claim = new_claim(Share::Lock, "job");
    let job = claim.name();
    grant(&*scene.store, &claim).await;
    let seen = scene.seen(&claim).await;

    let gate = Gate::before(&scene.table, "insert on {t}_shares", "true").await;
    let record = scene.store.run_store().unwrap().replace_runs(job, Some(&claim), None, Some("started"));
    let take_over = async {
        retry(|| scene.other.break_lock(job, &seen, BreakMode::Now)).await;
        grant(&*scene.other, &rival_of(&claim, Share::Lock)).await;
        scene.other.run_store().unwrap().read_runs(job).await.unwrap()
    };
    let (is_recorded, found) = gate.interleave(record, take_over).await;
    assert!(is_recorded.unwrap());
    assert!(found.is_some(), "the run was recorded after the next holder had found none");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eviction_uses_a_token_above_concurrent_raises() {
    for share in [Share::Lock, Share::Read] {
        let scene = Scene::new().await;
        let third = scene.table.open().await;
        let claim = new_claim(share, "evicted");
        grant(&*scene.store, &claim).await;
        let seen = scene.seen(&claim).await;
        let raise =
            async |store: &MySqlStore, number| retry(|| store.token_raiser().unwrap().raise(&claim, number)).await;

        // The eviction queues for the row between two raises. The second gets in as soon as the eviction unlocks it.
        let gate = Gate::before(&scene.table, "update on {t}", "true").await;
        let (_, eviction, second, ()) = tokio::join!(
            raise(&scene.store, 100),
            gate.run_after(0, retry(|| scene.other.break_lock(claim.name(), &seen, BreakMode::Now))),
            gate.run_after(1, raise(&third, 200)),
            gate.open_after(2),
        );
        let highest = if second == RaiseOutcome::Raised { 200 } else { 100 };
        let used = eviction.unwrap().token.unwrap();
        assert!(used.number() > highest, "{share}: {used} was used after a raise to {highest}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_row_repeats_no_token_that_is_pruned_during_its_insert() {
    let scene = Scene::new().await;
    // The first insert into a table also updates the meta row, and so locks it anyway.
    grant(&*scene.store, &new_claim(Share::Lock, "first")).await;
    let gate = Gate::before(&scene.table, "insert on {t}", "true").await;
    let overtake = async {
        let token = take_turn(&scene, &scene.other).await;
        prune(&scene.other).await;
        token
    };
    let (later, earlier) = gate.interleave(take_turn(&scene, &scene.store), overtake).await;
    assert_ne!(later, earlier, "a token was issued twice");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pruning_keeps_a_token_that_is_issued_after_it_chose_the_floor() {
    let scene = Scene::new().await;
    take_turn(&scene, &scene.other).await;
    let gate = Gate::before(&scene.table, "update on {t}_meta", "true").await;
    let ((), last) = gate.interleave(prune(&scene.store), take_turn(&scene, &scene.other)).await;
    let next = take_turn(&scene, &scene.other).await;
    assert!(next > last, "{next} after {last}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_name_never_looks_expired_during_pruning() {
    let scene = Scene::new().await;
    for one in ["a", "b"] {
        grant(&*scene.store, &Claim::new(name(one), LONG_TTL).with_share(Share::Read)).await;
    }
    // Pruning has moved the expiry of both names back, and is restoring that of the first.
    let gate = Gate::before(&scene.table, "update on {t}", "new.expires_at > old.expires_at").await;
    let lock = Claim::new(name("b"), LONG_TTL);
    let ((), attempt) = gate.interleave(prune(&scene.store), request(&*scene.other, &lock)).await;
    assert!(matches!(attempt, Attempt::Held(_)), "the lock was granted despite a reader");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pruning_does_not_free_a_name_that_has_just_become_shared() {
    let scene = Scene::new().await;
    for (one, share) in [("a", Share::Read), ("b", Share::Lock)] {
        let claim = Claim::new(name(one), LONG_TTL).with_share(share);
        grant(&*scene.store, &claim).await;
        scene.end(&claim, Ending::Release).await;
    }
    // The statement that frees the first name has its snapshot, in which the second has no reader.
    let gate = Gate::before(&scene.table, "update on {t}", "new.state = 'free'").await;
    let reader = Claim::new(name("b"), LONG_TTL).with_share(Share::Read);
    gate.interleave(prune(&scene.store), grant(&*scene.other, &reader)).await;
    scene.assert_excludes(&reader).await;
}

/// A missing row cannot be locked, and a read that finds none leaves the session's variables as they were.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_that_found_no_row_leaves_a_new_holder_alone() {
    let scene = Scene::new().await;
    let server = &scene.table.server;
    let shares = format!("{}_shares", scene.table.name);
    let earlier = new_claim(Share::Write, "earlier");
    for case in ["after a free name", "after its own name"] {
        grant(&*scene.store, &earlier).await;
        let writer = new_claim(Share::Write, case);
        // The request stops where it counts the shares. A plain lock does not need that table.
        let blocker = session(server, &format!("lock tables {shares} write")).await;
        let overtake = async {
            let waiting = format!(
                "select count(*) from information_schema.processlist
                 where state like 'Waiting for table%' and info like '%`{shares}`%'"
            );
            eventually("the blocked request", async || equal(server.sql(&waiting), "1")).await;
            let holder = Claim::new(writer.name().clone(), 10 * LONG_TTL);
            grant(&*scene.other, &holder).await;
            drop(blocker);
            holder
        };
        let (attempt, holder) = tokio::join!(request(&*scene.store, &writer), overtake);
        assert!(matches!(attempt, Attempt::Held(_)), "{case}: {attempt:?}");
        scene.pass_time(&holder, 2 * LONG_TTL).await;
        scene.assert_excludes(&holder).await;
    }
}
