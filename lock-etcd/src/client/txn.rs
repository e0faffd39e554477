//! Shorthands for building transactions, and the decoding of their replies.

use etcd_client::{
    Compare, CompareOp, GetOptions, PutOptions, SortOrder, SortTarget, Txn, TxnOp, TxnOpResponse, TxnResponse,
};
use lock_core::Result;

use crate::error::unexpected_results;
use crate::layout::keys::LockKey;

pub(crate) fn txn(when: impl Into<Vec<Compare>>, then: impl Into<Vec<TxnOp>>, or: impl Into<Vec<TxnOp>>) -> Txn {
    Txn::new().when(when).and_then(then).or_else(or)
}

pub(crate) fn absent(key: &[u8]) -> Compare {
    created_at(key, 0)
}

pub(crate) fn created_at(key: &[u8], revision: i64) -> Compare {
    Compare::create_revision(key, CompareOp::Equal, revision)
}

pub(crate) fn modified_at(key: &[u8], revision: i64) -> Compare {
    Compare::mod_revision(key, CompareOp::Equal, revision)
}

pub(crate) fn on_lease(key: &[u8], lease_id: i64) -> Compare {
    Compare::lease(key, CompareOp::Equal, lease_id)
}

pub(crate) fn has_value(key: &[u8], value: &[u8]) -> Compare {
    Compare::value(key, CompareOp::Equal, value)
}

pub(crate) fn get(key: &[u8]) -> TxnOp {
    TxnOp::get(key, None)
}

pub(crate) fn put(key: &[u8], value: &[u8], lease_id: i64) -> TxnOp {
    TxnOp::put(key, value, Some(PutOptions::new().with_lease(lease_id)))
}

pub(crate) fn delete(key: &[u8]) -> TxnOp {
    TxnOp::delete(key, None)
}

/// An operation without effect that needs write permission in this range. It belongs in the outermost transaction.
///
/// Some etcd versions check no permissions in nested transactions, so a read-only user would get a lock that it cannot
/// release. All versions check both branches of the outermost one.
pub(crate) fn require_write(range: &[u8]) -> TxnOp {
    // No entry has this key, which is not valid UTF-8.
    delete(&[range, &[u8::MAX]].concat())
}

pub(crate) fn get_prefix(prefix: &[u8], options: GetOptions) -> TxnOp {
    TxnOp::get(prefix, Some(options.with_prefix()))
}

pub(crate) fn oldest(limit: i64) -> GetOptions {
    GetOptions::new().with_sort(SortTarget::Create, SortOrder::Ascend).with_limit(limit)
}

pub(crate) fn newest(limit: i64) -> GetOptions {
    GetOptions::new().with_sort(SortTarget::Create, SortOrder::Descend).with_limit(limit)
}

/// The reply to one transaction, which may have been nested in another.
#[derive(Debug)]
pub(crate) struct TxnReply {
    /// The revision of the outer transaction: the header of a nested one is empty.
    pub(crate) revision: i64,
    pub(crate) succeeded: bool,
    pub(crate) ops: Vec<TxnOpResponse>,
    /// Another attempt got no reply, so it may have been applied, or may still be.
    pub(crate) in_doubt: bool,
}

impl TxnReply {
    pub(super) fn new(response: &TxnResponse, revision: i64, in_doubt: bool) -> TxnReply {
        TxnReply { revision, succeeded: response.succeeded(), ops: response.op_responses(), in_doubt }
    }

    /// The reply to the nested transaction at this index.
    pub(crate) fn nested(&self, index: usize) -> Result<TxnReply> {
        match self.ops.get(index) {
            Some(TxnOpResponse::Txn(inner)) => Ok(TxnReply::new(inner, self.revision, self.in_doubt)),
            _ => Err(unexpected_results()),
        }
    }

    /// The reply to the nested transaction if that is all that ran, and otherwise this one.
    pub(crate) fn flatten(self) -> TxnReply {
        match &self.ops[..] {
            [TxnOpResponse::Txn(inner)] => TxnReply::new(inner, self.revision, self.in_doubt),
            _ => self,
        }
    }

    /// The first key that the operation at this index read.
    pub(crate) fn key(&self, index: usize) -> Option<LockKey> {
        match self.ops.get(index)? {
            TxnOpResponse::Get(read) => LockKey::first(read),
            _ => None,
        }
    }
}
