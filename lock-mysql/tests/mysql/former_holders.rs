//! Calls that arrive after their lease has ended or changed.

use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::{BreakMode, Claim, FencingToken, LockStore, RaiseOutcome, ReleaseOutcome, RenewalOutcome, Share};

use crate::fixture::{LONG_TTL, grant};
use crate::scene::{Ending, ONE, ROUTES, SHARES, Scene, TWO, convert, new_claim, renew, rival_of};

/// Checks that every call that needs the claim's lease is refused, and changes no lease of its name.
async fn assert_holds_nothing(scene: &Scene, claim: &Claim, token: &FencingToken) {
    let store = &*scene.store;
    let name = claim.name();
    let before = scene.leases(claim).await;

    assert_eq!(renew(store, &[claim]).await, [RenewalOutcome::NotHeld], "{name}");
    assert_eq!(store.token_raiser().unwrap().raise(claim, 1_000).await.unwrap(), RaiseOutcome::Refused, "{name}");
    assert!(!store.publisher().unwrap().publish(claim, b"late").await.unwrap(), "{name}: published");
    for to in [Share::Read, Share::Write] {
        assert_eq!(convert(store, claim, token, to).await, None, "{name}: converted to {to}");
    }
    let has_written = store.run_store().unwrap().replace_runs(name, Some(claim), None, Some("late")).await.unwrap();
    assert!(!has_written, "{name}: wrote a run record");
    assert_eq!(store.release(claim, LONG_TTL).await.unwrap(), ReleaseOutcome::NotHeld, "{name}");
    for route in ROUTES {
        let outcome = route.call(claim, async |claim| store.release(claim, Duration::ZERO).await.unwrap()).await;
        assert_eq!(outcome, ReleaseOutcome::NotHeld, "{name}: {route:?}");
    }
    assert_eq!(scene.leases(claim).await, before, "{name}: a refused call changed a lease");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn former_holder_changes_nothing() {
    let scene = Scene::new().await;
    for share in SHARES {
        for ending in Ending::FREEING.into_iter().chain(Ending::BLOCKING) {
            let claim = new_claim(share, ending);
            let token = grant(&*scene.store, &claim).await;
            scene.end(&claim, ending).await;
            assert_holds_nothing(&scene, &claim, &token).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn former_holder_cannot_use_its_successors_lease() {
    let scene = Scene::new().await;
    for share in SHARES {
        let claim = new_claim(share, "succeeded");
        grant(&*scene.store, &claim).await;
        scene.end(&claim, Ending::Release).await;
        let token = grant(&*scene.other, &rival_of(&claim, share)).await;
        assert_holds_nothing(&scene, &claim, &token).await;
    }
}

/// An application can supply one holder ID for several names.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_is_independent_of_its_holders_other_names() {
    let scene = Scene::new().await;
    for share in [Share::Lock, Share::Read] {
        let claim = new_claim(share, "one of two");
        let beside = new_claim(share, "beside");
        let token = grant(&*scene.store, &beside).await;
        scene.update(&beside, &format!("holder = unhex('{}')", claim.holder())).await;
        let before = scene.leases(&beside).await;

        assert_holds_nothing(&scene, &claim, &token).await;
        // One batch then has the other lease's name and its holder, but in different entries.
        let stranger = rival_of(&beside, share);
        let releases = [&stranger, &claim].repeat(3).into_iter().map(|one| scene.store.release(one, Duration::ZERO));
        try_join_all(releases).await.unwrap();
        assert!(scene.fence(&claim, &token).await.is_none(), "{share}: the fence admitted another name's lease");
        for ending in Ending::FREEING.into_iter().chain(Ending::BLOCKING) {
            // The second request extends the lease.
            for _ in 0..2 {
                grant(&*scene.store, &claim).await;
            }
            scene.end(&claim, ending).await;
            scene.pass_time(&claim, 2 * LONG_TTL).await;
        }
        // Otherwise the next grant removes the ended share in the background. While that keeps its row locked, the
        // upgrade can be refused.
        scene.run("delete from {t}_shares where expires_at <= utc_timestamp(6)").await;
        let token = grant(&*scene.store, &claim).await;
        let token = convert(&scene.store, &claim, &token, Share::Write).await.unwrap();
        convert(&scene.store, &claim, &token, Share::Read).await.unwrap();
        assert_eq!(scene.leases(&beside).await, before, "{share}: a lease of another name has changed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reader_becomes_a_writer_only_by_an_upgrade_of_its_current_token() {
    let scene = Scene::new().await;
    let claim = new_claim(Share::Read, "late upgrade");
    let first = grant(&*scene.store, &claim).await;
    let second = convert(&scene.store, &claim, &first, Share::Write).await.unwrap();
    convert(&scene.store, &claim, &second, Share::Read).await.unwrap();

    assert_eq!(convert(&scene.store, &claim, &first, Share::Write).await, None);
    scene.assert_refused(&claim.for_member(false).with_share(Share::Write)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn breaking_a_writer_that_has_downgraded_keeps_the_other_readers() {
    let scene = Scene::new().await;
    let writer = new_claim(Share::Write, "downgraded");
    let token = grant(&*scene.store, &writer).await;
    let seen = scene.seen(&writer).await;
    convert(&scene.store, &writer, &token, Share::Read).await.unwrap();
    let reader = rival_of(&writer, Share::Read);
    grant(&*scene.store, &reader).await;

    scene.other.break_lock(writer.name(), &seen, BreakMode::Now).await.unwrap().unwrap();
    scene.assert_excludes(&reader).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_and_permits_are_not_converted_into_each_other() {
    let scene = Scene::new().await;
    for (from, to) in [(TWO, Share::Write), (Share::Write, TWO), (Share::Read, ONE)] {
        let claim = new_claim(from, to);
        let token = grant(&*scene.store, &claim).await;
        assert_eq!(convert(&scene.store, &claim, &token, to).await, None, "{from} became {to}");
    }
}
