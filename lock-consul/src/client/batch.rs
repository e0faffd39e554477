//! Batches of concurrent transactions, for which Consul writes one log entry.
//!
//! A batch is applied atomically. Consul names every operation that fails, so the transactions with such
//! operations are answered, and the others are sent again.

use std::collections::HashSet;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use lock_core::kit::erased::join_all;
use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Submission};
use lock_core::runtime::PerRuntime;
use lock_core::{Error, ErrorExt as _, ErrorKind, Result};

use super::{CallKind, Client};
use crate::error::is_rejection;
use crate::layout::kv::{KvOp, MAX_TXN_BYTES, MAX_TXN_OPS, Pair, TxnError, TxnOutcome};

/// A request for a free lock has five operations.
const MAX_BATCH_ENTRIES: usize = MAX_TXN_OPS / 5;
/// Transactions are batched once this many calls are in flight.
const TARGET_IN_FLIGHT: usize = 8;
const MAX_IN_FLIGHT: usize = 16;

pub(crate) struct Batches(PerRuntime<Sender>);

struct Sender {
    client: Arc<Client>,
    kind: CallKind,
    action: &'static str,
    is_repeatable: bool,
    batcher: Batcher<Vec<KvOp>, TxnOutcome>,
}

type Pending = PendingOp<Vec<KvOp>, TxnOutcome>;

impl Batches {
    /// The arguments are those of [`Client::transact`].
    pub(crate) fn new(client: Arc<Client>, kind: CallKind, action: &'static str, is_repeatable: bool) -> Batches {
        Batches(PerRuntime::new(move || {
            let batcher = Batcher::new("Consul", MAX_BATCH_ENTRIES).with_in_flight(TARGET_IN_FLIGHT, MAX_IN_FLIGHT);
            Sender { client: client.clone(), kind, action, is_repeatable, batcher }
        }))
    }

    pub(crate) fn transact<'a>(&'a self, ops: &'a [KvOp]) -> BoxFuture<'a, Result<TxnOutcome>> {
        Box::pin(async move {
            let sender = self.0.get()?;
            match Batcher::submit(&sender, || ops.to_vec()).await? {
                Submission::Alone(_permit) => sender.transact(ops).await,
                Submission::Batched(outcome) => Ok(outcome),
            }
        })
    }
}

impl Sender {
    async fn transact(&self, ops: &[KvOp]) -> Result<TxnOutcome> {
        self.client.transact(self.kind, self.action, ops, self.is_repeatable).await
    }

    async fn send(&self, mut batch: Vec<Pending>) {
        while !batch.is_empty() {
            let ops: Vec<_> = batch.iter().flat_map(|pending| pending.op.iter().cloned()).collect();
            match self.transact(&ops).await {
                Ok(Ok(pairs)) => return answer_applied(batch, &pairs),
                Ok(Err(errors)) => batch = answer_refused(batch, &errors),
                // One of them has a key that is denied or rejected, or together they are too large.
                Err(error) if (error.kind() == ErrorKind::Denied || is_rejection(&error)) && batch.len() > 1 => {
                    let alone = |one: Pending| async move { one.reply.send(self.transact(&one.op).await) };
                    return drop(join_all(batch.into_iter().map(alone)).await);
                }
                Err(error) => {
                    for pending in batch {
                        pending.reply.send(Err(error.clone()));
                    }
                    return;
                }
            }
        }
    }
}

impl BatchExecutor for Sender {
    type Op = Vec<KvOp>;
    type Reply = TxnOutcome;

    fn batcher(&self) -> &Batcher<Vec<KvOp>, TxnOutcome> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<Pending>) {
        join_all(split(batch, |pending| &pending.op).into_iter().map(|part| self.send(part))).await;
    }
}

/// Splits a batch into parts that Consul accepts as one transaction.
fn split<T>(batch: Vec<T>, ops_of: impl Fn(&T) -> &[KvOp]) -> Vec<Vec<T>> {
    let mut parts = Vec::new();
    let mut ops = 0;
    let mut bytes = 0;
    for entry in batch {
        let own_ops = ops_of(&entry).len();
        let own_bytes = ops_of(&entry).iter().map(KvOp::max_bytes).sum::<usize>();
        ops += own_ops;
        bytes += own_bytes;
        if parts.is_empty() || ops > MAX_TXN_OPS || bytes > MAX_TXN_BYTES {
            parts.push(Vec::new());
            ops = own_ops;
            bytes = own_bytes;
        }
        parts.last_mut().expect("BUG: there is a part").push(entry);
    }
    parts
}

fn answer_applied(batch: Vec<Pending>, pairs: &[Pair]) {
    for pending in batch {
        let keys: HashSet<_> = pending.op.iter().map(|op| op.key.as_str()).collect();
        let own = pairs.iter().filter(|pair| keys.contains(pair.key.as_str())).cloned().collect();
        pending.reply.send(Ok(Ok(own)));
    }
}

/// Answers the transactions with operations that cannot be applied, and returns the others.
fn answer_refused(batch: Vec<Pending>, errors: &[TxnError]) -> Vec<Pending> {
    let mut others = Vec::new();
    let mut first = 0;
    let count = batch.len();
    for pending in batch {
        let own = errors_in(errors, first, pending.op.len());
        first += pending.op.len();
        if own.is_empty() { others.push(pending) } else { pending.reply.send(Ok(Err(own))) }
    }
    if others.len() == count {
        let error = Error::unexpected_reply("Consul rejected a transaction without naming a failed operation");
        for pending in others.drain(..) {
            pending.reply.send(Err(error.clone()));
        }
    }
    others
}

/// The errors of the transaction whose operations begin at `first`, counted from its own first one.
fn errors_in(errors: &[TxnError], first: usize, count: usize) -> Vec<TxnError> {
    let own = errors.iter().filter(|error| (first..first + count).contains(&error.op_index));
    own.map(|error| TxnError { op_index: error.op_index - first, what: error.what.clone() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lengths(ops: &[Vec<KvOp>]) -> Vec<usize> {
        split(ops.to_vec(), Vec::as_slice).iter().map(Vec::len).collect()
    }

    #[test]
    fn batch_is_split_at_transaction_limits() {
        let small = vec![KvOp::delete("a"); 3];
        assert_eq!(lengths(&vec![small.clone(); MAX_BATCH_ENTRIES]), [MAX_BATCH_ENTRIES]);
        let many = vec![KvOp::delete("a"); MAX_TXN_OPS - 3];
        assert_eq!(lengths(&[small.clone(), many.clone(), small.clone()]), [2, 1]);
        let large = vec![KvOp::set("a", &[0; MAX_TXN_BYTES / 2], 0)];
        assert_eq!(lengths(&[small.clone(), large.clone(), large, small]), [2, 2], "its text is longer by a third");
    }

    #[test]
    fn errors_are_attributed_to_their_transaction() {
        let errors = [2, 3, 7].map(|op_index| TxnError { op_index, what: op_index.to_string() });
        let of = |first, count| errors_in(&errors, first, count).iter().map(|error| error.op_index).collect::<Vec<_>>();
        assert_eq!((of(0, 3), of(3, 4), of(7, 1)), (vec![2], vec![0], vec![0]));
        assert!(of(4, 3).is_empty());
    }
}
