//! Batches concurrent creates and deletes into one transaction.
//!
//! A request costs the server far more than one operation in it. So writes gather while requests are in flight,
//! and a single one is sent immediately. All nodes of a transaction get the same `czxid`, so it never creates
//! two under one parent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;
use lock_core::kit::erased::join_all;
use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Priority, Submission};
use zookeeper_client::{
    Acls, Client as ZkClient, CreateMode, Error as ZkError, MultiWriteError, MultiWriteResult, MultiWriter,
};

use super::session::SessionClient;
use crate::error::{CallError, CallResult};

/// The limits on the writes in a transaction, and on the data of each. A server accepts 1 MB in all, and the
/// longest path has 2 kB.
const MAX_BATCH_WRITES: usize = 64;
pub(crate) const MAX_BATCHED_BYTES: usize = 4096;
/// The attempts to commit a batch. Each leaves out the write that failed the previous one.
const MAX_COMMITS: usize = 4;
/// The requests in flight before writes gather, and the limit if those are slow or a batch is full.
const TARGET_IN_FLIGHT: usize = 2;
const MAX_IN_FLIGHT: usize = 8;

/// Creates and deletes the nodes of one session.
pub(crate) struct WriteSender {
    client: SessionClient,
    session_id: i64,
    /// The heartbeat node. Each transaction writes to it, to learn its own id.
    session_node: String,
    /// `false` once that node was deleted. Each write is then sent alone.
    has_session_node: AtomicBool,
    batcher: Batcher<Write, Written>,
}

#[derive(Clone)]
pub(crate) enum Write {
    Create(NodeSpec),
    Delete(String),
}

/// An ephemeral sequential node to create.
#[derive(Clone)]
pub(crate) struct NodeSpec {
    /// The parent's path.
    pub(crate) dir: String,
    /// The path to which ZooKeeper appends the sequence number.
    pub(crate) path: String,
    pub(crate) data: Vec<u8>,
    pub(crate) acls: Acls<'static>,
    /// Whether to create the parent too.
    pub(crate) lacks_dir: bool,
    /// The parent's parent, if it is to be created together with the parent. Such a node is never batched.
    pub(crate) outer_dir: Option<String>,
}

/// A container that was created for a node. Its `czxid` tells it from a later one with the same path.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Container {
    pub(crate) path: String,
    pub(crate) czxid: i64,
}

/// A node that was just created.
pub(crate) struct NewNode {
    pub(crate) name: String,
    /// The sequence number in its name.
    pub(crate) number: i64,
    pub(crate) czxid: i64,
    pub(crate) session: i64,
    /// The parent was created in the same transaction, so it has no other child.
    pub(crate) has_new_dir: bool,
    pub(crate) containers: Vec<Container>,
}

/// The new node, or `None` for a delete.
type Written = Result<Option<NewNode>, ZkError>;
type PendingWrite = PendingOp<Write, Written>;

impl BatchExecutor for WriteSender {
    type Op = Write;
    type Reply = Written;

    fn batcher(&self) -> &Batcher<Write, Written> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingWrite>) {
        let send = |part| {
            let sender = self.clone();
            self.client.call(|client| async move {
                sender.send_together(&client, part).await;
                Ok(())
            })
        };
        // If the session has ended, dropping the writes fails their callers.
        join_all(PendingOp::split_by_key(batch, Write::parent).into_iter().map(send)).await;
    }
}

impl WriteSender {
    pub(crate) fn new(client: SessionClient, session_id: i64, session_node: String) -> Arc<WriteSender> {
        let batcher = Batcher::new("zookeeper", MAX_BATCH_WRITES).with_in_flight(TARGET_IN_FLIGHT, MAX_IN_FLIGHT);
        let batcher = batcher.in_background();
        let has_session_node = AtomicBool::new(true);
        Arc::new(WriteSender { client, session_id, session_node, has_session_node, batcher })
    }

