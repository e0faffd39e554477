//! Deleting the documents of semaphores that nobody holds.
//!
//! The last release deletes a document. But a holder that ends with its session, as a minimum hold does, stays listed.
//! Such an entry keeps its permit blocked during the session's lock-delay, so it is removed as a request would remove it:
//! by locking its key, which Consul refuses until the delay is over.

use std::time::Duration;

use lock_core::kit::erased::join_all;
use lock_core::{LockName, Result, Space};

use super::Context;
use super::holders::Holders;
use crate::client::CallKind;
use crate::layout::semaphore::Semaphore;

/// The names that one session serves. Nobody renews it, so they are deleted concurrently, in a few round trips.
const NAMES_PER_SESSION: usize = 16;
const SESSION_TTL: Duration = Duration::from_secs(60);

/// Deletes those of these semaphores that have no holder, and returns their number.
pub(crate) async fn delete_unused(cx: &Context, names: &[LockName]) -> Result<u64> {
    let mut deleted = 0;
    for names in names.chunks(NAMES_PER_SESSION) {
        let mut unused = Vec::new();
        for (name, semaphore) in names.iter().zip(join_all(names.iter().map(|name| read_unused(cx, name))).await) {
            unused.extend(semaphore?.map(|semaphore| (name, semaphore)));
        }
        if unused.is_empty() {
            continue;
        }
        let session = cx.new_session("leasehold: pruning".to_owned(), SESSION_TTL, Duration::ZERO);
        let session = cx.client.open_session(CallKind::Request, &session).await?;
        let results = join_all(unused.into_iter().map(|(name, semaphore)| delete(cx, name, semaphore, &session))).await;
        cx.client.destroy_session(&session).await;
        for is_deleted in results {
            deleted += u64::from(is_deleted?);
        }
    }
    Ok(deleted)
}

/// Returns the semaphore if it has a document, but neither a holder nor a running hold.
async fn read_unused(cx: &Context, name: &LockName) -> Result<Option<Semaphore>> {
    let holders = Holders::current(cx, name, Space::Permits).await?;
    let is_unused = holders.main.exists() && holders.keys().is_empty();
    Ok(is_unused.then_some(holders.semaphore))
}

/// Returns false if the semaphore has changed, or a lock-delay is still running.
async fn delete(cx: &Context, name: &LockName, mut semaphore: Semaphore, session: &str) -> Result<bool> {
    loop {
        let mut ops = semaphore.remove_ended(session);
        ops.extend(semaphore.save());
        if cx.client.transact(CallKind::Request, "pruning", &ops, true).await?.is_err() {
            return Ok(false);
        }
        if semaphore.sessions().is_empty() {
            return Ok(true);
        }
        // It had more ended holders than one transaction removes.
        let Some(rest) = read_unused(cx, name).await? else { return Ok(false) };
        semaphore = rest;
    }
}
