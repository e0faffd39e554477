//! [`QueueEntry`]: the record of one claim's entry in a queue.

use std::sync::Arc;

use lock_core::kit::unix_seconds;

use crate::entry_name::Form;
use crate::entry_node::EntryNode;
use crate::folder::Folder;
use crate::last_entries::{EntryEnd, LastEntry};
use crate::path_budget::Reservation;
use crate::session::ZkSession;
use crate::uncontended::SoleEntry;

/// The record of one claim's entry in a queue. It is kept before anything is written for the claim.
///
/// | state | node | in doubt | granted |
/// |---|---|---|---|
/// | no node | none | no | no |
/// | [creating](QueueEntry::creating): no answer yet | none | yes | no |
/// | [created](QueueEntry::created): waits | known | no | no |
/// | [granted](QueueEntry::grant) | known | no | yes |
/// | [converting](QueueEntry::converting): no answer yet | known, or replaced | yes | yes |
#[derive(Clone, Debug)]
pub(crate) struct QueueEntry {
    folder: Folder,
    session: Arc<ZkSession>,
    reservation: Arc<Reservation>,
    /// The entry only keeps a place, on a shorter session than the claim needs.
    is_placeholder: bool,
    /// The deletion of its node may have been sent, although the claim still waits.
    is_abandoned: bool,
    node: Option<EntryNode>,
    in_doubt: bool,
    granted: bool,
    /// Set if the entry was the only one in its queue when it was made.
    sole: Option<SoleEntry>,
    /// The time of the grant, by the wall clock, in seconds.
    since: Option<u64>,
    /// The node does not have that time yet.
    lacks_since: bool,
    /// The path of the node whose end may admit the entry, as of the last read of the queue.
    predecessor: Option<String>,
    /// The end of that node, if it is of this session too.
    predecessor_end: Option<Arc<EntryEnd>>,
    /// That node was there when the entry's own was made, right after it.
    is_next: bool,
    /// The end of the entry's own node.
    end: Arc<EntryEnd>,
}

impl QueueEntry {
    /// The record of an entry that is to be made on this session; `None` if the session is full.
    pub(crate) fn new(folder: Folder, session: Arc<ZkSession>) -> Option<QueueEntry> {
        Some(QueueEntry {
            reservation: Arc::new(session.path_budget.reserve(&folder)?),
            folder,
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
            predecessor_end: None,
            is_next: false,
            end: Arc::default(),
        })
    }

    pub(crate) fn into_placeholder(self) -> QueueEntry {
        QueueEntry { is_placeholder: true, ..self }
    }

    pub(crate) fn is_placeholder(&self) -> bool {
        self.is_placeholder
    }

    pub(crate) fn abandon(&mut self) {
        self.is_abandoned = true;
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.is_abandoned
    }

    pub(crate) fn reservation(&self) -> &Reservation {
        &self.reservation
    }

    /// The node below which it is.
    pub(crate) fn folder(&self) -> &Folder {
        &self.folder
    }

    pub(crate) fn session(&self) -> &Arc<ZkSession> {
        &self.session
    }

    /// The entry's node; `None` while it is not known.
    pub(crate) fn node(&self) -> Option<&EntryNode> {
        self.node.as_ref()
    }

    /// The path of the entry's node.
    pub(crate) fn node_path(&self) -> Option<String> {
        self.node.as_ref().map(|node| self.folder.node_path(&node.name))
    }