    /// Creates a node. The outer error is the failure to make the call. The inner one is the client's result for this
    /// node, which the caller interprets: a missing parent, for example, is no failure.
    pub(crate) async fn create(self: &Arc<Self>, node: NodeSpec) -> CallResult<Result<NewNode, ZkError>> {
        let no_node = || ZkError::UnexpectedError("received a delete response to a create request".to_owned());
        Ok(self.send(Write::Create(node)).await?.and_then(|new| new.ok_or_else(no_node)))
    }

    pub(crate) fn send(self: &Arc<Self>, write: Write) -> BoxFuture<'_, CallResult<Written>> {
        Box::pin(async move {
            let submitted = match write.operations() {
                1 => Batcher::submit(self, || write.clone()).await,
                _ => Batcher::run(self, write.clone(), Priority::Normal).await.map(Submission::Batched),
            };
            // A write that was not sent because the session has ended is retried on another one.
            let failed = |error| CallError { error, session_is_gone: !self.client.may_be_alive() };
            match submitted.map_err(failed)? {
                Submission::Alone(_permit) => {
                    self.client.call(|client| async move { Ok(write.send(&client).await) }).await
                }
                Submission::Batched(written) => Ok(written),
            }
        })
    }

    /// Sends writes in one transaction, and answers each.
    ///
    /// A cancelled caller cleans up by a request on the same thread. Nothing runs between checking a caller and
    /// sending, so either the cleanup finds the node or the write is left out here.
    async fn send_together(&self, client: &ZkClient, mut batch: Vec<PendingWrite>) {
        let mut alone = Vec::new();
        for _ in 0..MAX_COMMITS {
            batch.retain(|pending| pending.reply.is_wanted());
            let operations: usize = batch.iter().map(|pending| pending.op.operations()).sum();
            if operations < 2 || !self.has_session_node.load(Ordering::Relaxed) {
                break;
            }
            let Ok(mut transaction) = transaction(client, &self.session_node, &batch) else { break };
            match transaction.commit().await {
                Ok(results) => {
                    self.answer(std::mem::take(&mut batch), results);
                    break;
                }
                Err(MultiWriteError::RequestFailed { source }) => {
                    let all = alone.into_iter().chain(batch);
                    for pending in all {
                        pending.reply.send(Ok(Err(source.clone())));
                    }
                    return;
                }
                // One operation failed, so none was applied.
                Err(MultiWriteError::OperationFailed { index, .. }) => match operation_at(&mut batch, index) {
                    // The parent usually exists already, so the write stays in the batch without it.
                    Operation::CreateParent(node) => node.lacks_dir = false,
                    // Sent alone, the write gets its own error.
                    Operation::Write { position } => alone.push(batch.remove(position)),
                    Operation::TouchSessionNode => self.has_session_node.store(false, Ordering::Relaxed),
                },
            }
        }
        let send = |PendingWrite { op, reply, .. }: PendingWrite| async move {
            if reply.is_wanted() {
                reply.send(Ok(op.send(client).await));
            }
        };
        join_all(alone.into_iter().chain(batch).map(send)).await;
    }

    /// Answers writes with the results of their transaction.
    fn answer(&self, batch: Vec<PendingWrite>, mut results: Vec<MultiWriteResult>) {
        // The last result has the transaction id. Servers before 3.9 report only the paths of new nodes.
        let Some(MultiWriteResult::SetData { stat }) = results.pop() else { return };
        let mut results = results.into_iter();
        for PendingWrite { op, reply, .. } in batch {
            // The last operation of a write creates or deletes its node.
            let Some(result) = results.by_ref().take(op.operations()).last() else { return };
            reply.send(Ok(op.written(result, stat.mzxid, self.session_id)));
        }
    }
}

/// One operation of a [`transaction`].
enum Operation<'a> {
    /// Creates the missing parent of this node, directly before the node itself.
    CreateParent(&'a mut NodeSpec),
    /// Creates or deletes the node of the write at this position in the batch.
    Write { position: usize },
    /// Comes last, and yields the transaction's id.
    TouchSessionNode,
}

