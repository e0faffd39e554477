//! Releasing a lease, or withdrawing a waiter.

use std::time::Duration;

use lock_core::{Claim, Holder, ReleaseOutcome, Result};
use zookeeper_client::Client as ZkClient;

use super::Context;
use super::claim::{ClaimState, QueueEntry};
use super::queue::read_queue;
use super::vacancy::Vacancy;
use crate::client::batch::Write;
use crate::client::nodes::delete_node;
use crate::error::{CallResult, Reply as _};
use crate::layout::keys::QueueDir;

/// Releases the claim's lock, or withdraws it from the queue. A held name stays blocked for `linger`.
pub(crate) async fn release(cx: &Context, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
    let _unchanged = ClaimState::of(claim).keep_unchanged().await;
    let Some(entry) = QueueEntry::of(claim) else { return Ok(ReleaseOutcome::NotHeld) };
    let vacancy = (!linger.is_zero() && entry.granted).then(|| Vacancy::after(cx, claim, linger));
    entry.end.begin();
    let was_held = withdraw(cx, claim, &entry, vacancy).await.inspect_err(|failed| {
        if failed.session_is_gone {
            entry.session.end();
        }
    })?;
    // The entry is kept, because an abandoned request may still be in flight.
    entry.update(claim, QueueEntry::deleted);
    // With several nodes, it is unknown which one held the lock.
    let was_exclusive = entry.granted && claim.share().is_exclusive() && has_one_node(claim, &entry);
    entry.announce_end(was_held && was_exclusive && linger.is_zero());
    Ok(if was_held { ReleaseOutcome::Held } else { ReleaseOutcome::NotHeld })
}

/// Deletes the nodes that the claim may have, or replaces them with `vacancy`. Returns `true` if one held the name.
///
/// No node can appear afterwards on the claim's session, because its requests are served in order.
pub(super) async fn withdraw(
    cx: &Context,
    claim: &Claim,
    entry: &QueueEntry,
    vacancy: Option<Vacancy>,
) -> CallResult<bool> {
    let (session, path) = (&entry.session, entry.node_path());
    let is_alive = session.client.may_be_alive();
    let was_held = if let Some(path) = path.filter(|_| is_alive && has_one_node(claim, entry) && vacancy.is_none()) {
        let found = session.writes.send(Write::Delete(path)).await?.or_missing().writing("releasing")?.is_some();
        if let Some(sole) = entry.sole.filter(|_| found) {
            session.uncontended.deleted(&entry.dir.path, sole);
        }
        found && entry.granted
    } else {
        let (dir, holder, granted) = (entry.dir.clone(), claim.holder(), entry.granted);
        let delete = move |client| delete_all(client, dir, holder, granted, vacancy);
        match is_alive {
            true => Box::pin(session.client.call(delete)).await?,
            // Any other session may delete the nodes of one that has ended locally.
            false => Box::pin(cx.client.read(delete)).await?,
        }
    };
    if session.shared.is_none() {
        session.end();
    }
    Ok(was_held)
}

/// Returns `true` if no request of the claim went unanswered, so that it has only the known node.
fn has_one_node(claim: &Claim, entry: &QueueEntry) -> bool {
    !entry.in_doubt && !claim.is_in_doubt()
}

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
        was_held |= found && (granted || queue.is_admitted(position));
    }
    Ok(was_held)
}
