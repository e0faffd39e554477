//! The eviction of holders by operators.

use std::time::Duration;

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp, TxnResponse};
use lock_core::{BreakMode, Error, Eviction, FencingToken, HeldBy, LockName, Result};

use crate::backend::Backend;
use crate::call::CallKind;
use crate::holder_record::encode_vacant;
use crate::lease_grant::grant;
use crate::lock_key::LockKey;

impl Backend {
    /// Evicts the holder that was `seen`.
    pub(crate) async fn evict(&self, name: &LockName, seen: &HeldBy, mode: BreakMode) -> Result<Option<Eviction>> {
        let (_, holders) = self.read_holder_keys(seen.share.space(), name).await?;
        let is_seen = |by: &HeldBy| by.holder == seen.holder && (seen.holder.is_some() || by.info == seen.info);
        let found = holders.into_iter().map(|key| (self.held_by(&key), key)).find(|(by, _)| is_seen(by));
        let Some((mut evicted, key)) = found else { return Ok(None) };
        let Some(times) = self.read_lease_times(key.lease_id).await? else { return Ok(None) };
        evicted.remaining = Some(times.remaining);
        // The holder can renew until its key has moved, and is then valid for a whole TTL.
        let (lease_id, ttl) = grant(&self.members, times.granted).await?;
        let Some(moved) = self.move_to_lease(name, &key, lease_id).await? else {
            self.revoke(lease_id).await;
            return Ok(None);
        };
        let revision = moved.header().map(|header| header.revision().unsigned_abs());
        let token = revision.map(|revision| FencingToken::new(self.realm(), revision));
        if mode == BreakMode::Revoke {
            return Ok(Some(Eviction::new(evicted, token, ttl)));
        }
        let is_ours = Compare::lease(key.key.clone(), CompareOp::Equal, lease_id);
        let delete = Txn::new().when([is_ours]).and_then([TxnOp::delete(key.key, None)]);
        self.transact(CallKind::Request, "breaking a lock", delete).await?;
        self.revoke(lease_id).await;
        Ok(Some(Eviction::new(evicted, token, Duration::ZERO)))
    }

    /// Rewrites the holder's key onto another lease, in one step; `None` if the key has changed.
    ///
    /// The key keeps its create revision and so its place in the queue, also for other programs, but
    /// it is no longer the holder's.
    async fn move_to_lease(&self, name: &LockName, held: &LockKey, lease_id: i64) -> Result<Option<TxnResponse>> {
        let value = encode_vacant(held);
        let unchanged = [
            Compare::create_revision(held.key.clone(), CompareOp::Equal, held.create_revision),
            Compare::mod_revision(held.key.clone(), CompareOp::Equal, held.mod_revision),
        ];
        let rewrite = TxnOp::put(held.key.clone(), value, Some(PutOptions::new().with_lease(lease_id)));
        let txn = Txn::new().when(unchanged).and_then([rewrite]);
        let reply = self.transact(CallKind::Request, "breaking a lock", txn).await?;
        if reply.value.succeeded() {
            return Ok(Some(reply.value));
        }
        // The key has changed, maybe by this very call before its reply was lost: only a new
        // inspection shows it.
        if reply.in_doubt {
            let text = format!("the response to breaking \"{name}\" was lost; inspect the lock again");
            return Err(Error::unexpected_reply(text));
        }
        Ok(None)
    }
}
