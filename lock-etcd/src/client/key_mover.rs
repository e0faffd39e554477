//! [`KeyMover`]: moves keys to the current lease of their [`Lineage`].
//!
//! A key keeps its value and its create revision, and so its place in the queue and its token. Only a leader's record
//! gets another value, because its mod revision was its epoch.

use std::sync::Arc;

use etcd_client::{PutOptions, TxnOp, TxnOpResponse};
use futures_util::future::BoxFuture;
use lock_core::internal::erased::{join_all, try_join_all};
use lock_core::kit::ConcurrencyLimit;
use lock_core::{Error, ErrorKind};

use super::Client;
use super::connect::CallKind;
use super::lease::list_keys;
use super::lineage::{Leases, Lineage, is_before, on_lease_before};
use super::txn::{get, modified_at, put, txn};
use crate::error::Failure;
use crate::layout::keys::{Keys, LockKey};
use crate::layout::leader_record;

/// By default, etcd takes 128 operations in a transaction, minus the two conditions of a nested one.
const MAX_BATCH_KEYS: usize = 125;

/// The limit for all sessions of a handle. A slow call is repeated at the other members, so sending all batches at once
/// doubled the writes, and cost locks.
const MAX_BATCHES_IN_FLIGHT: usize = 4;

/// A batch of this size is exempt from that limit. Otherwise many `fixed()` locks would move only four at a time, and a
/// single lock with a short TTL would wait behind thousands with a long one.
const MAX_SMALL_BATCH_KEYS: usize = 8;

/// Moves the keys of one handle.
pub(crate) struct KeyMover {
    client: Arc<Client>,
    leader_prefix: Vec<u8>,
    batches: ConcurrencyLimit,
}

impl KeyMover {
    pub(super) fn new(client: Arc<Client>, keys: &Keys) -> KeyMover {
        let leader_prefix = keys.leader_prefix().into_bytes();
        KeyMover { client, leader_prefix, batches: ConcurrencyLimit::new(MAX_BATCHES_IN_FLIGHT) }
    }

    /// Moves the keys that the earlier leases have now. It can miss one that a request is just creating, so each
    /// renewal repeats it until those leases have expired, and no guard relies on it without a check.
    pub(super) fn move_all<'a>(
        &'a self,
        lineage: &'a Lineage,
        leases: &'a Leases,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let listings = try_join_all(leases.earlier.iter().map(|id| list_keys(&self.client, *id))).await?;
            let mut keys = Vec::new();
            let mut ended = Vec::new();
            for (lease_id, listing) in leases.earlier.iter().zip(listings) {
                match listing {
                    Some(listed) => keys.extend(listed),
                    None => ended.push(*lease_id),
                }
            }
            let batches = keys.chunks(MAX_BATCH_KEYS).map(|batch| self.move_batch(lineage, leases, batch));
            for moved in join_all(batches).await {
                moved?;
            }
            lineage.finish_move(&ended);
            Ok(())
        })
    }

    async fn move_batch(&self, lineage: &Lineage, leases: &Leases, keys: &[Vec<u8>]) -> Result<(), Failure> {
        if keys.len() <= MAX_SMALL_BATCH_KEYS {
            return self.move_keys(keys, leases.current).await;
        }
        let Some(_permit) = self.batches.acquire(lineage.ttl, self.client.slot_timeouts().hold).await else {
            let text = "this process has too many locks to move within their TTL after an etcd election; raise the TTL";
            return Err(Error::refused(ErrorKind::Unavailable, text).into());
        };
        // The core repeats a slow renewal while it is still running. Both would otherwise send every batch.
        if lineage.leases().finished_moves != leases.finished_moves {
            return Ok(());
        }
        self.move_keys(keys, leases.current).await
    }

    /// Moves those of the keys that are on an earlier lease of the same lineage to the lease `to`.
    pub(crate) fn move_keys<'a>(&'a self, keys: &'a [Vec<u8>], to: i64) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let mut ops = Vec::new();
            for key in keys {
                if key.starts_with(&self.leader_prefix) {
                    // Its new value depends on its revision, so it moves in a second step.
                    ops.push(get(key));
                } else {
                    let keep_value = PutOptions::new().with_lease(to).with_ignore_value();
                    let write = TxnOp::put(key.as_slice(), "", Some(keep_value));
                    ops.push(TxnOp::txn(txn(on_lease_before(key, to), [write], [])));
                }
            }
            let mut record_moves = Vec::new();
            for reply in self.run(&ops).await? {
                if let TxnOpResponse::Get(read) = reply
                    && let Some(record) = LockKey::first(&read)
                    && is_before(record.lease_id, to)
                {
                    let write = put(&record.key, &leader_record::after_move(&record), to);
                    record_moves.push(TxnOp::txn(txn([modified_at(&record.key, record.mod_revision)], [write], [])));
                }
            }
            self.run(&record_moves).await?;
            Ok(())
        })
    }

    /// Runs independent operations in one transaction, or singly if etcd has a lower limit.
    async fn run(&self, ops: &[TxnOp]) -> Result<Vec<TxnOpResponse>, Failure> {
        if ops.is_empty() {
            return Ok(Vec::new());
        }
        let action = "moving locks to a new lease after an election";
        let send = |ops: &[TxnOp]| self.client.execute(CallKind::Heartbeat, action, txn([], ops, []));
        match send(ops).await {
            Ok(reply) => return Ok(reply.ops),
            Err(failed) if failed.error.is_retryable() || failed.lease_is_gone || ops.len() == 1 => return Err(failed),
            Err(_) => {}
        }
        let mut replies = Vec::new();
        for reply in join_all(ops.chunks(1).map(send)).await {
            replies.extend(reply?.ops);
        }
        Ok(replies)
    }
}
