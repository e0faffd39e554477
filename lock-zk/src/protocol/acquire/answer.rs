//! Turns a position in the queue into a grant or a contention.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::kit::unix_seconds;
use lock_core::{Attempt, Claim, Contention, HeldBy, Share};

use super::placeholder;
use crate::error::CallResult;
use crate::layout::entry_name::Form;
use crate::layout::queue::Queue;
use crate::protocol::Context;
use crate::protocol::claim::{EntryNode, Predecessor, QueueEntry};
use crate::protocol::session::ZkSession;

/// How often a waiter retries without a notification.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Answers a claim whose entry is at `position`. A grant stands even while an earlier reader tries to upgrade.
pub(super) fn answer<'a>(
    cx: &'a Arc<Context>,
    claim: &'a Claim,
    entry: &'a QueueEntry,
    queue: &'a Queue,
    position: usize,
) -> BoxFuture<'a, CallResult<Attempt>> {
    Box::pin(async move {
        // A writer that has become a reader is exclusive again only by an upgrade.
        let is_downgraded = claim.share().is_exclusive() && queue.entries[position].share == Share::Read;
        if let Some(node) = &entry.node
            && !is_downgraded
            && (entry.granted || queue.is_admitted(position))
        {
            return admit(cx, claim, entry, node).await;
        }
        let session = &entry.session;
        let dir = &entry.dir;
        let predecessor = queue.predecessor(position);
        let awaited = predecessor.map(|name| Predecessor { path: dir.entry_path(name), end: None, is_adjacent: false });
        entry.update(claim, |entry| entry.predecessor = awaited);
        let obstacle = queue.obstacle(claim.share()).expect("BUG: the queue has this entry");
        let mut by = cx.obstacle(entry.read_node(obstacle.name).await?, obstacle.is_waiter)?;
        if !obstacle.is_waiter {
            session.last_entries.set_holder(&dir.path, by.clone());
        }
        by.ahead = if claim.queues() { Some(u32::try_from(position).unwrap_or(u32::MAX)) } else { None };
        let mut held = contention(claim, session, by).with_version(queue.entries_before(position) as u64);
        if predecessor.is_some_and(|name| name.form == Form::Vacancy) {
            // An expired vacancy may remain until a client reads it.
            held.retry_after = queue.vacant_for.unwrap_or_default().min(held.retry_after);
        }
        Ok(Attempt::Held(held))
    })
}

pub(super) fn contention(claim: &Claim, session: &ZkSession, by: HeldBy) -> Contention {
    // Only retries keep the session of a fixed lease alive.
    let retry_after = if session.shared.is_some() { RETRY_INTERVAL.min(session.ttl) } else { session.ttl / 3 };
    let mut held = Contention::new(by, retry_after);
    held.session = if claim.queues() { session.shared.clone() } else { None };
    held
}

/// Grants the lock, after replacing the node if it is a placeholder.
pub(super) async fn admit(
    cx: &Arc<Context>,
    claim: &Claim,
    entry: &QueueEntry,
    node: &EntryNode,
) -> CallResult<Attempt> {
    if !entry.is_placeholder {
        return Ok(grant(cx, claim, entry, node));
    }
    let (entry, node) = placeholder::replace(cx, claim, entry, node).await?;
    Ok(grant(cx, claim, &entry, &node))
}

/// Records the grant for the claim and for the session's waiters, and builds the lease.
fn grant(cx: &Context, claim: &Claim, entry: &QueueEntry, node: &EntryNode) -> Attempt {
    entry.update(claim, |entry| {
        if !entry.granted {
            entry.granted = true;
            entry.since = unix_seconds();
            // A claim that queues wrote its record before it knew this time.
            entry.lacks_since = claim.queues();
        }
    });
    cx.latest_zxid.fetch_max(node.token, Ordering::AcqRel);
    let mut by = HeldBy::holder(claim.holder());
    by.info = Some(claim.info().clone());
    by.token = Some(cx.token(node.token));
    by.share = claim.share();
    by.value = claim.value().map(|value| value.to_vec());
    entry.session.last_entries.set_holder(&entry.dir.path, by);
    Attempt::Granted(cx.lease(&entry.session, node.token))
}
