//! Converting a lease between reading and writing.

use lock_core::{Claim, Lease, Result, Share, Space};

use crate::protocol::Dialect;

/// Converts a lease. Permits cannot be converted.
pub async fn convert<D: Dialect>(dialect: &D, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
    if claim.share().space() != Space::Locks || to.space() != Space::Locks {
        return Ok(None);
    }
    dialect.convert(claim, token, to).await
}
