//! [`KeyChange`]: a change of the key that a claim holds a name with.

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp};
use lock_core::{Effect, Error, ErrorKind, Result, Share};

use crate::backend::Backend;
use crate::claim_state::ClaimState;
use crate::key_layout::range_end;
use crate::lock_key::LockKey;
use crate::queue_entry::{QueueEntry, Rewrite};

/// A change of the key that a claim holds a name with: a conversion, or a published value.
pub(crate) struct KeyChange {
    /// The key afterwards. Another one has the place at the end of the line.
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
    /// The share that the claim has afterwards.
    pub(crate) share: Share,
    /// It is made only if nobody else has a key in the line.
    pub(crate) if_alone: bool,
}

/// Maximum number of tries. Only calls of this claim whose replies were lost change its key
/// meanwhile.
const MAX_TRIES: usize = 4;

impl Backend {
    /// Changes the claim's key in one step, and notes it. Returns the key's new modification
    /// revision; `None` if the key is not the claim's any more, or others are in the way.
    ///
    /// The condition is the key's last revision, so that a late duplicate of an earlier call changes
    /// nothing. After a lost reply the change is recognised by its value.
    pub(crate) async fn change_key(
        &self,
        state: &ClaimState,
        entry: &QueueEntry,
        change: &KeyChange,
    ) -> Result<Option<i64>> {
        let known = entry.rewrite.as_ref().map_or(entry.create_revision, |rewrite| rewrite.mod_revision);
        let is_moved = change.key != entry.key;
        state.update(&entry.key, |noted| {
            let (value, other_key) = (entry.value().to_vec(), is_moved.then(|| change.key.clone()));
            let other_key = other_key.or_else(|| entry.rewrite.as_ref()?.other_key.clone());
            noted.rewrite = Some(Box::new(Rewrite { value, mod_revision: known, share: entry.share(), other_key }));
        });
        let Some(changed) = self.apply(entry, change, known).await? else { return Ok(None) };
        state.update(&entry.key, |noted| {
            let other_key = noted.rewrite.take().and_then(|rewrite| rewrite.other_key);
            let other_key = if is_moved { Some(entry.key.clone()) } else { other_key };
            let (value, mod_revision) = (change.value.clone(), changed.mod_revision);
            noted.rewrite = Some(Box::new(Rewrite { value, mod_revision, share: change.share, other_key }));
            if is_moved {
                (noted.key, noted.folder) = (change.key.clone(), Share::Lock);
                noted.create_revision = changed.create_revision;
            }
        });
        Ok(Some(changed.mod_revision))
    }

    /// Applies the change to a key whose modification revision is `known`.
    async fn apply(&self, entry: &QueueEntry, change: &KeyChange, mut known: i64) -> Result<Option<LockKey>> {
        let is_own = |key: &LockKey| key.lease_id == entry.lease_id;
        for _ in 0..MAX_TRIES {
            let reply = self.transact_in_realm("changing a lease", change.transaction(entry, known)).await?;
            if reply.response.succeeded() {
                return Ok(Some(change.made(entry, reply.revision)));
            }
            let mut read = LockKey::firsts(&reply.response).into_iter().map(|key| key.filter(is_own));
            let (current, moved) = (read.next().flatten(), read.next().flatten());
            match current {
                _ if moved.is_some() => return Ok(moved),
                None => return Ok(None),
                Some(current) if current.mod_revision == known => return Ok(None),
                Some(current) if current.value == change.value && change.key == entry.key => return Ok(Some(current)),
                Some(current) => known = current.mod_revision,
            }
        }
        let text = "earlier calls whose responses were lost may still be changing this lease";
        Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text))
    }
}

impl KeyChange {
    fn transaction(&self, entry: &QueueEntry, known: i64) -> Txn {
        let mut unchanged = vec![
            Compare::mod_revision(entry.key.clone(), CompareOp::Equal, known),
            Compare::lease(entry.key.clone(), CompareOp::Equal, entry.lease_id),
        ];
        if self.if_alone {
            let is_empty = |from: Vec<u8>, end| Compare::create_revision(from, CompareOp::Equal, 0).with_range(end);
            unchanged.push(is_empty(entry.range.clone(), entry.key.clone()));
            unchanged.push(is_empty([&entry.key[..], &[0]].concat(), range_end(&entry.range)));
        }
        let on_lease = PutOptions::new().with_lease(entry.lease_id);
        let mut change = vec![TxnOp::put(&self.key[..], &self.value[..], Some(on_lease))];
        let mut read = vec![TxnOp::get(entry.key.clone(), None)];
        if self.key != entry.key {
            change.push(TxnOp::delete(entry.key.clone(), None));
            read.push(TxnOp::get(self.key.clone(), None));
        }
        Txn::new().when(unchanged).and_then(change).or_else(read)
    }

    /// The key as the transaction at this revision has left it.
    fn made(&self, entry: &QueueEntry, revision: i64) -> LockKey {
        LockKey {
            key: self.key.clone(),
            create_revision: if self.key == entry.key { entry.create_revision } else { revision },
            mod_revision: revision,
            lease_id: entry.lease_id,
            value: self.value.clone(),
        }
    }
}
