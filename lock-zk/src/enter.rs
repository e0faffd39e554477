//! Entering a queue: the node is created, and the queue is read, in one round trip.

use std::sync::Arc;

use futures_util::future::join;
use lock_core::kit::unix_seconds;
use lock_core::{Attempt, Claim, Contention, Effect, Error, ErrorKind, HeldBy, Result, Share, Space};
use zookeeper_client::{Client, Error as ZkError, OneshotWatcher};

use crate::claim_state::ClaimState;
use crate::entry::QueueEntry;
use crate::entry_name::{Form, entry_prefix};
use crate::entry_node::NewNode;
use crate::error::{CallError, classify, with_unknown_effect};
use crate::folder::Folder;
use crate::last_entries::LastEntry;
use crate::nodes::{delete_node, make_container};
use crate::overflow::is_overflowed;
use crate::queue::{Queue, read_queue};
use crate::queue_reader::Interest;
use crate::record::claim_record;
use crate::session::ZkSession;
use crate::store::ZkStore;
use crate::uncontended::Plan;
use crate::wait::RETRY_INTERVAL;
use crate::write_sender::{MAX_BATCHED_BYTES, NodeSpec};

/// The attempts to create an entry while the server deletes the empty lock node before it.
const MAX_CREATE_ATTEMPTS: usize = 3;

/// With this many others that enter a queue, or read it, at the same time, a read is shared.
const SHARED_READ_THRESHOLD: usize = 3;

/// The state of the node below which an entry is created, as far as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LockNode {
    /// It probably exists.
    Expected,
    /// It does not exist: it is created together with the entry.
    Missing,
}

/// The requests that create an entry.
struct Creation {
    folder: Folder,
    node: NodeSpec,
    plan: Plan,
}

/// The replies to a [`Creation`].
struct CreationReplies {
    created: Result<NewNode, ZkError>,
    /// The queue after the creation, if it was read.
    queue: Option<Result<Arc<Queue>, CallError>>,
    watcher: Option<OneshotWatcher>,
}

impl ZkStore {
    /// Enters the queue at its end.
    ///
    /// There are four steps: the entry is recorded and the requests are
    /// [chosen](Self::prepare_creation); they are sent; the node is
    /// [recorded](Self::record_creation); and the queue, which is
    /// [read](Self::queue_after_creation) if it was not yet, gives the
    /// [answer](Self::settle_entry).
    pub(crate) async fn enter(
        &self,
        claim: &Claim,
        state: &ClaimState,
        entry: &QueueEntry,
        mut lock_node: LockNode,
    ) -> Result<Attempt, CallError> {
        // A claim that does not queue is granted now or not at all; one that queues may be granted
        // later.
        let since = if claim.queues() { None } else { unix_seconds() };
        let (session, folder) = (entry.session(), entry.folder());
        // Otherwise the queue was just read.
        let may_be_new = claim.queues() && folder.space() == Space::Locks;
        if may_be_new && session.uncontended.is_probably_new(folder.path()) {
            lock_node = LockNode::Missing;
        }
        for _ in 0..MAX_CREATE_ATTEMPTS {
            let (creation, _interest) = self.prepare_creation(claim, state, entry, lock_node, since);
            let CreationReplies { created, queue, watcher } = creation.send_on(session).await?;
            if let Some(watcher) = watcher {
                session.uncontended.set_watch(folder.path(), watcher);
            }
            let created = self.record_creation(state, entry, created)?;
            let lacked_node = created.as_ref().is_none_or(|new| new.has_new_folder);
            if may_be_new && (lacked_node || lock_node == LockNode::Missing) {
                session.uncontended.set_last_was_new(lacked_node);
            }
            let Some(new) = created else {
                if lock_node == LockNode::Missing {
                    // What is above it is missing too.
                    let path = folder.path().to_owned();
                    Box::pin(self.make_lock_node(session, path)).await?;
                }
                lock_node = LockNode::Missing;
                continue;
            };
            if is_overflowed(new.number) {
                if let Some(attempt) = Box::pin(self.leave_overflowed(state, entry, &new.node)).await? {
                    return Ok(attempt);
                }
                lock_node = LockNode::Missing;
                continue;
            }
            if let Some(last) = self.last_before(claim, state, &new) {
                return Ok(self.wait_behind(state, entry, &last));
            }
            let queue = self.queue_after_creation(entry, &new, queue).await.map_err(with_unknown_effect)?;
            let queue = self.without_ended_vacancies(entry.folder(), queue).await.map_err(with_unknown_effect)?;
            return self.settle_entry(claim, state, entry, new, &queue).await;
        }
        let text = format!("the node of \"{}\" was deleted repeatedly", claim.name());
        Err(Error::refused(ErrorKind::Unavailable, text).into())
    }

