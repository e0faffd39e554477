//! Raising a token, for a quorum.

use lock_core::kit::sql::{Home, row_name_of};
use lock_core::{Claim, Error, ErrorKind, RaiseOutcome, Result};

use crate::client::Response as _;
use crate::protocol::Dialect;

/// Raises the token of a held lease to `number`.
pub async fn raise<D: Dialect>(dialect: &D, claim: &Claim, number: u64) -> Result<RaiseOutcome> {
    if number >= i64::MAX.unsigned_abs() {
        return Err(Error::refused(ErrorKind::Protocol, format!("token {number} is too large for the lease table")));
    }
    let values = [row_name_of(claim).into(), claim.holder().into(), number.into()];
    for home in Home::of(claim) {
        if dialect.run(&dialect.statements().of(*home).raise, &values).await?.changed()? {
            return Ok(RaiseOutcome::Raised);
        }
    }
    Ok(RaiseOutcome::Refused)
}
