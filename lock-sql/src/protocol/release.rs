//! Releasing a lease.

use std::time::Duration;

use lock_core::kit::sql::{Home, row_name_of};
use lock_core::{Claim, Holder, ReleaseOutcome, Result};

use crate::client::Response as _;
use crate::layout::record::to_micros;
use crate::protocol::Dialect;
use crate::protocol::claim::may_have_mark;
use crate::protocol::entry::leave;

/// Releases the claim's lease or mark, and its queue entry.
pub async fn release<D: Dialect>(dialect: &D, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
    let outcome = release_lease(dialect, claim, linger).await?;
    // Last, so that the next waiter does not find the mark.
    leave(dialect, claim).await?;
    Ok(outcome)
}

/// Releases the claim's lease from whichever table has it, or else removes its mark.
async fn release_lease<D: Dialect>(dialect: &D, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
    for home in Home::of(claim) {
        let was_held = match home {
            Home::Name if linger.is_zero() => dialect.release_name(claim).await?,
            Home::Name => release_lingering(dialect, claim, linger).await?,
            Home::Share => dialect.release_share(claim, linger).await?,
        };
        if was_held {
            return Ok(ReleaseOutcome::Held);
        }
    }
    // A grant removes the mark, so only a claim that gives up still has one.
    if may_have_mark(claim) {
        dialect.remove_mark(claim).await?;
    }
    Ok(ReleaseOutcome::NotHeld)
}

async fn release_lingering<D: Dialect>(dialect: &D, claim: &Claim, linger: Duration) -> Result<bool> {
    let (name, token) = (row_name_of(claim), claim.token().unwrap_or(u64::MAX));
    let values = [name.into(), claim.holder().into(), token.into(), to_micros(linger).into(), Holder::fresh().into()];
    dialect.run(&dialect.statements().release_lingering, &values).await?.changed()
}
