//! Entering a queue: the node's creation and the queue's read are sent together.
//!
//! They often take two round trips all the same, because `zookeeper-client` does not set `TCP_NODELAY`.

use std::sync::Arc;

use futures_util::future::{OptionFuture, join};
use lock_core::kit::unix_seconds;
use lock_core::{Attempt, Claim, Effect, Error, ErrorExt as _, ErrorKind, Space};
use zookeeper_client::{Client as ZkClient, Error as ZkError};

use super::answer::{answer, contention};
use super::overflow;
use crate::client::batch::{MAX_BATCHED_BYTES, NewNode, NodeSpec};
use crate::client::nodes::{MAX_CREATE_ATTEMPTS, make_container};
use crate::error::{CallResult, Reply as _, with_unknown_effect};
use crate::layout::entry_name::entry_prefix;
use crate::layout::queue::Queue;
use crate::layout::record::entry_data;
use crate::protocol::claim::{ClaimState, EntryNode, Predecessor, QueueEntry};
use crate::protocol::last_entries::LastEntry;
use crate::protocol::queue::read_queue;
use crate::protocol::uncontended::Plan;
use crate::protocol::{Context, vacancy};

/// If this many other claims are entering or reading a queue, new nodes share one read instead of listing it each.
const SHARED_READ_THRESHOLD: usize = 3;

/// The queue after a creation, if it was read in the same round trip.
type Listing = Option<CallResult<Arc<Queue>>>;

/// Enters the queue at its end. If the caller knows that it `lacks_dir`, the directory is created too.
///
/// The creation is repeated if the directory was missing, or had used up its sequence numbers.
pub(super) async fn enter(
    cx: &Arc<Context>,
    claim: &Claim,
    entry: &QueueEntry,
    lacks_dir: bool,
) -> CallResult<Attempt> {
    let session = &entry.session;
    let dir = &entry.dir;
    let name_use = ClaimState::of(claim).name_use.get_or_init(|| cx.leftovers.begin_use(dir.lock_path()));
    // A claim that does not queue has just read the queue, so it knows whether the directory exists. One that queues
    // for a lock goes by the session's last new name, and records what it finds for the next.
    let guesses = claim.queues() && dir.space == Space::Locks;
    let is_probably_new = guesses && session.uncontended.is_probably_new(&dir.path);
    for tried in 0..MAX_CREATE_ATTEMPTS {
        let creates_dir = lacks_dir || is_probably_new || tried > 0;
        entry.update(claim, QueueEntry::creating);
        let (_interest, others) = session.queue_reader.register(dir, false);
        let plan = plan(claim, entry, others);
        let (reply, listing) = create(entry, node_spec(cx, claim, entry, creates_dir), plan).await?;
        let Some((new, node)) = record_creation(claim, entry, reply)? else {
            if guesses {
                session.uncontended.set_last_was_new(true);
            }
            if creates_dir {
                create_dir_with_ancestors(cx, entry).await?;
            }
            continue;
        };
        name_use.add_containers(&new.containers);
        if guesses && creates_dir {
            session.uncontended.set_last_was_new(new.has_new_dir);
        }
        if overflow::is_overflowed(new.number) {
            match overflow::leave(cx, claim, entry, &node).await? {
                Some(held) => return Ok(held),
                None => continue,
            }
        }
        if let Some(held) = follow_last_entry(claim, &new) {
            return Ok(held);
        }
        return settle(cx, claim, entry, &new, &node, listing).await;
    }
    let text = format!("the node of \"{}\" was deleted repeatedly", claim.name());
    Err(Error::refused(ErrorKind::Unavailable, text).into())
}

/// For a directory that could not be created together with the node, because an ancestor is missing too.
async fn create_dir_with_ancestors(cx: &Context, entry: &QueueEntry) -> CallResult<()> {
    let path = entry.dir.path.clone();
    let acls = cx.acls;
    entry.session.client.call(move |client| async move { make_container(&client, &path, acls).await }).await
}

/// Chooses the requests that accompany the creation.
fn plan(claim: &Claim, entry: &QueueEntry, others: usize) -> Plan {
    let session = &entry.session;
    let path = &entry.dir.path;
    let plan = match entry.dir.space {
        // The new node will probably be directly behind the session's last entry.
        Space::Locks if may_follow(claim, entry) && session.last_entries.contains(path) => Plan::NoRead,
        Space::Locks => session.uncontended.plan(path),
        // The sequence numbers of permits say nothing about their vacancies, which are in another directory.
        Space::Permits => Plan::List,
    };
    if others >= SHARED_READ_THRESHOLD && plan == Plan::List { Plan::NoRead } else { plan }
}

fn node_spec(cx: &Context, claim: &Claim, entry: &QueueEntry, lacks_dir: bool) -> NodeSpec {
    let ttl = entry.session.ttl;
    // Only a claim that does not queue knows the time of its grant.
    let since = if claim.queues() { None } else { unix_seconds() };
    let (form, data) = entry_data(claim, ttl, since);
    let path = entry.dir.node_path(&entry_prefix(claim.holder(), claim.share(), form));
    let outer_dir = (entry.dir.space == Space::Permits).then(|| entry.dir.lock_path().to_owned());
    NodeSpec { dir: entry.dir.path.clone(), path, data, acls: cx.acls, lacks_dir, outer_dir }
}

