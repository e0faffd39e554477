//! Requesting a lock, with the claim's existing queue entry or a new one.
//!
//! Rare steps are boxed throughout, to keep the future of an uncontended request small.

mod answer;
mod enter;
mod overflow;
mod placeholder;

use std::sync::Arc;

use lock_core::internal::evicted_waiter;
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, Moment, Result};
use zookeeper_client::Client as ZkClient;

use self::answer::{RETRY_INTERVAL, admit, answer};
use self::enter::enter;
use super::claim::{ClaimState, EntryNode, QueueEntry};
use super::queue::{read_entry, read_existing_queue};
use super::release::withdraw;
use super::session::ZkSession;
use super::{Context, vacancy};
use crate::client::nodes::node_exists;
use crate::error::{CallError, CallResult, with_unknown_effect};
use crate::layout::queue::Queue;

/// The result of reading a lock without entering its queue.
enum Availability {
    Held(Box<Contention>),
    Free { lacks_dir: bool },
}

/// Requests the claim's lock. If its session has ended, the request is repeated on a new one.
pub(crate) async fn request(cx: &Arc<Context>, claim: &Claim) -> Result<Attempt> {
    let state = ClaimState::of(claim);
    let _only_request = state.request.lock().await;
    match try_request(cx, claim).await {
        Err(failed) if failed.session_is_gone => {
            // The old session's nodes must not block their own holder until it expires.
            if let Some(entry) = QueueEntry::of(claim) {
                entry.session.end();
                if entry.in_doubt || entry.node.is_some() {
                    Box::pin(withdraw(cx, claim, &entry, None)).await?;
                }
                state.forget_entry();
            }
            Ok(Box::pin(try_request(cx, claim)).await?)
        }
        attempt => Ok(attempt?),
    }
}

async fn try_request(cx: &Arc<Context>, claim: &Claim) -> CallResult<Attempt> {
    let state = ClaimState::of(claim);
    let sent = cx.clock.now();
    let mut attempt = resume_or_enter(cx, claim, sent).await?;
    let mut read_at = sent;
    // A concurrent renewal extends the lease without checking its node, which may have been broken since the queue was
    // read. `Sessions::request` cannot detect that here, because this store lists its claims after the heartbeat.
    while matches!(attempt, Attempt::Granted(_)) && state.was_listed_since(read_at) {
        let token = state.granted_token();
        read_at = cx.clock.now();
        attempt = Box::pin(resume_or_enter(cx, claim, sent)).await.map_err(with_unknown_effect)?;
        // Another token is a new grant, for which the same applies.
        if state.granted_token() == token {
            break;
        }
    }
    if matches!(attempt, Attempt::Held(_))
        && let Some(entry) = placeholder::entry_needing_one(cx, claim)
    {
        return Box::pin(enter_with_placeholder(cx, claim, &entry)).await;
    }
    Ok(attempt)
}

async fn resume_or_enter(cx: &Arc<Context>, claim: &Claim, sent: Moment) -> CallResult<Attempt> {
    if let Some(entry) = QueueEntry::of(claim) {
        if !(entry.session.is_valid() && entry.session.client.may_be_alive()) {
            // The node can outlast the session's local validity.
            Box::pin(withdraw(cx, claim, &entry, None)).await?;
            ClaimState::of(claim).forget_entry();
        } else if entry.is_abandoned {
            return Box::pin(enter_with_placeholder(cx, claim, &entry)).await;
        } else {
            Box::pin(keep_session(cx, claim, &entry.session, sent)).await?;
            if let Some(attempt) = Box::pin(resume(cx, claim, entry)).await? {
                return Ok(attempt);
            }
        }
    }
    // A claim that queues assumes that the directory exists, because most locks are used repeatedly.
    let lacks_dir = !claim.queues()
        && match Box::pin(read_availability(cx, claim)).await? {
            Availability::Held(held) => return Ok(Attempt::Held(*held)),
            Availability::Free { lacks_dir } => lacks_dir,
        };
    let entry = match QueueEntry::of(claim) {
        Some(entry) => entry,
        None => cx.new_entry(claim).await.inspect(|entry| entry.attach(claim))?,
    };
    enter(cx, claim, &entry, lacks_dir).await
}

async fn enter_with_placeholder(cx: &Arc<Context>, claim: &Claim, entry: &QueueEntry) -> CallResult<Attempt> {
    enter(cx, claim, &placeholder::substitute(cx, claim, entry).await?, false).await
}

/// Keeps the claim on its session. A fixed lease gets a full TTL from `sent` or later, as a retry requires.
async fn keep_session(cx: &Context, claim: &Claim, session: &ZkSession, sent: Moment) -> CallResult<()> {
    if let Some(shared) = &session.shared {
        shared.carry(claim);
    } else if let Some(since) = session.heartbeat.confirm(&cx.clock, Some(sent)).await? {
        session.extend(since);
    } else {
        let error = Error::refused(ErrorKind::Unavailable, "the session of a fixed lease has ended");
        return Err(CallError { error, session_is_gone: true });
    }
    Ok(())
}

