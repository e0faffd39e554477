//! The record of an election's leader. The revision at which it is written is the leader's epoch.

use etcd_client::{Compare, CompareOp, Txn, TxnOp};
use lock_core::{Error, ErrorKind, FencingToken, LockName, Result};

use super::Context;
use super::claim::Entry;
use crate::client::txn::{created_at, delete, get, has_value, on_lease, put, txn};
use crate::error::Failure;
use crate::layout::keys::{LockKey, candidate_record};

/// Records a candidate that had to wait and now leads, and returns its epoch. A repeated call returns the same.
pub(super) async fn record(cx: &Context, entry: &Entry, own: &LockKey) -> Result<i64, Failure> {
    let Some(key) = &entry.leader_key else { return Ok(own.create_revision) };

    // The candidate's key may have been deleted since it was read. Without this condition, it could then overwrite
    // its successor's record, and get a greater epoch than the real leader.
    let still_leads = [created_at(&own.key, own.create_revision), on_lease(&own.key, entry.lease.id)];
    let write = Vec::from_iter(write_record(entry));
    let write_if_leading = Txn::new().when(still_leads.clone()).and_then(write);

    // After a lost reply, the record may already exist. Writing it again would give one leader two epochs.
    let mut is_recorded = [still_leads, is_record_of(key, entry)].concat();
    // A record that is older than the key is left from before a break, and others may have held the name since.
    is_recorded.push(Compare::mod_revision(&key[..], CompareOp::Greater, own.create_revision - 1));
    let read_or_write = Txn::new().when(is_recorded).and_then([get(key)]).or_else([TxnOp::txn(write_if_leading)]);
    let reply = cx.run_in_realm("recording a leader", TxnOp::txn(read_or_write)).await?;

    // Each branch has one operation, so the first result is either the read's or the write's.
    if let Some(earlier_record) = reply.key(0) {
        return Ok(earlier_record.mod_revision);
    }
    if let Ok(written) = reply.nested(0)
        && written.succeeded
    {
        return Ok(written.revision);
    }
    Err(Error::refused(ErrorKind::Unavailable, "a candidate lost its place in the queue when it was elected").into())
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
