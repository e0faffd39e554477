//! One holder with several leases, in turn or at once.

use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Attempt, Claim, Clock, Holder, LockStore, ReleaseOutcome, RenewalBatch, RenewalOutcome, Share};
use lock_testkit::bounded;

use crate::fixture::{LONG_TTL, Table, grant, locks, name};
use crate::scene::{ONE, TWO};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_release_leaves_a_newer_lease_of_its_holder() {
    let table = Table::new().await;
    let store = table.open().await;
    let mut late = Vec::new();
    // Enough locks for their releases to be batched.
    for (index, share) in [Share::Read, TWO].into_iter().chain([Share::Lock; 8]).enumerate() {
        let old = Claim::new(name(&format!("job {index}")), LONG_TTL).with_share(share);
        old.set_token(Some(grant(&*store, &old).await.number()));
        assert_eq!(store.release(&old, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
        grant(&*store, &old.for_member(false)).await;
        late.push(old);
    }
    for linger in [Duration::ZERO, LONG_TTL] {
        for outcome in join_all(late.iter().map(|old| store.release(old, linger))).await {
            assert_eq!(outcome.unwrap(), ReleaseOutcome::NotHeld);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_holder_is_not_granted_an_exclusive_lease() {
    let table = Table::new().await;
    let store = table.open().await;
    for (held, wanted) in [(Share::Read, Share::Lock), (Share::Read, Share::Write), (TWO, ONE)] {
        let shared = Claim::new(name(&format!("job {wanted}")), LONG_TTL).with_share(held);
        grant(&*store, &shared).await;
        let attempt = store.request(&shared.for_member(false).with_share(wanted)).await.unwrap();
        assert!(matches!(attempt, Attempt::Held(_)), "{wanted}: {attempt:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_is_not_renewed_by_its_holders_lease_on_another_name() {
    let table = Table::new().await;
    let store = table.open().await;
    let (held, lost) = (Claim::new(name("held"), LONG_TTL), Claim::new(name("lost"), LONG_TTL));
    grant(&*store, &held).await;
    grant(&*store, &lost).await;
    table.server.sql(&format!("update {} set holder = unhex('{}')", table.name, held.holder()));
    let batch = RenewalBatch::new(&Clock::system(), [lost, held]);
    store.renew(&batch).await.unwrap();
    let outcomes: Vec<_> = batch.iter().map(|entry| entry.outcome()).collect();
    assert_eq!(outcomes, [Some(RenewalOutcome::NotHeld), Some(RenewalOutcome::HeldFor(LONG_TTL))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_lease_is_noticed_although_its_holder_renews_another_name() {
    let table = Table::new().await;
    let locks = locks(&table.open().await);
    let holder = Holder::fresh();
    // Both leases are due at the same time, so one statement renews them.
    let acquire = |job| locks.lock(job).ttl(Duration::from_secs(6)).as_holder(holder).acquire();
    let (_kept, lost) = tokio::try_join!(acquire("kept"), acquire("lost")).unwrap();
    table.server.sql(&format!("update {} set state = 'free' where name = 'lost'", table.name));
    bounded("the loss", lost.lost()).await;
}
