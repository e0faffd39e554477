//! [`Batches`]: sends concurrent operations of one kind together.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Weak};

use lock_core::Result;
use lock_core::kit::sql::Pools;
use lock_core::kit::{BatchExecutor, Batcher, Connector, PendingOp, PooledConnection, Priority, Submission};
use lock_core::runtime::PerRuntime;

/// Batches the concurrent operations of one kind, separately for each runtime.
///
/// An operation is sent immediately while few batches are in flight. Otherwise it joins the next batch, which waits at
/// most 20 ms for a call that hangs. Tasks send the batches, so a cancelled caller aborts nothing, and a caller that
/// is not polled does not keep what may be the only connection.
pub struct Batches<Op, Reply>(PerRuntime<Arc<Sender<Op, Reply>>>);

/// Sends the batches of one runtime.
pub struct Sender<Op, Reply> {
    batcher: Batcher<Op, Reply>,
    execute: Execute<Op, Reply>,
}

type Execute<Op, Reply> = Box<dyn Fn(Vec<PendingOp<Op, Reply>>) -> Option<Execution> + Send + Sync>;
type Execution = Pin<Box<dyn Future<Output = ()> + Send>>;

impl<Op: Send + 'static, Reply: Send + 'static> Batches<Op, Reply> {
    /// Creates batches of up to `max_ops`, which `execute` sends over `pools`. `in_flight` is as for
    /// [`Batcher::with_in_flight`]. `context` is weak because it owns the result.
    pub fn new<C: Connector, X: Send + Sync + 'static, F: Future<Output = ()> + Send + 'static>(
        store: &'static str,
        pools: &Pools<C>,
        max_ops: usize,
        in_flight: (usize, usize),
        context: &Weak<X>,
        execute: fn(Arc<X>, Vec<PendingOp<Op, Reply>>) -> F,
    ) -> Batches<Op, Reply> {
        let (context, is_borrowed) = (context.clone(), pools.is_borrowed());
        Batches(PerRuntime::new(move || {
            let (batcher, context) =
                (Batcher::new(store, max_ops).with_in_flight(in_flight.0, in_flight.1), context.clone());
            Arc::new(Sender {
                batcher: if is_borrowed { batcher.in_background() } else { batcher },
                execute: Box::new(move |batch| Some(Box::pin(execute(context.upgrade()?, batch)) as Execution)),
            })
        }))
    }

    /// Sends `op` in a batch, and returns its reply.
    pub async fn run(&self, op: Op) -> Result<Reply> {
        Batcher::run(&*self.0.get()?, op, Priority::Normal).await
    }

    /// Like [`run`](Batches::run), but lets the caller send the operation itself while few are in flight.
    pub async fn submit(&self, op: impl FnOnce() -> Op) -> Result<Submission<Sender<Op, Reply>>> {
        Batcher::submit(&*self.0.get()?, op).await
    }
}

impl<Op: Send + 'static, Reply: Send + 'static> BatchExecutor for Sender<Op, Reply> {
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

impl<Op, Reply> fmt::Debug for Batches<Op, Reply> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<Op, Reply> fmt::Debug for Sender<Op, Reply> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sender").finish_non_exhaustive()
    }
}

/// Returns a connection, and the operations whose callers still wait. `None` if none is left, or all were rejected.
pub async fn acquire_for<C: Connector, Op, Reply>(
    pools: &Pools<C>,
    batch: Vec<PendingOp<Op, Reply>>,
) -> Option<(PooledConnection<C>, Vec<PendingOp<Op, Reply>>)> {
    match pools.get() {
        Ok(pool) => pool.acquire_for(batch).await,
        Err(error) => {
            PendingOp::reject_all(batch, &error);
            None
        }
    }
}
