//! [`SharerView`]: the line ahead of a sharer, as one linearizable transaction read it.

use etcd_client::{GetResponse, TxnOpResponse};
use lock_core::{Error, Result, Share};

use crate::holder_record::is_reader;
use crate::key_layout::limit_of_folder;
use crate::lock_key::LockKey;
use crate::queue_entry::QueueEntry;
use crate::txn_reply::TxnReply;

/// The line ahead of a sharer, as one linearizable transaction read it.
///
/// An entry is admitted if fewer keys are ahead than the smallest limit among its own share and
/// theirs. It reads older keys only, which can only leave: who is admitted once remains so.
#[derive(Debug)]
pub(crate) struct SharerView {
    pub(crate) revision: i64,
    /// The claim's own key.
    pub(crate) own: Option<LockKey>,
    /// The key was created by this transaction.
    pub(crate) is_new: bool,
    pub(crate) head: Option<LockKey>,
    /// Number of keys ahead, if it is known.
    pub(crate) ahead: Option<u32>,
    pub(crate) is_admitted: bool,
    /// The number of changes without which it is not admitted.
    pub(crate) awaited_changes: u32,
}

impl SharerView {
    /// The view in the reply to [`acquire`](crate::sharer_transactions::acquire) or
    /// [`read`](crate::sharer_transactions::read).
    pub(crate) fn parse(entry: &QueueEntry, reply: &TxnReply) -> Result<SharerView> {
        let mut view = SharerView {
            revision: reply.revision,
            own: None,
            is_new: false,
            head: None,
            ahead: None,
            is_admitted: false,
            awaited_changes: 1,
        };
        let mut ops = reply.response.op_responses();
        if let [TxnOpResponse::Txn(inner)] = &ops[..] {
            ops = inner.op_responses();
        }
        match &ops[..] {
            [TxnOpResponse::Put(_)] => {
                view.enter(entry, &entry.value_if_free);
                (view.is_admitted, view.head) = (true, view.own.clone());
            }
            // It was there already, or may not enter.
            [TxnOpResponse::Get(own)] => view.own = LockKey::first(own),
            [TxnOpResponse::Put(_), in_the_way @ ..] => {
                view.enter(entry, &entry.value_if_queued);
                view.judge(entry, in_the_way)?;
            }
            [TxnOpResponse::Get(own), in_the_way @ ..] => {
                view.own = LockKey::first(own);
                view.judge(entry, in_the_way)?;
            }
            _ => return Err(unexpected()),
        }
        Ok(view)
    }

    /// Takes the entry's key as this transaction created it.
    fn enter(&mut self, entry: &QueueEntry, value: &[u8]) {
        self.is_new = true;
        self.own = Some(LockKey {
            key: entry.key.clone(),
            create_revision: self.revision,
            mod_revision: self.revision,
            lease_id: entry.lease_id,
            value: value.to_vec(),
        });
    }

    /// Judges by what was read whether the entry is admitted.
    fn judge(&mut self, entry: &QueueEntry, read: &[TxnOpResponse]) -> Result<()> {
        let get = |op: &TxnOpResponse| match op {
            TxnOpResponse::Get(get) => Ok(get.clone()),
            _ => Err(unexpected()),
        };
        let read = read.iter().map(get).collect::<Result<Vec<_>>>()?;
        let [head, in_the_way @ ..] = &read[..] else { return Err(unexpected()) };
        self.head = LockKey::first(head);
        let is_placed = entry.create_revision != 0;
        if !is_placed {
            self.ahead = u32::try_from(head.count() - i64::from(self.is_new)).ok();
        }
        match (entry.folder, in_the_way) {
            (Share::Permit(permits), [keys]) => {
                let counted = count_ahead(keys);
                self.ahead = if is_placed { counted } else { self.ahead };
                let ahead = self.ahead.unwrap_or(u32::MAX);
                // A key of an unknown kind admits nobody beside it.
                let seen = head.kvs().iter().chain(keys.kvs());
                let limits = seen.map(|kv| limit_of_folder(&entry.range, kv.key()).unwrap_or(1));
                self.is_admitted = ahead < limits.fold(permits.get(), u32::min);
                let in_the_way = u32::try_from(keys.kvs().len()).unwrap_or(u32::MAX).max(self.ahead.unwrap_or(0));
                self.awaited_changes = in_the_way.saturating_sub(permits.get() - 1).max(1);
            }
            (_, [before, after, ahead @ ..]) => {
                // A writer that has become a reader keeps its key.
                let writers = [before, after].into_iter().flat_map(|keys| keys.kvs()).map(LockKey::of);
                let writers = writers.filter(|key| !is_reader(key)).count();
                self.is_admitted = writers == 0;
                self.awaited_changes = u32::try_from(writers).unwrap_or(u32::MAX).max(1);
                if let [ahead] = ahead {
                    self.ahead = count_ahead(ahead);
                }
            }
            _ => return Err(unexpected()),
        }
        Ok(())
    }
}

/// The number of keys in a read; `None` if there are more.
fn count_ahead(keys: &GetResponse) -> Option<u32> {
    (!keys.more()).then(|| u32::try_from(keys.kvs().len()).unwrap_or(u32::MAX))
}

fn unexpected() -> Error {
    Error::unexpected_reply("an etcd transaction returned unexpected results")
}
