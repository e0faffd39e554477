//! Waiting with a long TTL.
//!
//! The node of a waiter that dies stays in the queue, and then holds the lock, until its session ends. So a
//! claim with a long TTL waits with a placeholder on a short session, and moves its node when it is admitted.
//!
//! The replacement has a candidate's value inside a record. So Curator shows that JSON as the value of a leader that
//! has waited with a long TTL.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::kit::unix_seconds;
use lock_core::{Claim, Error, ErrorExt as _, ErrorKind, Session};
use zookeeper_client::CreateMode;

use crate::client::nodes::replace_node;
use crate::error::{CallResult, Reply as _, with_unknown_effect};
use crate::layout::entry_name::{EntryName, Form};
use crate::layout::record::{check_size, claim_record};
use crate::protocol::Context;
use crate::protocol::claim::{EntryNode, QueueEntry};

/// The longest session on which a claim waits. Up to it, a placeholder is not worth its extra requests.
const MAX_WAITING_TTL: Duration = Duration::from_secs(120);

/// The TTL of the session that carries placeholders.
const PLACEHOLDER_TTL: Duration = Duration::from_secs(10);

/// Returns the claim's entry if it is waiting on a long session, and so needs a placeholder.
pub(super) fn entry_needing_one(cx: &Context, claim: &Claim) -> Option<QueueEntry> {
    let entry = QueueEntry::of(claim)?;
    let is_waiting = claim.queues() && !entry.granted;
    let is_session_long = entry.session.ttl > MAX_WAITING_TTL.max(cx.min_ttl());
    if is_waiting && is_session_long && !entry.is_placeholder { Some(entry) } else { None }
}

/// Deletes the entry's node, and gives the claim a placeholder entry with which to enter the queue again.
pub(super) async fn substitute(cx: &Arc<Context>, claim: &Claim, entry: &QueueEntry) -> CallResult<QueueEntry> {
    // The placeholder's replacement has the value in a record, where it takes more room. That must not fail only when
    // the claim's turn comes.
    let record = claim_record(claim, entry.session.ttl, None, None);
    check_size(&entry.dir.path, &record.encode()).map_err(|error| with_unknown_effect(error.into()))?;
    // The deletion may outlive this call, so a retry must not be granted that node.
    entry.update(claim, |entry| entry.is_abandoned = true);
    entry.end.begin();
    if let Some(node) = &entry.node {
        entry.delete_node(&node.name).await.map_err(with_unknown_effect)?;
    }
    entry.update(claim, QueueEntry::deleted);
    entry.announce_end(false);
    let short = Claim::new(claim.name().clone(), PLACEHOLDER_TTL).with_share(claim.share());
    let placeholder = QueueEntry { is_placeholder: true, ..cx.new_entry(&short).await? };
    placeholder.attach(claim);
    if entry.session.shared.is_none() {
        entry.session.end();
    }
    Ok(placeholder)
}

/// Replaces an admitted placeholder by a node on a session of the claim's TTL, with the same place and
/// token. After an interruption, the next request finds whichever node exists by its holder.
pub(super) fn replace<'a>(
    cx: &'a Arc<Context>,
    claim: &'a Claim,
    placeholder: &'a QueueEntry,
    node: &'a EntryNode,
) -> BoxFuture<'a, CallResult<(QueueEntry, EntryNode)>> {
    Box::pin(async move {
        let dir = &placeholder.dir;
        let token = node.token;
        let old_name = EntryName::parse(node.name.clone(), dir.space);
        let old_name = old_name.ok_or_else(|| Error::unexpected_reply("invalid node name"))?;
        let mut entry = cx.new_entry(claim).await?;

        let _move_guard = placeholder.session.moves.read().await;
        entry.creating();
        entry.attach(claim);
        if entry.session.shared.is_none() {
            // Takes the claim off the short session, whose end would be reported as the loss of this lease.
            Session::start(&cx.clock).established(0, entry.session.ttl).carry(claim);
        }
        placeholder.end.begin();
        placeholder.announce_end(false);

        let name = old_name.converted(claim.holder(), claim.share(), Form::Held);
        let old_path = dir.entry_path(&old_name);
        let new_path = dir.node_path(&name);
        let mode = CreateMode::Ephemeral.with_acls(cx.acls);
        let data = claim_record(claim, entry.session.ttl, unix_seconds(), Some(token)).encode();
        let replace =
            |zk| async move { replace_node(&zk, &old_path, &new_path, &data, &mode).await.writing("acquiring a lock") };
        let was_there = entry.session.client.call(replace).await?;
        placeholder.reservation.set_may_have_node(false);
        if !was_there {
            entry.update(claim, QueueEntry::lost);
            let text = format!("the queue entry for \"{}\" was deleted; try again", claim.name());
            return Err(Error::refused(ErrorKind::Unavailable, text).into());
        }
        let node = EntryNode { name, token };
        entry.update(claim, |entry| entry.created(&node));
        Ok((entry, node))
    })
}
