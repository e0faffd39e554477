//! A lease is identified by its holder and its token.

use std::time::Duration;

use lock_core::{Claim, LockStore, ReleaseOutcome, Share};

use crate::fixture::{LONG_TTL, Table, grant, init, locks, name, open_any};
use crate::scene::permit;

/// Grants and releases a lease, and grants the same holder a newer one.
async fn grant_twice(store: &dyn LockStore, claim: &Claim) -> u64 {
    let old = grant(store, claim).await.number();
    store.release(claim, Duration::ZERO).await.unwrap();
    let new = grant(store, claim).await.number();
    claim.set_token(Some(old));
    new
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_release_keeps_the_holders_newer_lease() {
    let table = Table::new().await;
    let store = table.open().await;
    let cases = [Share::Lock, Share::Write, Share::Read, permit(2)].map(|share| {
        [Duration::ZERO, LONG_TTL]
            .map(|linger| (Claim::new(name(&format!("{share:?} {linger:?}")), LONG_TTL).with_share(share), linger))
    });
    let mut releases = tokio::task::JoinSet::new();
    let mut leases = Vec::new();
    for (claim, linger) in cases.into_iter().flatten() {
        leases.push((grant_twice(&*store, &claim).await, claim.clone(), linger));
        assert_eq!(store.release(&claim, linger).await.unwrap(), ReleaseOutcome::NotHeld, "{claim:?}");
    }
    // Concurrent releases use the batch statements.
    for (_, claim, linger) in leases.iter().cycle().take(4 * leases.len()).cloned() {
        let store = store.clone();
        releases.spawn(async move { store.release(&claim, linger).await.unwrap() });
    }
    assert!(releases.join_all().await.iter().all(|outcome| *outcome == ReleaseOutcome::NotHeld));
    for (token, claim, linger) in leases {
        claim.set_token(Some(token));
        assert_eq!(store.release(&claim, linger).await.unwrap(), ReleaseOutcome::Held, "{claim:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_release_leaves_a_newer_advisory_lock_alone() {
    let table = Table::new().await;
    let url = format!("{}_advisory&mode=advisory&key_form=sqlx", table.url(""));
    init(&url).await.unwrap();
    let (store, claim) = (open_any(&url).await.unwrap(), Claim::new(name(&table.name), LONG_TTL));
    assert!(store.guarantees().limits.ends_with_process);
    let token = grant_twice(&*store, &claim).await;
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
    claim.set_token(Some(token));
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reader_is_not_granted_an_exclusive_lock() {
    let table = Table::new().await;
    let store = table.open().await;
    let locks = locks(&store);
    let reader = locks.rw_lock("job").write().await.unwrap().downgrade().await.unwrap();
    let _other = locks.rw_lock("job").read().await.unwrap();
    assert!(locks.lock("job").as_holder(reader.holder()).try_acquire().await.unwrap().is_none());
}
