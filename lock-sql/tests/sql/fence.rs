//! What a fenced transaction blocks, and what it does not.

use std::num::NonZeroU32;
use std::time::Duration;

use lock_conformance::steps::{grant, grant_eventually, name};
use lock_core::{Attempt, Claim, Clock, LockStore, ReleaseOutcome, RenewalBatch, RenewalOutcome, Share};

use crate::application::Pool;
use crate::fixture::{LONG_TTL, Table, on_both_servers};
use crate::server::Server;

fn claim_of(share: Share) -> Claim {
    Claim::new(name("job"), LONG_TTL).with_share(share)
}

async fn renew(store: &dyn LockStore, claim: &Claim) -> Option<RenewalOutcome> {
    let batch = RenewalBatch::new(&Clock::system(), [claim.clone()]);
    store.renew(&batch).await.unwrap();
    batch.iter().next().unwrap().outcome()
}

async fn assert_refused(store: &dyn LockStore, claim: &Claim) {
    for _ in 0..3 {
        let attempt = store.request(claim).await.unwrap();
        assert!(matches!(attempt, Attempt::Held(_)), "granted during a fenced transaction: {attempt:?}");
    }
}

async fn fenced_transaction_blocks_only_a_takeover<S: Server>() {
    let table = Table::<S>::new().await;
    let (store, pool) = (&*table.open().await, Pool::connect(&table.server.url()).await);
    let check = S::fence(&table.url(""), Share::Lock).await;
    for isolation in S::ISOLATION_LEVELS {
        let claim = claim_of(Share::Lock);
        let token = grant(store, &claim).await;
        let mut transaction = pool.begin_at(isolation).await;
        assert!(transaction.passes(&check, &claim, token.number()).await.unwrap());
        assert_eq!(renew(store, &claim).await, Some(RenewalOutcome::HeldFor(LONG_TTL)), "{isolation}");
        // New rows before and after it: no gap is locked.
        for other in ["job", "jo", "job!", "joc"].map(|other| format!("{other} {isolation}")) {
            let attempt = store.request(&Claim::new(name(&other), LONG_TTL)).await.unwrap();
            assert!(matches!(attempt, Attempt::Granted(_)), "{other} is blocked: {attempt:?}");
        }
        store.release(&claim, Duration::ZERO).await.unwrap();
        let next = claim_of(Share::Lock);
        assert_refused(store, &next).await;
        transaction.commit().await.unwrap();
        assert!(grant_eventually(store, &next).await > token);
        let mut late = pool.begin_at(isolation).await;
        assert!(!late.passes(&check, &claim, token.number()).await.unwrap(), "{isolation}: stale holder admitted");
        late.rollback().await;
        store.release(&next, Duration::ZERO).await.unwrap();
    }
}

async fn fenced_share_blocks_conflicting_claims<S: Server>() {
    let table = Table::<S>::new().await;
    let (store, pool) = (&*table.open().await, Pool::connect(&table.server.url()).await);
    let [one, two] = [1, 2].map(|limit| Share::Permit(NonZeroU32::new(limit).unwrap()));
    for (share, excluded) in [(Share::Read, Share::Lock), (two, one)] {
        let (claim, check) = (claim_of(share), S::fence(&table.url(""), share).await);
        let token = grant(store, &claim).await.number();
        let mut transaction = pool.begin().await;
        assert!(transaction.passes(&check, &claim, token).await.unwrap(), "{share}");
        let mut wrong = pool.begin().await;
        assert!(!wrong.passes(&check, &claim, token + 1).await.unwrap(), "{share}: wrong token admitted");
        wrong.rollback().await;
        assert_eq!(renew(store, &claim).await, Some(RenewalOutcome::HeldFor(LONG_TTL)), "{share}");
        assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held, "{share}");

        let beside = claim_of(share);
        grant(store, &beside).await;
        store.release(&beside, Duration::ZERO).await.unwrap();
        let next = claim_of(excluded);
        assert_refused(store, &next).await;
        let is_admitted = async || {
            let mut late = pool.begin().await;
            let passes = late.passes(&check, &claim, token).await.unwrap();
            late.rollback().await;
            passes
        };
        assert!(!S::FENCE_SEES_RELEASE || !is_admitted().await, "{share}: admitted after its release");
        transaction.commit().await.unwrap();
        assert!(grant_eventually(store, &next).await.number() > token);
        assert!(!is_admitted().await, "{share}: admitted after a takeover");
        store.release(&next, Duration::ZERO).await.unwrap();
    }
}

on_both_servers! {
    fenced_transaction_blocks_only_a_takeover,
    fenced_share_blocks_conflicting_claims,
}
