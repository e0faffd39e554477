//! The state that the store keeps with each claim.

use std::sync::{Arc, Mutex, OnceLock};

use lock_core::kit::locked;
use lock_core::{Claim, Holder, Moment};
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};
use zookeeper_client::Client as ZkClient;

use super::last_entries::EntryEnd;
use super::leftovers::NameUse;
use super::queue::{read_entry, read_queue};
use super::session::{Reservation, ZkSession};
use super::uncontended::SoleEntry;
use crate::client::nodes::delete_node;
use crate::error::CallResult;
use crate::layout::entry_name::EntryName;
use crate::layout::keys::QueueDir;
use crate::layout::record::ListedEntry;

#[derive(Default)]
pub(super) struct ClaimState {
    /// The claim's queue entry, if it has or may have one.
    entry: Mutex<Option<QueueEntry>>,
    /// Locked while the node is changed. Allocated lazily, because most nodes never are.
    changes: OnceLock<Arc<AsyncMutex<()>>>,
    /// Locked during a request. A late duplicate that races with a retry would otherwise create a second node.
    pub(super) request: AsyncMutex<()>,
    /// Set when the claim first enters the queue.
    pub(super) name_use: OnceLock<NameUse>,
}

impl ClaimState {
    pub(super) fn of(claim: &Claim) -> &ClaimState {
        claim.store_state(ClaimState::default)
    }

    /// Waits for other changes of the node, and excludes them until the guard is dropped.
    pub(super) async fn begin_change(&self) -> OwnedMutexGuard<()> {
        self.changes.get_or_init(Arc::default).clone().lock_owned().await
    }

    /// Like [`begin_change`](ClaimState::begin_change), but does nothing for a node that was never changed.
    pub(super) async fn keep_unchanged(&self) -> Option<OwnedMutexGuard<()>> {
        Some(Box::pin(self.changes.get()?.clone().lock_owned()).await)
    }

    /// Returns the token of the entry if it is granted.
    pub(super) fn granted_token(&self) -> Option<i64> {
        let entry = locked(&self.entry);
        let granted = entry.as_ref().filter(|entry| entry.granted)?;
        Some(granted.node.as_ref()?.token)
    }

    /// Returns `true` if a renewal of the entry's session listed the granted claims at this moment or later.
    pub(super) fn was_listed_since(&self, moment: Moment) -> bool {
        locked(&self.entry).as_ref().is_some_and(|entry| *locked(&entry.session.listed_at) >= Some(moment))
    }

    pub(super) fn forget_entry(&self) {
        let Some(entry) = locked(&self.entry).take() else { return };
        entry.session.last_entries.forget(&entry.dir.path, &entry.end);
    }
}

impl Drop for ClaimState {
    /// A broken lock is never released, so its session would otherwise remember the name for as long as it lasts.
    fn drop(&mut self) {
        self.forget_entry();
    }
}

/// A snapshot of a claim's queue entry. [`update`](QueueEntry::update) changes the original.
///
/// | state | node | in doubt | granted |
/// |---|---|---|---|
/// | no node | none | no | no |
/// | creating: no reply yet | none | yes | no |
/// | waiting | known | no | no |
/// | granted | known | no | yes |
/// | converting: no reply yet | known, or replaced | yes | yes |
///
/// Two further flags serve a waiter with a long TTL, whose node would block the queue for that long if it died:
///
/// 1. Its entry becomes `is_abandoned`, and its node is deleted. The deletion can outlive a cancelled request, so
///    without the flag a retry could be granted a node that is about to disappear.
/// 2. It queues again on a short session, with an entry that `is_placeholder`. That entry is never granted: when its
///    turn comes, a node on a session with the full TTL replaces it.
///
/// `lacks_since` affects only what operators see. A waiter writes its node before it knows when it will be granted, so
/// the grant sets this flag, and a later renewal adds the time.
#[derive(Clone)]
pub(super) struct QueueEntry {
    pub(super) dir: QueueDir,
    pub(super) session: Arc<ZkSession>,
    pub(super) reservation: Arc<Reservation>,
    /// The entry only keeps a queue position, on a shorter session than the claim needs.
    pub(super) is_placeholder: bool,
    /// The deletion of its node may have been sent, although the claim still waits.
    pub(super) is_abandoned: bool,
    pub(super) node: Option<EntryNode>,
    /// A creation or conversion is unanswered, so there may be an unknown node.
    pub(super) in_doubt: bool,
    pub(super) granted: bool,
    /// Set if the entry was alone in its queue when it was created.
    pub(super) sole: Option<SoleEntry>,
    /// The time of the grant, in Unix seconds.
    pub(super) since: Option<u64>,
    /// The node's record does not have that time yet.
    pub(super) lacks_since: bool,
    /// The node whose deletion may admit the entry, as of the last request.
    pub(super) predecessor: Option<Predecessor>,
    pub(super) end: Arc<EntryEnd>,
}

