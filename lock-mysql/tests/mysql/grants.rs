//! Each statement that grants or extends a lease, on a name in each state.

use std::time::Duration;

use lock_core::{Attempt, BreakMode, Claim, LockStore, RaiseOutcome, RenewalOutcome, Share};

use crate::fixture::{LONG_TTL, grant, request};
use crate::scene::{Ending, ONE, ROUTES, SHARES, Scene, TWO, conflicting, convert, new_claim, renew, rival_of};

/// A lease survives this time once, but not twice.
const MOST_OF_THE_TTL: Duration = Duration::from_secs(LONG_TTL.as_secs() * 3 / 5);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_name_refuses_rivals_and_its_former_holder() {
    let scene = Scene::new().await;
    for share in SHARES {
        for ending in Ending::BLOCKING {
            let claim = new_claim(share, ending);
            grant(&*scene.store, &claim).await;
            scene.end(&claim, ending).await;
            scene.assert_excludes(&claim).await;

            // Without a waiting writer's mark, a former reader could simply get a new share.
            scene.run("update {t} set wanted_by = 'writer', wanted_until = '2999-01-01'").await;
            scene.assert_refused(&claim).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_lease_has_a_higher_token_and_fences_out_the_last() {
    let scene = Scene::new().await;
    for share in SHARES {
        for ending in Ending::FREEING {
            for route in ROUTES {
                let claim = new_claim(share, (ending, route));
                let token = route.grant(&scene.store, &claim).await;
                let used = scene.end(&claim, ending).await;
                let next = route.grant(&scene.other, &rival_of(&claim, conflicting(share)[0])).await;
                assert!(next > used, "\"{}\": {next} after {used}", claim.name());
                for token in [token, next] {
                    assert!(scene.fence(&claim, &token).await.is_none(), "\"{}\": {token} passed", claim.name());
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returning_holder_gets_a_higher_token() {
    let scene = Scene::new().await;
    for share in SHARES {
        for route in ROUTES {
            let claim = new_claim(share, route);
            let first = grant(&*scene.store, &claim).await;
            scene.end(&claim, Ending::FencedRelease).await;
            let second = route.grant(&scene.other, &claim).await;
            assert!(second > first, "\"{}\": {second} after {first}", claim.name());
            assert!(scene.fence(&claim, &first).await.is_none(), "\"{}\": {first} passed", claim.name());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grant_and_repeated_request_last_the_full_ttl() {
    let scene = Scene::new().await;
    for share in SHARES {
        for route in ROUTES {
            let claim = new_claim(share, route);
            let token = route.grant(&scene.store, &claim).await;
            scene.pass_time(&claim, MOST_OF_THE_TTL).await;
            scene.assert_excludes(&claim).await;

            assert_eq!(route.grant(&scene.store, &claim).await, token, "{}", claim.name());
            scene.pass_time(&claim, MOST_OF_THE_TTL).await;
            scene.assert_excludes(&claim).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_that_is_repeated_during_a_fenced_transaction_lasts_the_full_ttl() {
    let scene = Scene::new().await;
    for share in SHARES {
        for route in ROUTES {
            let claim = new_claim(share, route);
            let token = route.grant(&scene.store, &claim).await;
            scene.pass_time(&claim, MOST_OF_THE_TTL).await;

            // A rival's request locks the same fence row, but only for a moment.
            let transaction = scene.fence(&claim, &token).await.unwrap();
            assert_eq!(route.grant(&scene.store, &claim).await, token, "{}", claim.name());
            transaction.commit().await.unwrap();
            scene.pass_time(&claim, MOST_OF_THE_TTL).await;
            scene.assert_excludes(&claim).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conversion_and_later_extensions_last_the_full_ttl() {
    let scene = Scene::new().await;
    for (from, to) in [(Share::Read, Share::Write), (Share::Write, Share::Read)] {
        let claim = new_claim(from, "converted");
        let token = grant(&*scene.store, &claim).await;
        scene.pass_time(&claim, MOST_OF_THE_TTL).await;
        let token = convert(&scene.store, &claim, &token, to).await.unwrap();
        let converted = claim.for_member(false).with_share(to);
        scene.fence(&converted, &token).await.expect("the fence refused the holder").commit().await.unwrap();
        scene.pass_time(&claim, MOST_OF_THE_TTL).await;
        scene.assert_excludes(&converted).await;

        assert_eq!(renew(&*scene.store, &[&converted]).await, [RenewalOutcome::HeldFor(LONG_TTL)]);
        scene.pass_time(&claim, MOST_OF_THE_TTL).await;
        scene.assert_excludes(&converted).await;

        // Either kind of lease satisfies its holder's request to read.
        grant(&*scene.store, &claim.for_member(false).with_share(Share::Read)).await;
        scene.pass_time(&claim, MOST_OF_THE_TTL).await;
        scene.assert_excludes(&converted).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_lease_does_not_shorten_a_long_one() {
    let scene = Scene::new().await;
    let long = new_claim(Share::Read, "long");
    let short = Claim::new(long.name().clone(), LONG_TTL / 2).with_share(Share::Read);
    for claim in [&long, &short] {
        grant(&*scene.store, claim).await;
    }
    renew(&*scene.store, &[&short, &long]).await;
    grant(&*scene.store, &short).await;
    scene.pass_time(&long, MOST_OF_THE_TTL).await;
    scene.assert_excludes(&long).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fenced_transaction_outlasts_its_lease() {
    let scene = Scene::new().await;
    for share in SHARES {
        let claim = new_claim(share, "fenced");
        let token = grant(&*scene.store, &claim).await;
        let transaction = scene.fence(&claim, &token).await.unwrap();
        scene.end(&claim, Ending::Expiry).await;
        scene.assert_excludes(&claim).await;
        transaction.commit().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_whose_turn_has_come_is_refused_if_it_was_overtaken() {
    let scene = Scene::new().await;
    // This user may not use the queue.
    let unqueued = scene.table.open().await;
    for (share, overtaking) in
        [(Share::Lock, Share::Lock), (Share::Lock, Share::Read), (Share::Read, Share::Lock), (ONE, TWO)]
    {
        let first = new_claim(overtaking, share);
        grant(&*scene.store, &first).await;
        let waiter = Claim::queueing(first.name().clone(), LONG_TTL).with_share(share);
        let Attempt::Held(held) = request(&*scene.other, &waiter).await else { panic!("a held name was granted") };
        scene.end(&first, Ending::Release).await;
        scene.other.wait(&waiter, &held).await.unwrap();

        // As if the waiter's mark had lapsed, which would keep a reader out.
        scene.run("update {t} set wanted_by = null").await;
        grant(&*unqueued, &rival_of(&first, overtaking)).await;
        scene.assert_refused(&waiter).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raising_a_share_never_lowers_a_token() {
    let scene = Scene::new().await;
    let raiser = scene.store.token_raiser().unwrap();
    let high = new_claim(Share::Read, "raised");
    let low = rival_of(&high, Share::Read);
    for claim in [&high, &low] {
        grant(&*scene.store, claim).await;
    }
    assert_eq!(raiser.raise(&high, 1_000).await.unwrap(), RaiseOutcome::Raised);
    assert_eq!(raiser.raise(&high, 999).await.unwrap(), RaiseOutcome::Refused);
    assert_eq!(raiser.raise(&low, 500).await.unwrap(), RaiseOutcome::Raised);

    let used = scene.end(&low, Ending::Break(BreakMode::Now)).await;
    assert!(used.number() > 1_000, "{used} was used after a raise to 1000");
    scene.end(&high, Ending::Release).await;
    let next = grant(&*scene.other, &rival_of(&high, Share::Lock)).await;
    assert!(next > used, "{next} after {used}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_has_the_realm_that_another_store_began() {
    let scene = Scene::new().await;
    for share in SHARES {
        let claim = new_claim(share, "realm");
        grant(&*scene.store, &claim).await;
        scene.end(&claim, Ending::Release).await;
        let realm = scene.other.new_realm().await.unwrap();
        assert_eq!(grant(&*scene.store, &rival_of(&claim, share)).await.realm(), &realm, "{share}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grant_after_a_failed_transaction_is_committed() {
    let scene = Scene::new().await;
    let claim = new_claim(Share::Lock, "after a failure");
    scene.run("create trigger {t}_fail before insert on {t}_shares for each row signal sqlstate '45000'").await;
    scene.store.request(&rival_of(&claim, Share::Read)).await.unwrap_err();
    let token = grant(&*scene.store, &claim).await;
    assert_eq!(token.number(), 1, "the failed request took effect");
    assert_eq!(scene.seen(&claim).await.token, Some(token));
}
