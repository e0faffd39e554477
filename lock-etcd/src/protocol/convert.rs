//! Conversions between read and write locks, by changing the holder's key.

use etcd_client::{Txn, TxnOp};
use futures_util::future::BoxFuture;
use lock_core::{Claim, Effect, Error, ErrorKind, Lease, Result, Share, Space};

use super::Context;
use super::claim::{ClaimState, Entry, Rewrite};
use crate::client::txn::{absent, delete, get, modified_at, on_lease, put, txn};
use crate::layout::keys::{candidate_record, dir, range_end};
use crate::layout::record::with_share;

/// The maximum number of attempts. Only this claim's own calls with lost replies can change its key meanwhile.
const MAX_TRIES: usize = 4;

/// A change to a holder's key: a conversion, or a new published value.
pub(super) struct KeyChange {
    /// The key after the change. A new key goes to the end of the queue.
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
    /// The share that the claim has afterwards.
    pub(super) share: Share,
    /// The change applies only if no other key is in the queue.
    pub(super) if_alone: bool,
}

/// Converts the share of a claim that holds its name.
///
/// A writer is downgraded in place, because a new key would be behind the waiting writers. Other programs still see a
/// writer. A reader is upgraded only if no other key is in the queue, so that it overtakes nobody.
pub(crate) async fn convert(cx: &Context, claim: &Claim, expected: u64, to: Share) -> Result<Option<Lease>> {
    let state = ClaimState::of(claim);
    let Some(entry) = state.entry() else { return Ok(None) };
    let Some(token) = entry.token else { return Ok(None) };
    if candidate_record(&entry.key).is_some() || to.space() == Space::Permits || claim.share().space() != to.space() {
        let text = "etcd can convert only read and write locks, not permits or election candidates";
        return Err(Error::new(ErrorKind::InvalidConfig, Effect::None, text));
    }
    if entry.share().is_exclusive() == to.is_exclusive() {
        return Ok(cx.renewer.exists(&entry).await?.then(|| entry.granted(cx.realm(), token)));
    }
    if token != expected {
        // The request is late, and another conversion has followed it.
        return Ok(None);
    }
    let key = if to.is_exclusive() { entry.pooled_key.key_in(&dir(Share::Lock)) } else { entry.key.clone() };
    // A new key's create revision is that of the upgrade. A key changed in place does not record it.
    let is_shown = if to.is_exclusive() { key != entry.key } else { entry.is_granted_at_once() };
    let Some(value) = with_share(entry.value(), to, !is_shown) else { return Ok(None) };
    let change = KeyChange { key, value, share: to, if_alone: to.is_exclusive() };
    let Some(revision) = change_key(cx, state, &entry, &change).await? else { return Ok(None) };
    // A downgrade keeps the token. The readers that left may have had greater ones.
    let token = if to.is_exclusive() { revision.unsigned_abs() } else { token };
    state.update(&change.key, |stored| stored.token = Some(token));
    Ok(Some(entry.granted(cx.realm(), token)))
}

/// Changes the claim's key atomically, and records the change. Returns the key's new modification revision, or `None`
/// if the claim no longer owns the key or other keys block the change.
///
/// The condition is the key's last revision, so that a late duplicate of an earlier call changes nothing. After a lost
/// reply, the change is recognized by its value.
pub(super) fn change_key<'a>(
    cx: &'a Context,
    state: &'a ClaimState,
    entry: &'a Entry,
    change: &'a KeyChange,
) -> BoxFuture<'a, Result<Option<i64>>> {
    Box::pin(async move {
        let mut known = entry.rewrite.as_ref().map_or(entry.create_revision, |rewrite| rewrite.mod_revision);
        let is_moved = change.key != entry.key;
        let other_key = is_moved.then(|| change.key.clone()).or_else(|| entry.rewrite.as_ref()?.other_key.clone());
        let pending = Rewrite { value: entry.value().to_vec(), mod_revision: known, share: entry.share(), other_key };
        state.update(&entry.key, |stored| stored.rewrite = Some(Box::new(pending)));
        for _ in 0..MAX_TRIES {
            let reply = cx.run_in_realm("changing a lease", TxnOp::txn(change.transaction(entry, known))).await?;
            let own = |index| reply.key(index).filter(|key| key.lease_id == entry.lease.id);
            let (created, modified) = match (own(0), own(1)) {
                _ if reply.succeeded => (reply.revision, reply.revision),
                (_, Some(moved)) => (moved.create_revision, moved.mod_revision),
                (None, _) => return Ok(None),
                (Some(current), _) if current.mod_revision == known => return Ok(None),
                (Some(current), _) if current.value == change.value && !is_moved => {
                    (current.create_revision, current.mod_revision)
                }
                (Some(current), _) => {
                    known = current.mod_revision;
                    continue;
                }
            };
            state.update(&entry.key, |stored| {
                let other_key = stored.rewrite.take().and_then(|rewrite| rewrite.other_key);
                let other_key = if is_moved { Some(entry.key.clone()) } else { other_key };
                let value = change.value.clone();
                let share = change.share;
                stored.rewrite = Some(Box::new(Rewrite { value, mod_revision: modified, share, other_key }));
                if is_moved {
                    stored.key = change.key.clone();
                    stored.dir = Share::Lock;
                    stored.create_revision = created;
                }
            });
            return Ok(Some(modified));
        }
        let text = "earlier calls whose responses were lost may still be changing this lease";
        Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text))
    })
}

impl KeyChange {
    fn transaction(&self, entry: &Entry, known: i64) -> Txn {
        let mut unchanged = vec![modified_at(&entry.key, known), on_lease(&entry.key, entry.lease.id)];
        if self.if_alone {
            unchanged.push(absent(&entry.range).with_range(entry.key.clone()));
            unchanged.push(absent(&[&entry.key[..], &[0]].concat()).with_range(range_end(&entry.range)));
        }
        let write = put(&self.key, &self.value, entry.lease.id);
        if self.key == entry.key {
            txn(unchanged, [write], [get(&entry.key)])
        } else {
            txn(unchanged, [write, delete(&entry.key)], [get(&entry.key), get(&self.key)])
        }
    }
}
