//! The error of a wait that has reached its limit.

use std::time::Duration;

use crate::types::cause::Cause;
use crate::types::{Error, HeldBy, LockName};

/// The error for a name that was still blocked `by` this holder or waiter at the wait limit.
pub fn not_free(name: &LockName, by: HeldBy, limit: Duration) -> Error {
    let outcome =
        if limit.is_zero() { "no wait was requested".to_owned() } else { format!("was not free within {limit:?}") };
    let text = format!("\"{name}\" {}, and {outcome}", by.obstacle());
    Error::contended(text, Some(by)).with_cause(Cause::NotFree { name: name.to_string(), limit })
}
