//! [`PendingOp`]: an operation with its caller.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Instant;

use tokio::runtime::Handle;

use super::reply::{ReplyReceiver, ReplySender, reply_channel};
use crate::types::Error;

/// An operation with its caller.
#[derive(Debug)]
pub struct PendingOp<Op, Reply> {
    /// The operation.
    pub op: Op,
    /// Answers its caller.
    pub reply: ReplySender<Reply>,
    /// When it was submitted.
    pub submitted_at: Instant,
    /// The runtime of its caller.
    pub(super) runtime: Handle,
}

impl<Op, Reply> PendingOp<Op, Reply> {
    pub(super) fn new(op: Op, runtime: &Handle) -> (PendingOp<Op, Reply>, ReplyReceiver<Reply>) {
        let (reply, received) = reply_channel();
        (PendingOp { op, reply, submitted_at: Instant::now(), runtime: runtime.clone() }, received)
    }

    /// Splits a batch into as few parts as possible without a duplicate key in any part. Operations without a
    /// key may go in any part.
    pub fn split_by_key<K: Eq + Hash>(batch: Vec<Self>, key: impl Fn(&Op) -> Option<K>) -> Vec<Vec<Self>> {
        let mut parts = vec![Vec::new()];
        let mut next_parts = HashMap::<K, usize>::new();
        for pending in batch {
            let part = key(&pending.op).map_or(0, |key| {
                let next = next_parts.entry(key).or_default();
                std::mem::replace(next, *next + 1)
            });
            if parts.len() == part {
                parts.push(Vec::new());
            }
            parts[part].push(pending);
        }
        parts
    }

    /// Fails all of these operations for the same reason.
    pub fn reject_all(all: impl IntoIterator<Item = PendingOp<Op, Reply>>, error: &Error) {
        for pending in all {
            pending.reply.send(Err(error.clone()));
        }
    }
}