#[derive(Clone)]
pub(super) struct EntryNode {
    pub(super) name: String,
    /// The fencing token: the `czxid` of this node, or of the one that it replaced.
    pub(super) token: i64,
}

#[derive(Clone)]
pub(super) struct Predecessor {
    pub(super) path: String,
    /// Set if the node belongs to the same session.
    pub(super) end: Option<Arc<EntryEnd>>,
    /// The node still existed when the entry's own was created directly behind it.
    pub(super) is_adjacent: bool,
}

impl QueueEntry {
    /// Returns an entry without a node, or `None` if the session is full.
    pub(super) fn new(dir: QueueDir, session: Arc<ZkSession>) -> Option<QueueEntry> {
        Some(QueueEntry {
            reservation: Arc::new(session.reserve(&dir)?),
            dir,
            session,
            is_placeholder: false,
            is_abandoned: false,
            node: None,
            in_doubt: false,
            granted: false,
            sole: None,
            since: None,
            lacks_since: false,
            predecessor: None,
            end: Arc::default(),
        })
    }

    pub(super) fn of(claim: &Claim) -> Option<QueueEntry> {
        locked(&ClaimState::of(claim).entry).clone()
    }

    /// Makes this the claim's entry. It must precede any write, so that the node is never taken for an orphan.
    pub(super) fn attach(&self, claim: &Claim) {
        *locked(&ClaimState::of(claim).entry) = Some(self.clone());
        if let Some(shared) = &self.session.shared {
            shared.carry(claim);
        }
    }

    /// Changes the claim's entry, if it is still on this session.
    pub(super) fn update(&self, claim: &Claim, change: impl FnOnce(&mut QueueEntry)) {
        let mut current = locked(&ClaimState::of(claim).entry);
        if let Some(entry) = current.as_mut().filter(|entry| Arc::ptr_eq(&entry.session, &self.session)) {
            change(entry);
        }
    }

    pub(super) fn node_path(&self) -> Option<String> {
        self.node.as_ref().map(|node| self.dir.node_path(&node.name))
    }

    /// Returns the name of the claim's node. After an unanswered write, it is looked up by its holder.
    pub(super) async fn find_node(&self, client: &ZkClient, holder: Holder) -> CallResult<Option<EntryName>> {
        if !self.in_doubt
            && let Some(node) = self.node.as_ref()
        {
            return Ok(EntryName::parse(node.name.clone(), self.dir.space));
        }
        let queue = read_queue(client, &self.dir, true).await?;
        Ok(queue.position(holder).map(|position| queue.entries[position].clone()))
    }

    /// Reads a node of this entry's queue on its session.
    pub(super) async fn read_node(&self, name: &EntryName) -> CallResult<Option<ListedEntry>> {
        let dir = self.dir.clone();
        let name = name.clone();
        self.session.client.call(|client| async move { read_entry(&client, &dir, &name).await }).await
    }

    /// Deletes a node of this entry's queue during an acquire.
    pub(super) async fn delete_node(&self, name: &str) -> CallResult<bool> {
        let path = self.dir.node_path(name);
        self.session.client.call(|client| delete_node(client, path, "acquiring a lock")).await
    }

    /// Tells the session's next entry that this one is gone.
    pub(super) fn announce_end(&self, was_sole_holder: bool) {
        self.session.last_entries.end(&self.dir.path, &self.end, was_sole_holder);
    }

    /// Records that a node may exist from now on.
    pub(super) fn creating(&mut self) {
        self.reservation.set_may_have_node(true);
        self.end = Arc::default();
        self.predecessor = None;
        self.node = None;
        self.in_doubt = true;
        self.granted = false;
        self.sole = None;
    }

    pub(super) fn created(&mut self, node: &EntryNode) {
        self.node = Some(node.clone());
        self.in_doubt = false;
    }

    /// Records that no node exists, and that none can appear.
    pub(super) fn lost(&mut self) {
        self.in_doubt = false;
        self.deleted();
    }

    /// Records that the node was deleted. A doubt remains, because an abandoned request may still create another.
    pub(super) fn deleted(&mut self) {
        self.node = None;
        self.granted = false;
        self.reservation.set_may_have_node(self.in_doubt);
    }
}
