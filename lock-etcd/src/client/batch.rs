//! [`TxnSender`]: batches concurrent requests and releases into one proposal.

use std::sync::Arc;

use etcd_client::{Txn, TxnOp};
use futures_util::future::BoxFuture;
use lock_core::kit::erased::join_all;
use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Submission};

use super::Client;
use super::connect::CallKind;
use super::identity::RealmMark;
use super::txn::{TxnReply, require_write, txn};
use crate::error::Failure;

/// Sends the requests and releases of one runtime.
///
/// A proposal costs etcd far more than a transaction inside it. So while calls are in flight, further transactions are
/// collected and sent as nested transactions of one proposal. A lone transaction is sent unchanged.
///
/// All transactions of a proposal are compared with the same state, and their writes get the same revision. So a
/// proposal never contains two transactions on one name: both claims would find the name free, and neither key would be
/// older.
pub(crate) struct TxnSender {
    client: Arc<Client>,
    batcher: Batcher<NameTxn, Outcome>,
}

/// A transaction on the keys of one name.
pub(crate) struct NameTxn {
    /// The common prefix of the keys.
    range: Vec<u8>,
    /// The only realm in which it may run. A proposal compares the mark once for all its transactions.
    mark: Option<Arc<RealmMark>>,
    txn: Txn,
}

type Outcome = Result<TxnReply, Failure>;
type PendingTxn = PendingOp<NameTxn, Outcome>;

/// The maximum number of transactions in one proposal. etcd accepts 128 operations, minus those on the longest path
/// into a nested transaction, which has up to 12 here.
const MAX_BATCH_TXNS: usize = 64;

/// The number of calls in flight before batching starts, and the limit if those are slow or a batch is full.
const TARGET_IN_FLIGHT: usize = 2;
const MAX_IN_FLIGHT: usize = 4;

impl TxnSender {
    pub(crate) fn new(client: Arc<Client>) -> TxnSender {
        let batcher = Batcher::new("etcd", MAX_BATCH_TXNS).with_in_flight(TARGET_IN_FLIGHT, MAX_IN_FLIGHT);
        TxnSender { client, batcher }
    }

    /// Sends a transaction that is safe to repeat. All keys that it writes belong to the name with
    /// this range. With a `mark` it runs only in that realm.
    pub(crate) fn send<'a>(
        self: &'a Arc<Self>,
        action: &'a str,
        range: &'a [u8],
        mut mark: Option<Arc<RealmMark>>,
        mut txn: Txn,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            let batched = || NameTxn { range: range.to_vec(), mark: mark.take(), txn: std::mem::take(&mut txn) };
            match Batcher::submit(self, batched).await? {
                Submission::Alone(_permit) => self.send_alone(action, range, mark.as_deref(), &txn).await,
                Submission::Batched(outcome) => outcome,
            }
        })
    }

    async fn send_alone(&self, action: &str, range: &[u8], mark: Option<&RealmMark>, own: &Txn) -> Outcome {
        // The batcher limits the calls in flight.
        let permit = self.client.unlimited_permit(CallKind::Request)?;
        let Some(mark) = mark else { return self.client.transact(&permit, action, &|| own.clone()).await };
        let in_realm = || txn([mark.is_unchanged.clone()], [TxnOp::txn(own.clone())], [require_write(range)]);
        let reply = self.client.transact(&permit, action, &in_realm).await?;
        if !reply.succeeded {
            return Err(self.client.refuse_other_realm(mark));
        }
        Ok(reply.nested(0)?)
    }

    /// Sends transactions on different names in one proposal, and replies to each caller.
    async fn send_together(&self, batch: Vec<PendingTxn>) {
        let nested = |pending: &PendingTxn| TxnOp::txn(pending.op.txn.clone());
        let mut marks: Vec<_> = batch.iter().filter_map(|pending| pending.op.mark.as_ref()).collect();
        marks.dedup_by_key(|mark| Arc::as_ptr(mark));
        let conditions = || marks.iter().map(|mark| mark.is_unchanged.clone()).collect::<Vec<_>>();
        let permissions = || batch.iter().map(|pending| require_write(&pending.op.range)).collect::<Vec<_>>();
        let txn = || txn(conditions(), batch.iter().map(nested).collect::<Vec<_>>(), permissions());
        let outcome = match self.client.unlimited_permit(CallKind::Request) {
            Ok(permit) => self.client.transact(&permit, "acquiring and releasing locks", &txn).await,
            Err(error) => Err(error.into()),
        };
        // One transaction can fail the whole batch, if its realm differs, its lease is gone or its key is not writable.
        // Resending them separately fails only that one.
        let in_doubt = match outcome {
            Ok(reply) if reply.succeeded => {
                let nested = |index| reply.nested(index).map_err(Failure::from);
                for (index, pending) in batch.into_iter().enumerate() {
                    pending.reply.send(Ok(nested(index)));
                }
                return;
            }
            Ok(reply) => reply.in_doubt,
            Err(failed) if batch.len() == 1 || failed.error.is_retryable() => {
                for pending in batch {
                    pending.reply.send(Ok(Err(failed.clone())));
                }
                return;
            }
            Err(failed) => failed.error.may_have_taken_effect(),
        };
        let send_alone = |PendingTxn { op, reply, .. }| async move {
            let action = "acquiring or releasing a lock";
            let outcome = self.send_alone(action, &op.range, op.mark.as_deref(), &op.txn).await;
            reply.send(Ok(match outcome {
                Ok(reply) => Ok(TxnReply { in_doubt: reply.in_doubt || in_doubt, ..reply }),
                Err(failed) => Err(failed.in_doubt_if(in_doubt)),
            }));
        };
        join_all(batch.into_iter().map(send_alone)).await;
    }
}

impl BatchExecutor for TxnSender {
    type Op = NameTxn;
    type Reply = Outcome;

    fn batcher(&self) -> &Batcher<NameTxn, Outcome> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingTxn>) {
        let batches = PendingOp::split_by_key(batch, |op| Some(op.range.clone()));
        join_all(batches.into_iter().map(|batch| self.send_together(batch))).await;
    }
}
