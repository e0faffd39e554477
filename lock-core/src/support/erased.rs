//! Spawning and joining through trait objects, so that their code is compiled once.
//!
//! The generic originals are compiled again for each future or closure, and add 5 to 20 kB to a program each time.
//! These versions allocate instead, so the calls of an uncontended lock use the originals.

use std::any::Any;
use std::fmt;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::task::{Context, Poll};

use futures_util::future::{self, BoxFuture};
use futures_util::{FutureExt as _, TryFutureExt as _};
use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle, JoinSet};

use crate::types::Result;

/// Like [`Handle::spawn`].
pub(crate) fn spawn(runtime: &Handle, task: BoxFuture<'static, ()>) -> JoinHandle<()> {
    runtime.spawn(task)
}

/// Like [`JoinSet`]. Dropping it aborts its tasks.
pub struct TaskSet<T> {
    tasks: AnyTasks,
    output: PhantomData<fn() -> T>,
}

type AnyOutput = Box<dyn Any + Send>;

/// The part of a [`TaskSet`] that does not depend on its output.
struct AnyTasks(JoinSet<AnyOutput>);

impl AnyTasks {
    fn spawn(&mut self, task: BoxFuture<'static, AnyOutput>) {
        self.0.spawn(task);
    }

    fn poll_join_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<AnyOutput, JoinError>>> {
        self.0.poll_join_next(context)
    }
}

impl<T: Send + 'static> TaskSet<T> {
    /// Starts a task on the current runtime.
    pub fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) {
        let task = task.map(|output| Box::new(output) as AnyOutput);
        self.tasks.spawn(Box::pin(task));
    }

    /// Waits for the next task to end; `None` if the set is empty.
    ///
    /// # Cancel safety
    ///
    /// No output is lost if the future is dropped.
    pub async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        let joined = poll_fn(|context| self.tasks.poll_join_next(context)).await?;
        Some(joined.map(|output| *output.downcast::<T>().expect("BUG: every task of the set returns this type")))
    }
}

impl<T> Default for TaskSet<T> {
    fn default() -> TaskSet<T> {
        TaskSet { tasks: AnyTasks(JoinSet::new()), output: PhantomData }
    }
}

impl<T> fmt::Debug for TaskSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.tasks.0.fmt(f)
    }
}

/// Like [`future::join_all`]: polls the calls concurrently, and returns their outputs in order.
pub fn join_all<'a, T, F>(calls: impl IntoIterator<Item = F>) -> BoxFuture<'a, Vec<T>>
where
    T: Send + 'a,
    F: Future<Output = T> + Send + 'a,
{
    let outputs = try_join_all(calls.into_iter().map(|call| call.map(Ok)));
    Box::pin(outputs.map(|outputs| outputs.expect("BUG: these calls cannot fail")))
}

/// Like [`future::try_join_all`]: an error ends the join, and drops the other calls.
pub fn try_join_all<'a, T, F>(calls: impl IntoIterator<Item = F>) -> BoxFuture<'a, Result<Vec<T>>>
where
    T: Send + 'a,
    F: Future<Output = Result<T>> + Send + 'a,
{
    let calls: Vec<F> = calls.into_iter().collect();
    Box::pin(async move {
        let mut outputs: Vec<Option<T>> = Vec::new();
        outputs.resize_with(calls.len(), || None);
        let mut storing: Vec<BoxFuture<'_, Result<()>>> = Vec::with_capacity(calls.len());
        for (call, slot) in calls.into_iter().zip(&mut outputs) {
            storing.push(Box::pin(call.map_ok(move |output| *slot = Some(output))));
        }
        try_join_boxed(storing).await?;
        Ok(outputs.into_iter().flatten().collect())
    })
}

fn try_join_boxed(calls: Vec<BoxFuture<'_, Result<()>>>) -> BoxFuture<'_, Result<Vec<()>>> {
    Box::pin(future::try_join_all(calls))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::types::Error;

    async fn after(seconds: u64) -> u64 {
        sleep(Duration::from_secs(seconds)).await;
        seconds
    }

    #[tokio::test(start_paused = true)]
    async fn join_is_concurrent_and_keeps_the_order() {
        for count in [0, 3, 100] {
            let delays: Vec<u64> = (1..=count).rev().collect();
            let started = Instant::now();
            assert_eq!(join_all(delays.iter().copied().map(after)).await, delays);
            assert_eq!(started.elapsed().as_secs(), count);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn error_ends_a_join() {
        let call = |seconds| async move {
            match after(seconds).await {
                2 => Err(Error::invalid_config("the second")),
                seconds => Ok(seconds),
            }
        };
        let started = Instant::now();
        let error = try_join_all([1, 60, 2].map(call)).await.unwrap_err();
        assert_eq!(error.to_string(), "the second");
        assert_eq!(started.elapsed().as_secs(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn task_set_yields_outputs_as_they_arrive() {
        let mut tasks = TaskSet::default();
        tasks.spawn(after(2));
        tasks.spawn(after(1));
        assert_eq!(tasks.join_next().await.unwrap().unwrap(), 1);
        assert_eq!(tasks.join_next().await.unwrap().unwrap(), 2);
        assert!(tasks.join_next().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn dropping_a_task_set_aborts_its_tasks() {
        let owned = Arc::new(());
        let watched = Arc::downgrade(&owned);
        let mut tasks = TaskSet::default();
        tasks.spawn(async move {
            let _owned = owned;
            after(60).await
        });
        drop(tasks);
        after(1).await;
        assert!(watched.upgrade().is_none());
    }
}
