//! Requesting a lease.

use std::time::Duration;

use lock_core::{Attempt, Claim, Error, ErrorKind, Result};
use tokio::time::sleep;

use crate::protocol::Dialect;

const MAX_PAUSE_MS: u64 = 10;

/// Requests a lease, and repeats the request while other transactions are changing the name.
pub async fn request<D: Dialect>(dialect: &D, claim: &Claim) -> Result<Attempt> {
    let limit = D::max_requests(claim);
    for tried in 0..limit {
        if let Some(attempt) = dialect.request(claim, tried + 1 == limit).await? {
            return Ok(attempt);
        }
        if tried > 1 {
            sleep(Duration::from_millis(tried.min(MAX_PAUSE_MS))).await;
        }
    }
    let text = format!("{}: \"{}\" changed during each of {limit} requests; try again", D::NAME, claim.name());
    Err(Error::refused(ErrorKind::Unavailable, text))
}
