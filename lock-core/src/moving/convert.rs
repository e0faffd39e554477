//! Upgrading and downgrading a lease in two stores.

use async_trait::async_trait;

use super::Moving;
use super::parts::{NEW, OLD};
use crate::contract::{Claim, Converter, Lease};
use crate::types::{FencingToken, Result, Share};

#[async_trait]
impl Converter for Moving {
    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        let parts = self.parts(claim);
        let token = self.guarantees.tokens_survive.map(|_| token);
        let mut may_be_downgraded = parts.conversion.lock().await;
        if !to.is_exclusive() {
            // The old store goes first, because it refuses a late call by its token.
            if self.convert_part(claim, OLD, token, to).await?.is_none() {
                return Ok(None);
            }
            return self.convert_part(claim, NEW, None, to).await;
        }
        // The new store goes first, so that a refused upgrade leaves the guard's token unchanged.
        if !*may_be_downgraded {
            if self.convert_part(claim, NEW, None, to).await?.is_none() {
                return Ok(None);
            }
            if let Some(lease) = self.convert_part(claim, OLD, token, to).await? {
                return Ok(Some(lease));
            }
        }
        if !parts.claim(OLD).share().is_exclusive() {
            let before = std::mem::replace(&mut *may_be_downgraded, true);
            self.convert_part(claim, NEW, None, Share::Read).await?;
            *may_be_downgraded = before;
        }
        Ok(None)
    }
}

impl Moving {
    /// Converts one part, by default with its last known token. The result has the tokens of both parts.
    async fn convert_part(&self, claim: &Claim, side: usize, token: Option<u64>, to: Share) -> Result<Option<Lease>> {
        let parts = self.parts(claim);
        let part = parts.get(side);
        let Some(converter) = self.stores[side].converter() else { return Ok(None) };
        let token = token.or(part.token.as_ref().map(FencingToken::number)).unwrap_or_default();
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