/// Reads the queue for a claim that enters it only if it would be admitted immediately.
async fn read_availability(cx: &Context, claim: &Claim) -> CallResult<Availability> {
    let (dir, share) = (cx.layout.dir(claim.name(), claim.share().space()), claim.share());
    let own = dir.clone();
    let read = move |client: ZkClient| async move {
        let Some(queue) = read_existing_queue(&client, &own, true).await? else { return Ok(None) };
        let first = match queue.obstacle(share).filter(|_| !queue.has_room(share)) {
            Some((first, _)) => read_entry(&client, &own, first).await?,
            None => None,
        };
        Ok(Some((queue, first)))
    };
    let Some((queue, first)) = cx.client.read(read).await? else {
        return Ok(Availability::Free { lacks_dir: true });
    };
    let queue = vacancy::without_ended(cx, &dir, queue).await?;
    if queue.has_room(share) {
        return Ok(Availability::Free { lacks_dir: false });
    }
    let (obstacle, is_waiter) = queue.obstacle(share).unzip();
    let by = cx.obstacle(first.filter(|first| obstacle == Some(&first.entry_name)), is_waiter == Some(true))?;
    Ok(Availability::Held(Box::new(Contention::new(by, RETRY_INTERVAL.min(claim.ttl())))))
}

/// Answers a claim that has, or may have, a node. Returns `None` if it has none.
///
/// A known node needs no `sync`: a quorum created it on this session, its name is never reused, and any server
/// of the session knows all earlier nodes. A lagging server may miss that an operator has deleted it. That is
/// the same as a deletion after the grant, which the next renewal detects. Only the leader knows whether an
/// unanswered creation took effect.
async fn resume(cx: &Arc<Context>, claim: &Claim, mut entry: QueueEntry) -> CallResult<Option<Attempt>> {
    let (session, known) = (&entry.session, entry.node.as_ref().filter(|_| !entry.in_doubt));
    let found = if let Some(node) = known.filter(|_| is_handed_over(&entry)) {
        // An operator may have deleted it.
        let path = entry.dir.node_path(&node.name);
        if session.client.call(|client| node_exists(client, path, "inspecting a lock")).await? {
            return admit(cx, claim, &entry, node).await.map(Some);
        }
        None
    } else {
        let queue = session.queue_reader.read(&session.client, &entry.dir, known.is_none()).await?;
        let queue = vacancy::without_ended(cx, &entry.dir, queue).await?;
        let found = match known {
            Some(node) => queue.position_of(&node.name).map(|position| (position, node.clone())),
            None => recover_node(claim, &entry, &queue).await?,
        };
        found.map(|(position, node)| (queue, position, node))
    };
    let Some((queue, position, node)) = found else {
        // The marker was created with the deletion, so this session's server has it.
        let marker = cx.layout.eviction_marker(claim.holder());
        let is_evicted = |client| node_exists(client, marker, "inspecting a lock");
        if known.is_some() && !entry.granted && session.client.call(is_evicted).await? {
            return Err(evicted_waiter(claim.name()).into());
        }
        // A session's requests are served in order, so an earlier one can no longer create a node.
        entry.update(claim, QueueEntry::lost);
        return Ok(None);
    };
    entry.update(claim, |entry| entry.created(&node));
    if !entry.granted && overflow::is_overflowed(queue.entries[position].sequence.into()) {
        return Box::pin(overflow::leave(cx, claim, &entry, &node)).await;
    }
    entry.created(&node);
    answer(cx, claim, &entry, &queue, position).await.map(Some)
}

/// Returns `true` if the sole holder was directly ahead of this entry and has released, which makes this entry the
/// head.
///
/// Lower numbers are not reused while the directory exists, and it was never empty between the two entries.
fn is_handed_over(entry: &QueueEntry) -> bool {
    let adjacent = entry.predecessor.as_ref().filter(|predecessor| predecessor.is_adjacent);
    !entry.granted && adjacent.and_then(|predecessor| predecessor.end.as_ref()).is_some_and(|end| end.handed_over())
}

/// Finds the claim's node and its position by the holder in its name.
async fn recover_node(claim: &Claim, entry: &QueueEntry, queue: &Queue) -> CallResult<Option<(usize, EntryNode)>> {
    let Some(position) = queue.position(claim.holder()) else { return Ok(None) };
    let Some(found) = entry.read_node(&queue.entries[position]).await? else { return Ok(None) };
    if found.stat.ephemeral_owner != entry.session.id {
        // It ends with an older session of this claim, so it must not become a lease.
        entry.delete_node(&found.entry_name.node).await?;
        return Ok(None);
    }
    Ok(Some((position, EntryNode { token: found.token(), name: found.entry_name.node })))
}