    /// Records that there may be a node from now on, and chooses the requests that create it.
    fn prepare_creation(
        &self,
        claim: &Claim,
        state: &ClaimState,
        entry: &QueueEntry,
        lock_node: LockNode,
        since: Option<u64>,
    ) -> (Creation, Interest) {
        let session = entry.session();
        state.update(session, QueueEntry::creating);
        let (interest, others) = session.queue_reader.announce(entry.folder());
        let folder = entry.folder().path();
        let mut plan = match entry.folder().space() {
            // Probably it is the next one.
            Space::Locks if may_follow(claim, session) && session.last_entries.contains(folder) => Plan::NoRead,
            Space::Locks => session.uncontended.plan(folder),
            // The numbers of permits say nothing of their vacancies, which are elsewhere.
            Space::Permits => Plan::List,
        };
        if others >= SHARED_READ_THRESHOLD && plan == Plan::List {
            // They share a read after all are created.
            plan = Plan::NoRead;
        }
        let data = match claim.value().filter(|_| claim.share() == Share::Lock) {
            Some(value) => value.to_vec(),
            None => claim_record(claim, session.ttl, since).encode(),
        };
        let path = entry.folder().node_path(&prefix(claim, session));
        let lacks_folder = lock_node == LockNode::Missing;
        let node = NodeSpec { folder: folder.to_owned(), path, data, acls: self.acls, lacks_folder };
        (Creation { folder: entry.folder().clone(), node, plan }, interest)
    }

    /// Makes the lock node, and what is missing above it.
    async fn make_lock_node(&self, session: &ZkSession, path: String) -> Result<(), CallError> {
        let acls = self.acls;
        session.client().call(move |client| async move { make_container(&client, &path, acls).await }).await
    }

    /// Records the node that was created; `None` if the lock node was missing.
    fn record_creation(
        &self,
        state: &ClaimState,
        entry: &QueueEntry,
        created: Result<NewNode, ZkError>,
    ) -> Result<Option<NewNode>, CallError> {
        let session = entry.session();
        let new = match created {
            Ok(new) => new,
            Err(failure) => {
                let lacks_lock_node = failure == ZkError::NoNode;
                let failed = classify("acquiring a lock", failure, true);
                if !failed.error.may_have_taken_effect() || lacks_lock_node {
                    state.update(session, QueueEntry::not_created);
                }
                return if lacks_lock_node { Ok(None) } else { Err(failed) };
            }
        };
        if new.session != session.id {
            return Err(Error::unexpected_reply("a ZooKeeper node was created by another session").into());
        }
        state.update(session, |entry| entry.created(new.node.clone()));
        Ok(Some(new))
    }

    /// The entry right before the new one, if it is of the same session and the claim can wait for it.
    fn last_before(&self, claim: &Claim, state: &ClaimState, new: &NewNode) -> Option<LastEntry> {
        let entry = state.entry().filter(|entry| entry.folder().space() == Space::Locks)?;
        let (session, folder) = (entry.session(), entry.folder());
        let (path, end) = (folder.node_path(&new.node.name), entry.end().clone());
        let added = LastEntry { number: new.number, path, end, holder: HeldBy::default() };
        session.last_entries.add(folder.path(), added).filter(|_| may_follow(claim, session))
    }

    /// The answer to a claim whose entry is behind another one of its session.
    fn wait_behind(&self, state: &ClaimState, entry: &QueueEntry, last: &LastEntry) -> Attempt {
        let session = entry.session();
        state.update(session, |entry| entry.wait_behind(last));
        let contention = Contention::new(last.holder.clone(), RETRY_INTERVAL.min(session.ttl));
        Attempt::Held(match session.core_session() {
            Some(core_session) => contention.on_session(core_session.clone()),
            None => contention,
        })
    }