    /// Returns `true` if the creation or conversion of a node has no answer yet, and may never have:
    /// there may be a node that is not known.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.in_doubt
    }

    /// Returns `true` if the claim was granted the lock.
    pub(crate) fn is_granted(&self) -> bool {
        self.granted
    }

    /// The record for [`Uncontended`](crate::uncontended::Uncontended), if the entry was the only
    /// one in its queue when it was made.
    pub(crate) fn sole(&self) -> Option<SoleEntry> {
        self.sole
    }

    /// The time of the grant, by the wall clock, in seconds.
    pub(crate) fn since(&self) -> Option<u64> {
        self.since
    }

    /// The time of the grant, if the node does not have it yet.
    pub(crate) fn unwritten_since(&self) -> Option<u64> {
        // A replacement has the time already, and a token that must not be overwritten.
        let is_original = || self.node()?.entry_name(self.folder.space()).filter(|name| name.form != Form::Held);
        self.since.filter(|_| self.lacks_since && is_original().is_some())
    }

    /// The path of the node whose end may admit the entry.
    pub(crate) fn predecessor(&self) -> Option<&str> {
        self.predecessor.as_deref()
    }

    /// The end of that node, if it is of this session too.
    pub(crate) fn predecessor_end(&self) -> Option<&Arc<EntryEnd>> {
        self.predecessor_end.as_ref()
    }

    /// Returns `true` if nobody is before this entry, provided that its node exists: the lock was passed
    /// on by the only holder, after which nobody came but this entry.
    ///
    /// Lower numbers are not given again as long as the lock node exists; and it did, since it was never
    /// empty from that holder's entry to this one.
    pub(crate) fn is_passed_on(&self) -> bool {
        !self.granted && self.is_next && self.predecessor_end.as_ref().is_some_and(|end| end.passed_on())
    }

    /// The end of the entry's own node.
    pub(crate) fn end(&self) -> &Arc<EntryEnd> {
        &self.end
    }

    /// A node is about to be created: from now on there may be one.
    pub(crate) fn creating(&mut self) {
        self.reservation.set_may_have_node(true);
        self.end = Arc::default();
        (self.node, self.in_doubt, self.granted, self.sole) = (None, true, false, None);
        // What the last one waited for says nothing of the new one.
        self.wait_for(None);
    }

    /// The creation certainly made no node.
    pub(crate) fn not_created(&mut self) {
        self.in_doubt = false;
        self.reservation.set_may_have_node(false);
    }

    /// The node exists.
    pub(crate) fn created(&mut self, node: EntryNode) {
        (self.node, self.in_doubt) = (Some(node), false);
    }

    /// The node was the only one in its queue when it was made, if there is a record of that.
    pub(crate) fn set_sole(&mut self, sole: Option<SoleEntry>) {
        self.sole = sole;
    }

    /// The lock is granted. The node of a claim that queues does not have the time of the grant
    /// yet.
    pub(crate) fn grant(&mut self, queues: bool) {
        if !std::mem::replace(&mut self.granted, true) {
            (self.since, self.lacks_since) = (unix_seconds(), queues);
        }
    }

    /// The time of the grant is written into the node.
    pub(crate) fn since_written(&mut self) {
        self.lacks_since = false;
    }

    /// The node is about to be replaced by one of another share.
    pub(crate) fn converting(&mut self) {
        self.in_doubt = true;
    }

    /// The node was replaced by this one, whose record has the time of the grant.
    pub(crate) fn converted(&mut self, node: EntryNode) {
        (self.node, self.in_doubt, self.sole, self.lacks_since) = (Some(node), false, None, false);
    }

    /// The entry waits for the node with this path to go.
    pub(crate) fn wait_for(&mut self, predecessor: Option<String>) {
        (self.predecessor, self.predecessor_end, self.is_next) = (predecessor, None, false);
    }

    /// The entry waits for one of its own session.
    pub(crate) fn wait_behind(&mut self, last: &LastEntry) {
        (self.predecessor, self.predecessor_end) = (Some(last.path.clone()), Some(last.end.clone()));
        self.is_next = last.end.is_to_come();
    }

    /// The node does not exist, and none can come any more.
    pub(crate) fn lost(&mut self) {
        (self.node, self.in_doubt, self.granted) = (None, false, false);
        self.reservation.set_may_have_node(false);
    }

    /// The node is deleted. A request that was given up may still make another one, so that a doubt
    /// stays.
    pub(crate) fn deleted(&mut self) {
        (self.node, self.granted) = (None, false);
        self.reservation.set_may_have_node(self.in_doubt);
    }
}
