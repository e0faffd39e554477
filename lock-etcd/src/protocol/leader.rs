//! The record of an election's leader. The revision at which it is written is the leader's epoch.

use etcd_client::{Compare, TxnOp};
use lock_core::{Error, ErrorKind, FencingToken, LockName, Result};

use super::Context;
use super::claim::Entry;
use crate::client::txn::{created_at, delete, get, has_value, on_lease, put, txn};
use crate::error::Failure;
use crate::layout::keys::{LockKey, candidate_record};

/// Records a candidate that had to wait and now leads, and returns its epoch. A repeated call returns the same.
pub(super) async fn record(cx: &Context, entry: &Entry, own: &LockKey) -> Result<i64, Failure> {
    let Some(key) = &entry.leader_key else { return Ok(own.create_revision) };
    let leads = [created_at(&own.key, own.create_revision), on_lease(&own.key, entry.lease.id)];
    let write = TxnOp::txn(txn(leads.clone(), Vec::from_iter(write_record(entry)), []));
    let once = txn([leads, is_record_of(key, entry)].concat(), [get(key)], [write]);
    let reply = cx.run_in_realm("recording a leader", TxnOp::txn(once)).await?;
    let written = reply.nested(0).ok().filter(|write| write.succeeded).map(|write| write.revision);
    let lost = || Error::refused(ErrorKind::Unavailable, "a candidate lost its place in the queue when it was elected");
    Ok(written.or(reply.key(0).map(|record| record.mod_revision)).ok_or_else(lost)?)
}

/// The epoch of the leader with this key, if it has recorded one.
pub(super) async fn read_epoch(cx: &Context, name: &LockName, head: &LockKey) -> Result<Option<FencingToken>> {
    let Some(record) = candidate_record(&head.key) else { return Ok(None) };
    let reply = cx.client.get("reading an epoch", &cx.keys.leader_key(name), None).await?;
    let recorded = LockKey::first(&reply).filter(|key| key.value == record && key.lease_id == head.lease_id);
    Ok(recorded.map(|key| FencingToken::new(cx.realm(), key.mod_revision.unsigned_abs())))
}

/// Writes the record of a candidate; `None` for every other claim.
pub(super) fn write_record(entry: &Entry) -> Option<TxnOp> {
    Some(put(entry.leader_key.as_ref()?, candidate_record(&entry.key)?, entry.lease.id))
}

/// Deletes the record of a candidate, if it leads.
pub(super) fn delete_record(entry: &Entry) -> Option<TxnOp> {
    let key = entry.leader_key.as_ref()?;
    Some(TxnOp::txn(txn(is_record_of(key, entry), [delete(key)], [])))
}

fn is_record_of(key: &[u8], entry: &Entry) -> [Compare; 2] {
    [has_value(key, candidate_record(&entry.key).unwrap_or_default()), on_lease(key, entry.lease.id)]
}