    /// The queue after the creation: as it was listed, or as the number of the node shows it; else
    /// it is read now.
    async fn queue_after_creation(
        &self,
        entry: &QueueEntry,
        new: &NewNode,
        listed: Option<Result<Arc<Queue>, CallError>>,
    ) -> Result<Arc<Queue>, CallError> {
        let session = entry.session();
        match listed {
            Some(queue) => queue,
            None if new.has_new_folder || session.uncontended.is_sole(entry.folder().path(), new.number) => {
                Ok(Arc::new(Queue::of(vec![new.node.name.clone()], entry.folder().space())))
            }
            None => Box::pin(session.queue_reader.read(session.client(), entry.folder(), false)).await,
        }
    }

    /// Answers by the position of the new node. A claim that does not queue is withdrawn unless it
    /// is admitted.
    async fn settle_entry(
        &self,
        claim: &Claim,
        state: &ClaimState,
        entry: &QueueEntry,
        new: NewNode,
        queue: &Queue,
    ) -> Result<Attempt, CallError> {
        let session = entry.session();
        let Some(position) = queue.position_of(&new.node.name) else {
            let text = "a ZooKeeper node was deleted immediately after it was created";
            return Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text).into());
        };
        if queue.is_single() {
            let sole = session.uncontended.sole_entry(entry.folder().path(), new.number);
            state.update(session, |entry| entry.set_sole(sole));
        }
        if !queue.is_admitted(position) && !claim.queues() {
            // Another claim was faster: nothing of this one may stay.
            let path = entry.folder().node_path(&new.node.name);
            Box::pin(session.client().call(|client| delete_node(client, path, "acquiring a lock"))).await?;
            state.update(session, |entry| {
                entry.deleted();
                session.last_entries.end(entry.folder().path(), entry.end(), false);
            });
        }
        let mut entry = entry.clone();
        entry.created(new.node);
        self.answer(claim, state, &entry, queue, position).await.map_err(with_unknown_effect)
    }
}

impl Creation {
    async fn send_on(self, session: &ZkSession) -> Result<CreationReplies, CallError> {
        let is_first = self.plan == Plan::Sole || self.node.lacks_folder;
        if is_first && self.folder.space() == Space::Locks && self.node.data.len() <= MAX_BATCHED_BYTES {
            let created = session.write_sender().create(self.node).await?;
            return Ok(CreationReplies { created, queue: None, watcher: None });
        }
        session.client().call(|client| self.send(client)).await
    }

    /// Sends the requests together. Requests of one session are served in their order: the watch is set
    /// before the creation, and the list shows the queue after it.
    async fn send(self, client: Client) -> Result<CreationReplies, CallError> {
        let watch = (self.plan == Plan::ListAndWatch).then(|| client.check_and_watch_stat(self.folder.path()));
        let create = self.node.create(&client);
        let (created, queue) = match self.plan {
            Plan::NoRead | Plan::Sole => (create.await, None),
            Plan::List | Plan::ListAndWatch => {
                let (created, queue) = join(create, read_queue(&client, &self.folder, false)).await;
                (created, Some(queue.map(Arc::new)))
            }
        };
        // A lock node that was missing then is watched at the next use.
        let watcher = match watch {
            Some(watch) => watch.await.ok().and_then(|(stat, watcher)| stat.map(|_| watcher)),
            None => None,
        };
        Ok(CreationReplies { created, queue, watcher })
    }
}

/// Returns `true` if the claim can wait for whichever entry is before its own. One without a shared session
/// is kept by asking again.
fn may_follow(claim: &Claim, session: &ZkSession) -> bool {
    claim.queues() && claim.share().is_exclusive() && session.core_session().is_some()
}

/// The name of the claim's node, without its number. The value of a lock is the node's data, as it
/// is, as Curator's `LeaderSelector` has it.
fn prefix(claim: &Claim, session: &ZkSession) -> String {
    let share = claim.share();
    let is_value = share == Share::Lock && claim.value().is_some();
    entry_prefix(claim.holder(), share, if is_value { Form::Value(session.ttl) } else { Form::Record })
}
