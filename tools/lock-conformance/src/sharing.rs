//! Steps for cases in which several holders share a name.

use std::num::NonZeroU32;
use std::sync::Arc;

use lock_core::{Claim, HeldBy, LockName, LockStore, Share, Space};

use crate::context::{Context, RequestOutcome};
use crate::ensure::{CaseResult, ensure};
use crate::factory::Failure;

/// The share of one permit with this limit.
pub(crate) const fn permit_of(permits: u32) -> Share {
    Share::Permit(NonZeroU32::new(permits).expect("BUG: a semaphore has a permit"))
}

/// Returns true if the shares are equivalent. A lock and a writer have the same guarantees, and not every store
/// distinguishes them.
fn is_equivalent(one: Share, other: Share) -> bool {
    (one.space(), one.limit()) == (other.space(), other.limit())
}

impl Context {
    /// A claim with the long TTL for this share.
    pub(crate) fn claim_of(&self, name: &LockName, share: Share) -> Claim {
        self.claim(name).with_share(share)
    }

    /// A queueing claim with the long TTL for this share.
    pub(crate) fn queueing_claim_of(&self, name: &LockName, share: Share) -> Claim {
        self.queueing_claim(name).with_share(share)
    }

    /// A claim with the short TTL for this share.
    pub(crate) fn short_claim_of(&self, name: &LockName, share: Share) -> Claim {
        self.short_claim(name).with_share(share)
    }

    /// Requests one share after the other for new claims, which must all be granted.
    pub(crate) async fn expect_all_granted(
        &self,
        store: &Arc<dyn LockStore>,
        name: &LockName,
        shares: &[Share],
    ) -> Result<Vec<Claim>, Failure> {
        let claims: Vec<Claim> = shares.iter().map(|share| self.claim_of(name, *share)).collect();
        for claim in &claims {
            self.expect_granted(store, claim).await?;
        }
        Ok(claims)
    }

    /// Checks that the store shows exactly these claims of one name as its holders, each with its
    /// share; returns them in the order of the claims.
    pub(crate) async fn expect_holders(
        &self,
        store: &Arc<dyn LockStore>,
        claims: &[&Claim],
    ) -> Result<Vec<HeldBy>, Failure> {
        let (name, space) = (claims[0].name(), claims[0].share().space());
        let shown = store.inspect(name, space).await?;
        let mut holders = Vec::new();
        for claim in claims {
            let by = shown.iter().find(|by| by.holder == Some(claim.holder()) && !by.vacant);
            let by = by.ok_or_else(|| format!("a holder of \"{name}\" is not shown: {shown:?}").into());
            let by = self.while_valid(claim, by)?;
            ensure!(is_equivalent(by.share, claim.share()), "a holder of {} is shown with {}", claim.share(), by.share);
            holders.push(by.clone());
        }
        ensure!(shown.len() == claims.len(), "\"{name}\" has {} holders, and is shown with {shown:?}", claims.len());
        Ok(holders)
    }

    /// Checks that the name has no holder in this space: a newcomer gets it at once, and alone.
    pub(crate) async fn expect_unshared(
        &self,
        store: &Arc<dyn LockStore>,
        name: &LockName,
        space: Space,
    ) -> CaseResult {
        let by = store.inspect(name, space).await?;
        ensure!(by.is_empty(), "\"{name}\" should be free, but is shown as held: {by:?}");
        let alone = self.claim_of(name, if space == Space::Locks { Share::Write } else { permit_of(1) });
        self.expect_granted(store, &alone).await?;
        self.release_held(store, &alone).await
    }

    /// Sends the requests of all claims at once, over these handles in turn; returns the claims
    /// that were granted.
    pub(crate) async fn request_at_once(
        self: &Arc<Context>,
        handles: &[Arc<dyn LockStore>],
        claims: Vec<Claim>,
    ) -> Result<Vec<Claim>, Failure> {
        let requests: Vec<_> = (claims.into_iter().zip(handles.iter().cycle().cloned()))
            .map(|(claim, store)| {
                let cx = self.clone();
                tokio::spawn(async move {
                    let answer = cx.request(&store, &claim).await?;
                    Ok::<_, Failure>(matches!(answer, RequestOutcome::Granted(_)).then_some(claim))
                })
            })
            .collect();
        let mut granted = Vec::new();
        for answer in requests {
            granted.extend(answer.await??);
        }
        Ok(granted)
    }
}