/// Sends the creation: in a batch if the node is probably alone, and otherwise with the requests of the `plan`.
async fn create(entry: &QueueEntry, node: NodeSpec, plan: Plan) -> CallResult<(Result<NewNode, ZkError>, Listing)> {
    let session = &entry.session;
    let dir = entry.dir.clone();
    let is_probably_alone = plan == Plan::Sole || node.lacks_dir;
    let can_batch = is_probably_alone && dir.space == Space::Locks && node.data.len() <= MAX_BATCHED_BYTES;
    if can_batch {
        let reply = session.writes.create(node).await?;
        return Ok((reply, None));
    }
    // A session's requests are served in order: the watch precedes the creation, and the listing follows it.
    let send = move |client: ZkClient| async move {
        let should_watch = plan == Plan::ListAndWatch;
        let should_list = matches!(plan, Plan::List | Plan::ListAndWatch);
        let watch = if should_watch { Some(client.check_and_watch_stat(&dir.path)) } else { None };
        // `read_queue` sends nothing until `join` polls it.
        let list = if should_list { Some(read_queue(&client, &dir, false)) } else { None };
        let replies = join(node.create(&client), OptionFuture::from(list)).await;
        Ok((replies, OptionFuture::from(watch).await))
    };
    let (replies, watch) = session.client.call(send).await?;
    // A directory that was missing is watched at its next use.
    if let Some(Ok((Some(_), watcher))) = watch {
        session.uncontended.set_watch(&entry.dir.path, watcher);
    }
    Ok(replies)
}

/// Records the new node. Returns `None` if the directory was missing.
fn record_creation(
    claim: &Claim,
    entry: &QueueEntry,
    created: Result<NewNode, ZkError>,
) -> CallResult<Option<(NewNode, EntryNode)>> {
    let created = created.or_missing().writing("acquiring a lock");
    let may_have_node = match &created {
        Ok(new) => new.is_some(),
        Err(failed) => failed.error.may_have_taken_effect(),
    };
    if !may_have_node {
        entry.update(claim, QueueEntry::lost);
    }
    let Some(new) = created? else { return Ok(None) };
    if new.session != entry.session.id {
        return Err(Error::unexpected_reply("a ZooKeeper node was created by another session").into());
    }
    let node = EntryNode { name: new.name.clone(), token: new.czxid };
    entry.update(claim, |entry| entry.created(&node));
    Ok(Some((new, node)))
}

/// Registers the session's last entry in this queue. Answers without a read if the previous one is directly ahead.
fn follow_last_entry(claim: &Claim, new: &NewNode) -> Option<Attempt> {
    let entry = QueueEntry::of(claim)?;
    if entry.dir.space != Space::Locks {
        return None;
    }
    let path = entry.dir.node_path(&new.name);
    let end = entry.end.clone();
    let added = LastEntry { number: new.number, path, end, holder: None };
    // Register the node even if this claim cannot follow another, because the next claim may follow it.
    let last = entry.session.last_entries.add(&entry.dir.path, added)?;
    if !may_follow(claim, &entry) {
        return None;
    }
    let predecessor = Predecessor { path: last.path, is_adjacent: !last.end.is_leaving(), end: Some(last.end) };
    entry.update(claim, |entry| entry.predecessor = Some(predecessor));
    let holder = last.holder.as_deref().cloned().unwrap_or_default();
    Some(Attempt::Held(contention(claim, &entry.session, holder)))
}

/// Returns `true` if the claim can wait for whichever entry is ahead. A fixed lease is kept by retrying instead.
fn may_follow(claim: &Claim, entry: &QueueEntry) -> bool {
    claim.queues() && claim.share().is_exclusive() && entry.session.shared.is_some()
}

/// Answers by the new node's position. A claim that does not queue is withdrawn unless it is admitted.
async fn settle(
    cx: &Arc<Context>,
    claim: &Claim,
    entry: &QueueEntry,
    new: &NewNode,
    node: &EntryNode,
    listing: Listing,
) -> CallResult<Attempt> {
    let session = &entry.session;
    let dir = &entry.dir;
    let queue = match listing {
        Some(queue) => queue,
        // The node is known to be alone, so no read is needed.
        None if new.has_new_dir || session.uncontended.is_sole(&dir.path, new.number) => {
            Ok(Arc::new(Queue::of(vec![new.name.clone()], dir.space)))
        }
        None => session.queue_reader.read(&session.client, dir, false).await,
    };
    // The node exists, so a failed read is reported with an unknown effect, and the core withdraws the claim.
    let queue = queue.map_err(with_unknown_effect)?;
    let queue = vacancy::without_ended(cx, dir, queue).await.map_err(with_unknown_effect)?;
    let Some(position) = queue.position_of(&new.name) else {
        let text = "a ZooKeeper node was deleted immediately after it was created";
        return Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text).into());
    };
    if queue.entries.len() == 1 {
        let sole = session.uncontended.sole_entry(&dir.path, new.number);
        entry.update(claim, |entry| entry.sole = sole);
    }
    if !queue.is_admitted(position) && !claim.queues() {
        entry.delete_node(&new.name).await?;
        entry.update(claim, |entry| {
            entry.deleted();
            entry.announce_end(false);
        });
    }
    let mut entry = entry.clone();
    entry.created(node);
    answer(cx, claim, &entry, &queue, position).await.map_err(with_unknown_effect)
}
