//! What a store with a queue needs to know about a claim, and to tell it.

use crate::contract::Claim;
use crate::types::{Error, LockName};

/// The error that a store returns to a waiter whose queue entry an operator has evicted. It is not retryable.
pub fn evicted_waiter(name: &LockName) -> Error {
    Error::evicted(format!("the wait for \"{name}\" was ended by an operator, who evicted it from the queue"))
}

/// Returns true if the caller supplied the claim's holder, so that the store may have traces of earlier claims.
pub fn reuses_holder(claim: &Claim) -> bool {
    claim.reuses_holder()
}
