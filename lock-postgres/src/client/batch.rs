//! [`Batches`]: sends concurrent operations of one kind together.

use std::sync::{Arc, Weak};

use lock_core::Result;
use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Priority};
use lock_sql::BoxFuture;

/// A batch of new names takes three round trips until its release. At this size, one connection serves 4,000 callers
/// from 20 ms away well within the call timeout. Some statements compare each call with every other.
const MAX_BATCH_CALLS: usize = 384;

/// The limit on the values of one statement, which has to end within the response timeout, even at 2 Mbit/s.
const MAX_BATCH_BYTES: usize = 256 * 1024;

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
    /// Creates batches, which `execute` sends. With one in flight, the next gathers the most.
    /// Further ones are for full batches, and for calls that hang. `context` is weak because it owns the result.
    pub(crate) fn new<X: Send + Sync + 'static, F: Future<Output = ()> + Send + 'static>(
        max_in_flight: usize,
        context: &Weak<X>,
        execute: fn(Arc<X>, Vec<PendingOp<Op, Reply>>) -> F,
    ) -> Arc<Batches<Op, Reply>> {
        let context = context.clone();
        Arc::new(Batches {
            batcher: Batcher::new("postgres", MAX_BATCH_CALLS).with_in_flight(1, max_in_flight).in_background(),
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

/// Splits a batch into parts within the limit on bytes, in the order in which to send them. A call that exceeds the
/// limit is sent alone and last, so that it cannot make the others time out.
pub(crate) fn split_by_size<T>(batch: Vec<T>, size_of: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut parts: Vec<Vec<T>> = Vec::new();
    let mut oversized = Vec::new();
    let mut room = 0;
    for call in batch {
        let size = size_of(&call);
        if size > MAX_BATCH_BYTES {
            oversized.push(vec![call]);
        } else if let Some(part) = parts.last_mut()
            && size <= room
        {
            part.push(call);
            room -= size;
        } else {
            parts.push(vec![call]);
            room = MAX_BATCH_BYTES - size;
        }
    }
    parts.extend(oversized);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_keep_the_limit_and_an_oversized_call_goes_last() {
        const HALF: usize = MAX_BATCH_BYTES / 2;
        let parts = split_by_size(vec![0, 3 * HALF, HALF, HALF, 1, HALF], |size| *size);
        assert_eq!(parts, [vec![0, HALF, HALF], vec![1, HALF], vec![3 * HALF]]);
    }
}
