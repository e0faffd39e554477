//! Publishing a value.

use lock_core::kit::sql::{Home, row_name_of};
use lock_core::{Claim, Result};

use crate::client::Response as _;
use crate::protocol::Dialect;

/// Replaces the holder's published value, and returns whether it holds the lease.
pub async fn publish<D: Dialect>(dialect: &D, claim: &Claim, value: &[u8]) -> Result<bool> {
    let values = [row_name_of(claim).into(), claim.holder().into(), D::published(claim, value)];
    for home in Home::of(claim) {
        if dialect.run(&dialect.statements().of(*home).publish, &values).await?.changed()? {
            return Ok(true);
        }
    }
    Ok(false)
}
