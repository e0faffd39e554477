//! [`QueueView`]: the queue of a lock, as one linearizable transaction read it.

use etcd_client::{GetResponse, KeyValue, TxnOpResponse, TxnResponse};
use lock_core::{Error, Result};

use crate::lock_key::LockKey;
use crate::queue_entry::QueueEntry;
use crate::sharer_view::SharerView;
use crate::txn_reply::TxnReply;

/// The queue of a lock, as one linearizable transaction read it, seen from one claim.
#[derive(Debug)]
pub(crate) struct QueueView {
    pub(crate) revision: i64,
    /// The claim's own key.
    pub(crate) own: Option<LockKey>,
    /// The key with the lowest create revision: its owner holds the lock.
    pub(crate) head: Option<LockKey>,
    /// The next older key than the claim's own.
    pub(crate) predecessor: Option<LockKey>,
    /// Number of keys ahead, if it is known.
    pub(crate) ahead: Option<u32>,
    /// For a sharer, whether it is admitted; everybody else is if its key is the head.
    is_admitted: Option<bool>,
    /// For a sharer, the number of changes without which it is not admitted.
    pub(crate) awaited_changes: u32,
}

impl QueueView {
    /// The view in the reply to [`acquire`](crate::transactions::acquire).
    pub(crate) fn parse(entry: &QueueEntry, reply: &TxnReply) -> Result<QueueView> {
        let mut view = QueueView::empty(reply.revision);
        let (ops, enqueued) = outcome(&reply.response);
        match &ops[..] {
            // The lock is held, and nothing else was asked.
            [] => {}
            // Acquired: the queue was empty. A leader writes its record too.
            [TxnOpResponse::Put(_)] | [TxnOpResponse::Put(_), TxnOpResponse::Put(_)] => {
                view.own = Some(view.written(entry, &entry.value_if_free));
                view.head = view.own.clone();
            }
            [TxnOpResponse::Put(_), TxnOpResponse::Get(head), TxnOpResponse::Get(last)] if enqueued => {
                view.own = Some(view.written(entry, &entry.value_if_queued));
                view.head = LockKey::first(head);
                view.predecessor = last.kvs().iter().find(|kv| kv.key() != entry.key).map(LockKey::of);
                view.ahead = u32::try_from(last.count() - 1).ok();
            }
            [TxnOpResponse::Get(own), TxnOpResponse::Get(queue)] => view.read(own, queue),
            _ => return Err(unexpected()),
        }
        Ok(view)
    }

    /// The view in the reply to [`enqueue_behind`](crate::transactions::enqueue_behind); `None` if
    /// it wrote nothing. The predecessor is missing if it is gone.
    pub(crate) fn parse_enqueued(entry: &QueueEntry, predecessor_revision: i64, reply: &TxnReply) -> Option<QueueView> {
        let mut view = QueueView::empty(reply.revision);
        let ops = reply.response.op_responses();
        let [TxnOpResponse::Put(_), TxnOpResponse::Get(predecessor), TxnOpResponse::Get(queue)] = &ops[..] else {
            return None;
        };
        view.own = Some(view.written(entry, &entry.value_if_queued));
        view.predecessor = first_at(predecessor, predecessor_revision);
        view.ahead = u32::try_from(queue.count() - 1).ok();
        Some(view)
    }

    /// The view in the reply to [`read_place`](crate::transactions::read_place), without the head.
    pub(crate) fn parse_place(entry: &QueueEntry, reply: &TxnReply) -> Result<QueueView> {
        let mut view = QueueView::empty(reply.revision);
        let ops = reply.response.op_responses();
        let [TxnOpResponse::Get(own), TxnOpResponse::Get(older)] = &ops[..] else { return Err(unexpected()) };
        view.own = LockKey::first(own).filter(|own| entry.is_current(own));
        // Keys are used again, by claims that come later.
        view.predecessor = LockKey::first(older).filter(|key| key.create_revision < entry.create_revision);
        Ok(view)
    }

