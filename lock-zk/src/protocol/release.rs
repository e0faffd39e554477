//! Releasing a lease, or withdrawing a waiter.
//!
//! | state of the entry | what a release does |
//! |---|---|
//! | one known node | deletes it, possibly in a batch |
//! | in doubt, or no known node | syncs with the leader, and deletes every node with the claim's holder |
//! | session ended | does the same on another session |
//! | granted, with `linger` | finds the nodes in the same way, and replaces each with a [`Vacancy`] |
//!
//! Invariants:
//!
//! 1. A node's name contains its holder, so a late or repeated release cannot affect another holder.
//! 2. A session's requests are served in order, so an earlier creation cannot follow the deletion on that session.
//! 3. A release waits for any conversion or publication that is changing the node.
//! 4. A handover lets the session's next waiter skip reading the queue. So it is announced only if this release deleted
//!    the only node of an exclusive holder, and left no vacancy.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::{Claim, Holder, ReleaseOutcome, Result};
use zookeeper_client::Client as ZkClient;

use super::claim::{ClaimState, QueueEntry};
use super::queue::read_queue;
use super::vacancy::Vacancy;
use super::{Context, cleaner};
use crate::client::batch::Write;
use crate::client::nodes::delete_node;
use crate::error::{CallResult, Reply as _};
use crate::layout::keys::QueueDir;

/// Releases the claim's lock, or withdraws it from the queue. A held name stays blocked for `linger`.
pub(crate) async fn release(cx: &Arc<Context>, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
    let _unchanged = ClaimState::of(claim).keep_unchanged().await;
    let Some(entry) = QueueEntry::of(claim) else { return Ok(ReleaseOutcome::NotHeld) };
    let must_linger = !linger.is_zero() && entry.granted;
    let vacancy = if must_linger { Some(Vacancy::after(cx, claim, linger)) } else { None };
    // Recorded first, because the vacancy may be created even if the reply is lost.
    if must_linger && let Some(name_use) = ClaimState::of(claim).name_use.get() {
        name_use.add_hold(linger);
    }
    cleaner::start_if_needed(cx, must_linger);
    entry.end.begin();
    let withdrawn = withdraw(cx, claim, &entry, vacancy).await;
    if let Err(failed) = &withdrawn
        && failed.session_is_gone
    {
        entry.session.end();
    }
    let was_held = withdrawn?;
    // The entry is kept, because an abandoned request may still be in flight.
    entry.update(claim, QueueEntry::deleted);
    // With several nodes, it is unknown which one held the lock.
    let was_exclusive = entry.granted && claim.share().is_exclusive() && has_one_node(claim, &entry);
    let hands_over = was_held && was_exclusive && linger.is_zero();
    entry.announce_end(hands_over);
    Ok(if was_held { ReleaseOutcome::Held } else { ReleaseOutcome::NotHeld })
}

/// Deletes the nodes that the claim may have, or replaces them with `vacancy`. Returns `true` if one held the name.
pub(super) fn withdraw<'a>(
    cx: &'a Context,
    claim: &'a Claim,
    entry: &'a QueueEntry,
    vacancy: Option<Vacancy>,
) -> BoxFuture<'a, CallResult<bool>> {
    Box::pin(async move {
        let session = &entry.session;
        let path = entry.node_path();
        let is_alive = session.client.may_be_alive();
        let was_held = if let Some(path) = path
            && is_alive
            && has_one_node(claim, entry)
            && vacancy.is_none()
        {
            let reply = session.writes.send(Write::Delete(path)).await?;
            let found = reply.or_missing().writing("releasing")?.is_some();
            if found && let Some(sole) = entry.sole {
                session.uncontended.deleted(&entry.dir.path, sole);
            }
            found && entry.granted
        } else {
            let dir = entry.dir.clone();
            let holder = claim.holder();
            let granted = entry.granted;
            let delete = move |client| delete_all(client, dir, holder, granted, vacancy);
            if is_alive {
                session.client.call(delete).await?
            } else {
                // Any other session may delete the nodes of one that has ended locally.
                cx.client.read(delete).await?
            }
        };
        // A fixed lease has a dedicated session, which is no longer needed.
        if session.shared.is_none() {
            session.end();
        }
        Ok(was_held)
    })
}

/// Returns `true` if no request of the claim went unanswered, so that it has only the known node.
fn has_one_node(claim: &Claim, entry: &QueueEntry) -> bool {
    !entry.in_doubt && !claim.is_in_doubt()
}

/// Deletes every node of `holder`, or replaces it with `vacancy`. Returns `true` if one held the name.
async fn delete_all(
    client: ZkClient,
    dir: QueueDir,
    holder: Holder,
    granted: bool,
    vacancy: Option<Vacancy>,
) -> CallResult<bool> {
    let queue = read_queue(&client, &dir, true).await?;
    let mut was_held = false;
    for position in queue.positions(holder) {
        let name = &queue.entries[position];
        let found = match &vacancy {
            Some(vacancy) => vacancy.replace(&client, &dir, name).await?,
            None => delete_node(client.clone(), dir.node_path(&name.node), "releasing").await?,
        };
        if found && (granted || queue.is_admitted(position)) {
            was_held = true;
        }
    }
    Ok(was_held)
}
