//! Upgrading and downgrading a lease in two stores.
//!
//! The conversions of one lease take turns. An upgrade succeeds only if both stores grant it; otherwise the new store's
//! part is downgraded again. If that downgrade is interrupted, it could undo a later upgrade, so the lease is never
//! upgraded again.

use async_trait::async_trait;

use super::Moving;
use super::parts::Conversion;
use super::sides::Side;
use crate::contract::{Claim, Converter, Lease};
use crate::types::{FencingToken, Result, Share};

#[async_trait]
impl Converter for Moving {
    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        // The guard's number is the old store's, but it has one only if both stores issue tokens.
        let old_token = if self.guarantees.tokens_survive.is_some() { Some(token) } else { None };
        let mut conversion = self.parts(claim).conversion.lock().await;
        if to.is_exclusive() {
            self.upgrade(claim, old_token, to, &mut conversion).await
        } else {
            self.downgrade(claim, old_token, to).await
        }
    }
}

impl Moving {
    async fn downgrade(&self, claim: &Claim, old_token: Option<u64>, to: Share) -> Result<Option<Lease>> {
        // The old store goes first, because it refuses a late call by its token.
        if self.convert_part(claim, Side::Old, old_token, to).await?.is_none() {
            return Ok(None);
        }
        self.convert_part(claim, Side::New, None, to).await
    }

    async fn upgrade(
        &self,
        claim: &Claim,
        old_token: Option<u64>,
        to: Share,
        conversion: &mut Conversion,
    ) -> Result<Option<Lease>> {
        if !conversion.may_be_downgraded {
            // The new store goes first, so that a refused upgrade leaves the guard's token unchanged. If that store
            // applies a delayed copy of this call afterwards, the reader keeps other readers out until its release.
            if self.convert_part(claim, Side::New, None, to).await?.is_none() {
                return Ok(None);
            }
            if let Some(lease) = self.convert_part(claim, Side::Old, old_token, to).await? {
                return Ok(Some(lease));
            }
        }
        let old_share = self.parts(claim).claim(Side::Old).share();
        if !old_share.is_exclusive() {
            let was_interrupted = conversion.may_be_downgraded;
            // Set before the call, so that it stays set after an error or a dropped future.
            conversion.may_be_downgraded = true;
            self.convert_part(claim, Side::New, None, Share::Read).await?;
            conversion.may_be_downgraded = was_interrupted;
        }
        Ok(None)
    }

    /// Converts one part, by default with its last known token. The result has the tokens of both parts.
    async fn convert_part(&self, claim: &Claim, side: Side, token: Option<u64>, to: Share) -> Result<Option<Lease>> {
        let parts = self.parts(claim);
        let part = parts.get(side);
        let Some(converter) = self.stores[side].converter() else { return Ok(None) };
        let last_known = part.token.as_ref().map(FencingToken::number);
        let token = token.or(last_known).unwrap_or_default();

        // Noted before the call, so that a release finds the lease under either share.
        part.claim.converting_to(to);
        if to.is_exclusive() {
            // An upgrade takes a new number, even if its response is lost.
            part.claim.set_token(None);
        }
        let Some(lease) = converter.convert(&part.claim, token, to).await? else { return Ok(None) };
        part.claim.converted_to(to);
        parts.set_token(side, lease.token);
        Ok(Some(Lease::new(lease.ttl, parts.token(), lease.retention)))
    }
}
