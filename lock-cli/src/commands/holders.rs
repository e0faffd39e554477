//! Reads holders and waiters across locks and semaphores.

use leasehold::{Error, HeldBy, LockName, Locks, Space};

use crate::failure;

/// A lock and a semaphore with the same name are shown together.
const SPACES: [Space; 2] = [Space::Locks, Space::Permits];

/// Number of names in one request.
const PAGE_SIZE: usize = 500;

pub(super) async fn inspect(locks: &Locks, name: &LockName) -> Result<Vec<HeldBy>, Error> {
    let mut holders = Vec::new();
    for space in SPACES {
        holders.extend(locks.inspect_in(space, name).await?);
    }
    Ok(holders)
}

/// Returns the waiters in the store's queue, in order.
pub(super) async fn waiters(locks: &Locks, name: &LockName) -> Result<Vec<HeldBy>, Error> {
    let mut waiters = Vec::new();
    for space in SPACES {
        waiters.extend(locks.waiters_in(space, name).await?);
    }
    Ok(waiters)
}

/// The notice for a queue that could not be read.
pub(super) fn unreadable_queue(error: &Error) -> String {
    format!("cannot read the waiters, so none are shown: {}", failure::with_causes(error))
}

/// The holders of all names, in the byte order of the names.
pub(super) async fn list(locks: &Locks) -> Result<Vec<(LockName, HeldBy)>, Error> {
    let mut all = Vec::new();
    for space in SPACES {
        let mut after = None;
        loop {
            let page = locks.list_in(space, after.as_ref(), PAGE_SIZE).await?;
            let is_last = page.len() < PAGE_SIZE;
            after = page.last().map(|(name, _)| name.clone());
            all.extend(page.into_iter().flat_map(|(name, by)| by.into_iter().map(move |by| (name.clone(), by))));
            if is_last {
                break;
            }
        }
    }
    all.sort_by(|(name, _), (other, _)| name.as_str().cmp(other.as_str()));
    Ok(all)
}
