//! [`Command`]: a message to the task of an advisory lock connection.

use std::sync::Arc;

use lock_core::{Claim, Holder, LockName, Result};
use tokio::sync::oneshot;

use crate::client::reply::Reply;
use crate::config::key_form::AdvisoryKey;
use crate::layout::record::Row;

/// A message to the task of a connection, with the channel for its reply.
pub(super) enum Command {
    Acquire(PendingAcquire),
    ReadHolder(PendingRead),
    Release(PendingRelease),
    Heartbeat(oneshot::Sender<Result<HeldHere>>),
}

/// A request for a lock, and the caller that waits for its outcome.
pub(super) struct PendingAcquire {
    pub(super) claim: Claim,
    pub(super) key: AdvisoryKey,
    pub(super) reply: oneshot::Sender<Result<Acquisition>>,
}

/// A read of a lock's holder. The reply is `None` if the connection has locks, which a failed read would end.
pub(super) struct PendingRead {
    pub(super) lock: LockId,
    pub(super) reply: oneshot::Sender<Result<Option<Reply>>>,
}

/// A release, and the caller that waits for its outcome: whether the lock was held.
pub(super) struct PendingRelease {
    pub(super) lock: LockId,
    /// A lease with a higher token is not released.
    pub(super) token: i64,
    pub(super) reply: oneshot::Sender<Result<bool>>,
}

/// A lock of one holder.
#[derive(Clone, Debug)]
pub(super) struct LockId {
    pub(super) name: LockName,
    pub(super) key: AdvisoryKey,
    pub(super) holder: Holder,
}

impl LockId {
    pub(super) fn of(claim: &Claim, key: AdvisoryKey) -> LockId {
        LockId { name: claim.name().clone(), key, holder: claim.holder() }
    }
}

/// The outcome of a request for a lock.
#[derive(Clone, Debug)]
pub(super) enum Acquisition {
    /// The lock was granted, with this row and the cluster's system identifier.
    Granted(Box<Row>, Arc<str>),
    /// Another holder has it.
    Held,
}

/// The holders that a heartbeat found on its connection.
#[derive(Clone, Debug)]
pub(super) struct HeldHere(pub(super) Vec<Holder>);