    /// The head and the number of keys ahead in the reply to
    /// [`read_line_ahead`](crate::transactions::read_line_ahead); `None` if no key is ahead any more,
    /// or too many to be counted.
    pub(crate) fn parse_line_ahead(response: &TxnResponse) -> Option<(LockKey, u32)> {
        let ops = response.op_responses();
        let [TxnOpResponse::Get(head), TxnOpResponse::Get(ahead)] = &ops[..] else { return None };
        let count = u32::try_from(ahead.kvs().len()).ok().filter(|count| *count > 0 && !ahead.more())?;
        Some((LockKey::first(head)?, count))
    }

    /// The view of an entry that another transaction found admitted at `revision`: a release of this process, or
    /// the move to its final lease.
    pub(crate) fn of_head(entry: &QueueEntry, revision: i64) -> QueueView {
        let mut view = QueueView::empty(revision);
        view.own = Some(key_of(entry, &entry.value_if_queued, entry.create_revision));
        view.head = view.own.clone();
        view
    }

    /// The claim's own key, if it has the lock or its share of it.
    pub(crate) fn admitted(&self, entry: &QueueEntry) -> Option<&LockKey> {
        self.own.as_ref().filter(|own| entry.owns(own) && self.is_granted(own))
    }

    /// True if the claim's own key has the lock, or its share of it.
    pub(crate) fn is_granted(&self, own: &LockKey) -> bool {
        self.is_admitted.unwrap_or_else(|| self.head.as_ref().is_some_and(|head| head.key == own.key))
    }

    /// The claim's own key, if it is a candidate's that had to wait and leads from now on: its record
    /// is still to be written.
    pub(crate) fn newly_leading(&self, entry: &QueueEntry) -> Option<LockKey> {
        let own = self.admitted(entry).filter(|_| entry.leader_key.is_some() && entry.token.is_none())?;
        (own.create_revision != self.revision).then(|| own.clone())
    }

    pub(crate) fn empty(revision: i64) -> QueueView {
        QueueView {
            revision,
            own: None,
            head: None,
            predecessor: None,
            ahead: None,
            is_admitted: None,
            awaited_changes: 0,
        }
    }

    /// The entry's key as this transaction wrote it.
    fn written(&self, entry: &QueueEntry, value: &[u8]) -> LockKey {
        key_of(entry, value, self.revision)
    }

    /// Takes the claim's own key, and the rest from the oldest keys of the queue.
    fn read(&mut self, own: &GetResponse, queue: &GetResponse) {
        let own = LockKey::first(own);
        let is_older = |kv: &&KeyValue| own.as_ref().is_none_or(|own| kv.create_revision() < own.create_revision);
        let older = queue.kvs().iter().filter(is_older);
        self.predecessor = older.clone().next_back().map(LockKey::of);
        let ahead = (!queue.more()).then(|| u32::try_from(older.count()).unwrap_or(u32::MAX));
        self.ahead = ahead.filter(|_| own.is_some());
        self.head = LockKey::first(queue).or_else(|| own.clone());
        self.own = own;
    }
}

impl From<SharerView> for QueueView {
    fn from(view: SharerView) -> QueueView {
        QueueView {
            own: view.own,
            head: view.head,
            ahead: view.ahead,
            is_admitted: Some(view.is_admitted),
            awaited_changes: view.awaited_changes,
            ..QueueView::empty(view.revision)
        }
    }
}

/// The operations of the branch that ran, and whether it created the entry behind others.
fn outcome(response: &TxnResponse) -> (Vec<TxnOpResponse>, bool) {
    let ops = response.op_responses();
    match &ops[..] {
        [TxnOpResponse::Txn(inner)] => (inner.op_responses(), inner.succeeded()),
        _ => (ops, false),
    }
}

/// The entry's key with this value, created at `revision` and unchanged since.
fn key_of(entry: &QueueEntry, value: &[u8], revision: i64) -> LockKey {
    LockKey {
        key: entry.key.clone(),
        create_revision: revision,
        mod_revision: revision,
        lease_id: entry.lease_id,
        value: value.to_vec(),
    }
}

/// The key of a read, if it has this create revision.
fn first_at(get: &GetResponse, create_revision: i64) -> Option<LockKey> {
    LockKey::first(get).filter(|key| key.create_revision == create_revision)
}

fn unexpected() -> Error {
    Error::unexpected_reply("an etcd transaction returned unexpected results")
}
