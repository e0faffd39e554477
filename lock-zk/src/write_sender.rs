//! [`WriteSender`]: nodes that are made and deleted at the same time travel in one transaction.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Priority, Submission};
use zookeeper_client::{Acls, Client, CreateMode, Error as ZkError, MultiWriteError, MultiWriteResult, MultiWriter};

use crate::entry_node::NewNode;
use crate::error::CallError;
use crate::session_client::SessionClient;

/// Makes and deletes the nodes of the entries of one session.
///
/// A server's work for a request is many times that for a change in it. So while requests are in
/// flight the next changes gather, and travel in one transaction. A lone caller sends its own, as it
/// is.
///
/// All nodes of a transaction have its number, which is their fencing token. So it never makes two in
/// one queue.
pub(crate) struct WriteSender {
    client: SessionClient,
    session: SessionNode,
    /// False once somebody has deleted the session's node: then each change is sent by itself.
    has_session_node: AtomicBool,
    batcher: Batcher<Write, Written>,
}

/// The node that a session has for its heartbeats.
#[derive(Clone, Debug)]
pub(crate) struct SessionNode {
    /// ZooKeeper's number of the session.
    pub(crate) id: i64,
    pub(crate) path: String,
}

/// A change of a queue.
#[derive(Clone, Debug)]
pub(crate) enum Write {
    /// Makes this node at the end.
    Create(NodeSpec),
    /// Deletes the node with this path.
    Delete(String),
}

/// The node of an entry that is to be made.
#[derive(Clone, Debug)]
pub(crate) struct NodeSpec {
    /// The path of the queue's node.
    pub(crate) folder: String,
    /// The path of the new one, to which ZooKeeper appends its number.
    pub(crate) path: String,
    pub(crate) data: Vec<u8>,
    pub(crate) acls: Acls<'static>,
    /// The queue's node is missing, and is made too.
    pub(crate) lacks_folder: bool,
}

/// The node that was made; `None` for a deletion.
type Written = Result<Option<NewNode>, ZkError>;
type PendingWrite = PendingOp<Write, Written>;

/// Maximum number of changes in one transaction, and of bytes in the node of each. A server takes 1 MB
/// in all; the longest path has 2 kB.
const MAX_BATCH_WRITES: usize = 64;
pub(crate) const MAX_BATCHED_BYTES: usize = 4096;

/// Maximum number of attempts to make changes in one transaction: each leaves out one that cannot be made.
const MAX_COMMITS: usize = 4;

/// Number of requests in flight before changes gather, and the limit where these do not end or a
/// transaction is full.
const TARGET_IN_FLIGHT: usize = 2;
const MAX_IN_FLIGHT: usize = 8;

impl WriteSender {
    pub(crate) fn new(client: SessionClient, session: SessionNode) -> WriteSender {
        let batcher = Batcher::new("zookeeper", MAX_BATCH_WRITES).with_in_flight(TARGET_IN_FLIGHT, MAX_IN_FLIGHT);
        WriteSender { client, session, has_session_node: AtomicBool::new(true), batcher: batcher.in_background() }
    }

    /// Makes the node of an entry, alone or with others.
    pub(crate) async fn create(self: &Arc<Self>, node: NodeSpec) -> Result<Result<NewNode, ZkError>, CallError> {
        let no_node = || ZkError::UnexpectedError("received a delete response to a create request".to_owned());
        Ok(self.send(Write::Create(node)).await?.and_then(|new| new.ok_or_else(no_node)))
    }

    /// Deletes the node with this path, alone or with others.
    pub(crate) async fn delete(self: &Arc<Self>, path: String) -> Result<Result<(), ZkError>, CallError> {
        Ok(self.send(Write::Delete(path)).await?.map(drop))
    }

    async fn send(self: &Arc<Self>, write: Write) -> Result<Written, CallError> {
        let submitted = match write.operations() {
            1 => Batcher::submit(self, || write.clone()).await,
            _ => Batcher::run(self, write.clone(), Priority::Normal).await.map(Submission::Batched),
        };
        // What was not sent because the session has ended is asked for on another one.
        let failed = |error| CallError { error, session_is_gone: !self.client.may_be_alive() };
        match submitted.map_err(failed)? {
            Submission::Alone(_permit) => self.client.call(|client| async move { Ok(write.send(&client).await) }).await,
            Submission::Batched(written) => Ok(written),
        }
    }
}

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
        // What has no reply fails by itself: the session is over.
        join_all(PendingOp::split_by_key(batch, Write::queue).into_iter().map(send)).await;
    }
}

