//! [`Listing`]: the held names and the jobs of a store.

use std::time::Duration;

use crate::types::{Effect, Error, ErrorExt as _, HeldBy, LockName, Result};

/// The number of names in one page, for a store that is listed page by page.
const PAGE_SIZE: usize = 500;

/// The held locks, held semaphores and jobs of a store, each in the byte order of their names.
///
/// It is not a snapshot. It has every name that was held throughout the call, and may lack one that was acquired or
/// released during it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Listing {
    /// The locks that are held or [vacant](HeldBy::vacant), with their holders.
    pub locks: Vec<(LockName, Vec<HeldBy>)>,
    /// The same for semaphores.
    pub permits: Vec<(LockName, Vec<HeldBy>)>,
    /// The names that have run records, or the mark of a lock that detects abandonment. It is an error if only these
    /// could not be read, for example because the user lacks a privilege.
    pub records: Result<Vec<LockName>>,
}

impl Listing {
    /// Creates a listing from its parts, which must be sorted.
    pub fn new(
        locks: Vec<(LockName, Vec<HeldBy>)>,
        permits: Vec<(LockName, Vec<HeldBy>)>,
        records: Result<Vec<LockName>>,
    ) -> Listing {
        Listing { locks, permits, records }
    }
}

/// Applies a timeout to one step of a listing, whose total time grows with the store.
///
/// # Errors
///
/// The error of the step, or [`TimedOut`](crate::ErrorKind::TimedOut).
///
/// # Cancel safety
///
/// As for the step.
pub async fn listing_step<T>(timeout: Duration, step: impl Future<Output = Result<T>>) -> Result<T> {
    match tokio::time::timeout(timeout, step).await {
        Ok(result) => result,
        Err(_) => Err(Error::no_answer("listing", timeout, Effect::None)),
    }
}

/// Reads pages up to the first short one. `read_page` takes the last name so far and the page size.
pub(super) async fn read_pages<T, F: Future<Output = Result<Vec<T>>>>(
    timeout: Duration,
    name_of: fn(&T) -> &LockName,
    read_page: impl Fn(Option<LockName>, usize) -> F,
) -> Result<Vec<T>> {
    let mut all = Vec::new();
    loop {
        let after = all.last().map(name_of).cloned();
        let page = listing_step(timeout, read_page(after, PAGE_SIZE)).await?;
        let is_last = page.len() < PAGE_SIZE;
        all.extend(page);
        if is_last {
            return Ok(all);
        }
    }
}
