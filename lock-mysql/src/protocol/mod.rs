//! The lock operations that need more than one of `lock-sql`'s common statements.
//!
//! An exclusive holder is in the name's own row. Readers and permit holders each have a row in the shares table, so
//! their renewals do not contend. The name's row then has the state `shared`, until it is next held exclusively.

pub(crate) mod acquire;
pub(crate) mod batch;
pub(crate) mod convert;
pub(crate) mod dialect;
pub(crate) mod fitting;
pub(crate) mod named_locks;
pub(crate) mod outcome;
pub(crate) mod prune;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod wait;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, Weak};

use lock_core::kit::{BatchExecutor, Batcher, PendingOp};
use lock_core::{Claim, LockName};
use lock_sql::{Answer, BoxFuture, Pruner, Queue, Turn};

use crate::client::Client;
use crate::layout::statement::Statement;
use crate::layout::statements::Statements;
use crate::protocol::fitting::FittingWaiters;
use crate::protocol::outcome::RowDecoder;
use crate::protocol::wait::Poller;

/// The state that the lock operations share.
pub(crate) struct Context {
    pub(crate) client: Arc<Client>,
    pub(crate) statements: Statements,
    pub(crate) decoder: RowDecoder,
    /// The server logs statements, so a request waits for a fenced transaction.
    logs_statements: bool,
    queue: Queue<Statement>,
    pruner: Pruner,
    /// A task is removing expired shares.
    is_removing_shares: Arc<AtomicBool>,
    poller: Poller,
    fitting: Arc<FittingWaiters>,
    /// The name for which this store waited last. It has a row, and is probably contended.
    last_awaited: Mutex<Option<LockName>>,
    requests: Arc<Batches<(Claim, Turn), Answer>>,
    releases: Arc<Batches<Claim, bool>>,
}

/// Batches one kind of operation. The reply `None` tells the caller to send its own statement.
struct Batches<Op, Reply> {
    batcher: Batcher<Op, Option<Reply>>,
    context: Weak<Context>,
    execute: Execute<Op, Option<Reply>>,
}

type Execute<Op, Reply> = fn(Arc<Context>, Vec<PendingOp<Op, Reply>>) -> BoxFuture<'static, ()>;

impl<Op: Send + 'static, Reply: Send + 'static> BatchExecutor for Batches<Op, Reply> {
    type Op = Op;
    type Reply = Option<Reply>;

    fn batcher(&self) -> &Batcher<Op, Option<Reply>> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingOp<Op, Option<Reply>>>) {
        // Without the context, no caller is left.
        if let Some(context) = self.context.upgrade() {
            (self.execute)(context, batch).await;
        }
    }
}