impl WriteSender {
    /// Sends changes in one transaction, and answers each.
    ///
    /// A caller that gave up deletes its nodes by a request on the same thread. It finds its node, or the
    /// change is left out here: nothing comes between the look at a caller and the sending.
    async fn send_together(&self, client: &Client, mut batch: Vec<PendingWrite>) {
        let mut alone = Vec::new();
        for _ in 0..MAX_COMMITS {
            batch.retain(|pending| pending.reply.is_wanted());
            let operations: usize = batch.iter().map(|pending| pending.op.operations()).sum();
            if operations < 2 || !self.has_session_node.load(Ordering::Relaxed) {
                break;
            }
            let Ok(mut transaction) = transaction(client, &self.session, &batch) else { break };
            match transaction.commit().await {
                Ok(results) => {
                    self.answer(std::mem::take(&mut batch), results);
                    break;
                }
                Err(MultiWriteError::RequestFailed { source }) => {
                    return alone
                        .into_iter()
                        .chain(batch)
                        .for_each(|pending| pending.reply.send(Ok(Err(source.clone()))));
                }
                // One of them cannot be made, and so none was.
                Err(MultiWriteError::OperationFailed { index, .. }) => {
                    let is_of_a_change = leave_out(&mut batch, index, &mut alone);
                    self.has_session_node.fetch_and(is_of_a_change, Ordering::Relaxed);
                }
            }
        }
        let send = async |PendingWrite { op, reply, .. }: PendingWrite| {
            if reply.is_wanted() {
                reply.send(Ok(op.send(client).await));
            }
        };
        join_all(alone.into_iter().chain(batch).map(send)).await;
    }

    /// Answers changes with the results of their transaction.
    fn answer(&self, batch: Vec<PendingWrite>, mut results: Vec<MultiWriteResult>) {
        // The last result has the number of the transaction. Servers before 3.9 say nothing of the nodes that
        // it makes but their paths.
        let Some(MultiWriteResult::SetData { stat }) = results.pop() else { return };
        let mut results = results.into_iter();
        for PendingWrite { op, reply, .. } in batch {
            // The last operation of a change makes or deletes its node.
            let Some(result) = results.by_ref().take(op.operations()).last() else { return };
            reply.send(Ok(op.written(result, stat.mzxid, self.session.id)));
        }
    }
}

/// Moves the change whose operation cannot be made, by its index in the transaction, to those that are
/// sent alone. If only the queue's node exists already, the change stays, without making that. Returns
/// `false` if the operation is of none of them.
fn leave_out(batch: &mut Vec<PendingWrite>, index: usize, alone: &mut Vec<PendingWrite>) -> bool {
    let mut end = 0;
    let failed = batch.iter().position(|pending| {
        end += pending.op.operations();
        index < end
    });
    let Some(position) = failed else { return false };
    match &mut batch[position].op {
        Write::Create(node) if node.lacks_folder && index + 2 == end => node.lacks_folder = false,
        _ => alone.push(batch.remove(position)),
    }
    true
}

fn transaction<'c>(
    client: &'c Client,
    session: &SessionNode,
    batch: &[PendingWrite],
) -> Result<MultiWriter<'c>, ZkError> {
    let mut transaction = client.new_multi_writer();
    for pending in batch {
        match &pending.op {
            Write::Create(NodeSpec { folder, path, data, acls, lacks_folder }) => {
                if *lacks_folder {
                    transaction.add_create(folder, &[], &CreateMode::Container.with_acls(*acls))?;
                }
                transaction.add_create(path, data, &CreateMode::EphemeralSequential.with_acls(*acls))?;
            }
            Write::Delete(path) => transaction.add_delete(path, None)?,
        }
    }
    transaction.add_set_data(&session.path, b"", None)?;
    Ok(transaction)
}

impl NodeSpec {
    /// Makes the node by itself, and that of the queue before it if that is missing.
    pub(crate) async fn create(&self, client: &Client) -> Result<NewNode, ZkError> {
        let container = CreateMode::Container.with_acls(self.acls);
        let folder = self.lacks_folder.then(|| client.create(&self.folder, &[], &container));
        let mode = CreateMode::EphemeralSequential.with_acls(self.acls);
        let created = client.create(&self.path, &self.data, &mode).await;
        if let Some(folder) = folder {
            // Another may have made it meanwhile; without it the creation below it has failed.
            _ = folder.await;
        }
        created.map(|created| NewNode::of_reply(&self.path, created))
    }
}

impl Write {
    /// The queue in which it makes a node.
    fn queue(&self) -> Option<String> {
        match self {
            Write::Create(node) => Some(node.folder.clone()),
            Write::Delete(_) => None,
        }
    }

    /// Number of operations that it has in a transaction.
    fn operations(&self) -> usize {
        match self {
            Write::Create(node) if node.lacks_folder => 2,
            Write::Create(_) | Write::Delete(_) => 1,
        }
    }

    /// Sends the change by itself.
    async fn send(&self, client: &Client) -> Written {
        match self {
            Write::Create(node) => node.create(client).await.map(Some),
            Write::Delete(path) => client.delete(path, None).await.map(|()| None),
        }
    }

    /// The reply to a change with this result, which was made in the transaction with this number.
    fn written(&self, result: MultiWriteResult, zxid: i64, session: i64) -> Written {
        let Write::Create(node) = self else { return Ok(None) };
        if let MultiWriteResult::Create { path, .. } = &result
            && let Some(Ok(number)) = path.strip_prefix(&node.path).map(str::parse)
        {
            let new = NewNode::new(path, number, zxid, session);
            return Ok(Some(NewNode { has_new_folder: node.lacks_folder, ..new }));
        }
        Err(ZkError::UnexpectedError(format!("unexpected response to a create request: {result:?}")))
    }
}

impl fmt::Debug for WriteSender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriteSender").field("batcher", &self.batcher).finish_non_exhaustive()
    }
}