/// Finds the operation with this index, by counting them in the order in which [`transaction`] adds them.
fn operation_at(batch: &mut [PendingWrite], index: usize) -> Operation<'_> {
    let mut next = 0;
    for (position, pending) in batch.iter_mut().enumerate() {
        if let Write::Create(node) = &mut pending.op
            && node.lacks_dir
        {
            if next == index {
                return Operation::CreateParent(node);
            }
            next += 1;
        }
        if next == index {
            return Operation::Write { position };
        }
        next += 1;
    }
    Operation::TouchSessionNode
}

fn transaction<'c>(
    client: &'c ZkClient,
    session_node: &str,
    batch: &[PendingWrite],
) -> Result<MultiWriter<'c>, ZkError> {
    let mut transaction = client.new_multi_writer();
    for pending in batch {
        match &pending.op {
            Write::Create(NodeSpec { dir, path, data, acls, lacks_dir, .. }) => {
                if *lacks_dir {
                    transaction.add_create(dir, &[], &CreateMode::Container.with_acls(*acls))?;
                }
                transaction.add_create(path, data, &CreateMode::EphemeralSequential.with_acls(*acls))?;
            }
            Write::Delete(path) => transaction.add_delete(path, None)?,
        }
    }
    transaction.add_set_data(session_node, b"", None)?;
    Ok(transaction)
}

impl NodeSpec {
    /// Creates the node outside a transaction, after its parent if that is missing.
    pub(crate) async fn create(&self, client: &ZkClient) -> Result<NewNode, ZkError> {
        let container = CreateMode::Container.with_acls(self.acls);
        let mut dirs = Vec::new();
        if self.lacks_dir {
            for path in self.outer_dir.iter().chain([&self.dir]) {
                dirs.push((path, client.create(path, &[], &container)));
            }
        }
        let mode = CreateMode::EphemeralSequential.with_acls(self.acls);
        let created = client.create(&self.path, &self.data, &mode).await;
        let mut containers = Vec::new();
        for (path, reply) in dirs {
            // Another client may have created it. If it is still missing, the child's reply says so.
            if let Ok((stat, _)) = reply.await {
                containers.push(Container { path: path.clone(), czxid: stat.czxid });
            }
        }
        let (stat, sequence) = created?;
        let new = self.created(&sequence.to_string(), sequence.into_i64(), stat.czxid, stat.ephemeral_owner);
        Ok(NewNode { containers, ..new })
    }

    fn created(&self, digits: &str, number: i64, czxid: i64, session: i64) -> NewNode {
        let name = [self.path.rsplit('/').next().unwrap_or_default(), digits].concat();
        NewNode { name, number, czxid, session, has_new_dir: false, containers: Vec::new() }
    }
}

impl Write {
    /// The parent under which it creates a node.
    fn parent(&self) -> Option<String> {
        match self {
            Write::Create(node) => Some(node.dir.clone()),
            Write::Delete(_) => None,
        }
    }

    /// The number of operations that this write adds to a transaction.
    fn operations(&self) -> usize {
        match self {
            Write::Create(node) if node.lacks_dir => 2,
            Write::Create(_) | Write::Delete(_) => 1,
        }
    }

    async fn send(&self, client: &ZkClient) -> Written {
        match self {
            Write::Create(node) => node.create(client).await.map(Some),
            Write::Delete(path) => client.delete(path, None).await.map(|()| None),
        }
    }

    /// Converts this write's result within the transaction `zxid`.
    fn written(&self, result: MultiWriteResult, zxid: i64, session: i64) -> Written {
        let Write::Create(node) = self else { return Ok(None) };
        if let MultiWriteResult::Create { path, .. } = &result
            && let Some(digits) = path.strip_prefix(&node.path)
            && let Ok(number) = digits.parse()
        {
            let mut new = node.created(digits, number, zxid, session);
            if node.lacks_dir {
                new.has_new_dir = true;
                new.containers.push(Container { path: node.dir.clone(), czxid: zxid });
            }
            return Ok(Some(new));
        }
        Err(ZkError::UnexpectedError(format!("unexpected response to a create request: {result:?}")))
    }
}
