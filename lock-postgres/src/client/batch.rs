//! [`Batches`]: sends concurrent operations of one kind together.

use std::sync::{Arc, Weak};

use lock_core::Result;
use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Priority};
use lock_sql::BoxFuture;

/// Batches the concurrent operations of one kind.
///
/// An operation is sent immediately while few batches are in flight. Otherwise it joins the next batch, which waits at
/// most 20 ms for a call that hangs. Tasks on the background runtime send the batches, so a cancelled caller aborts
/// nothing, and a caller that is not polled does not keep what may be the only connection.
pub(crate) struct Batches<Op, Reply> {
    batcher: Batcher<Op, Reply>,
    execute: Execute<Op, Reply>,
}

type Execute<Op, Reply> = Box<dyn Fn(Vec<PendingOp<Op, Reply>>) -> Option<Execution> + Send + Sync>;
type Execution = BoxFuture<'static, ()>;

impl<Op: Send + 'static, Reply: Send + 'static> Batches<Op, Reply> {
    /// Creates batches of up to `max_ops`, which `execute` sends. With one in flight, the next gathers the most.
    /// Further ones are for full batches, and for calls that hang. `context` is weak because it owns the result.
    pub(crate) fn new<X: Send + Sync + 'static, F: Future<Output = ()> + Send + 'static>(
        max_ops: usize,
        max_in_flight: usize,
        context: &Weak<X>,
        execute: fn(Arc<X>, Vec<PendingOp<Op, Reply>>) -> F,
    ) -> Arc<Batches<Op, Reply>> {
        let context = context.clone();
        Arc::new(Batches {
            batcher: Batcher::new("postgres", max_ops).with_in_flight(1, max_in_flight).in_background(),
            execute: Box::new(move |batch| Some(Box::pin(execute(context.upgrade()?, batch)) as Execution)),
        })
    }

    /// Sends `op` in a batch, and returns its reply.
    pub(crate) async fn run(self: &Arc<Self>, op: Op) -> Result<Reply> {
        Batcher::run(self, op, Priority::Normal).await
    }
}

impl<Op: Send + 'static, Reply: Send + 'static> BatchExecutor for Batches<Op, Reply> {
    type Op = Op;
    type Reply = Reply;

    fn batcher(&self) -> &Batcher<Op, Reply> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingOp<Op, Reply>>) {
        // Without the context, no caller is left.
        if let Some(execution) = (self.execute)(batch) {
            execution.await;
        }
    }
}
