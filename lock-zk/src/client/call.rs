//! Calls whose types are erased, so that spawning, limits and retries are compiled once.
//!
//! A generic method only erases its argument, passes it to a function that is not generic, and restores the
//! reply's type.

use std::any::Any;

use futures_util::future::BoxFuture;
use zookeeper_client::Client as ZkClient;

use crate::error::CallResult;

/// A call that can run on the background runtime.
pub(crate) trait Call<T>: Future<Output = CallResult<T>> + Send + 'static {}

impl<T, F: Future<Output = CallResult<T>> + Send + 'static> Call<T> for F {}

pub(super) type AnyReply = Box<dyn Any + Send>;

/// A call that has its session.
pub(super) type AnyWork = BoxFuture<'static, CallResult<AnyReply>>;

/// A call that still needs a session.
pub(super) type AnyCall = Box<dyn FnOnce(ZkClient) -> AnyWork + Send>;

pub(super) fn erase_call<T: Send + 'static, F: Call<T>>(call: impl FnOnce(ZkClient) -> F + Send + 'static) -> AnyCall {
    Box::new(move |client| erase(Box::pin(call(client))))
}

/// Erases the type of a future's reply.
pub(super) fn erase<T: Send + 'static, E: 'static>(
    work: BoxFuture<'_, Result<T, E>>,
) -> BoxFuture<'_, Result<AnyReply, E>> {
    Box::pin(async move {
        let reply: AnyReply = Box::new(work.await?);
        Ok(reply)
    })
}

/// Undoes [`erase`].
pub(super) fn restore<T: 'static, E: 'static>(work: BoxFuture<'_, Result<AnyReply, E>>) -> BoxFuture<'_, Result<T, E>> {
    Box::pin(async move { Ok(downcast(work.await?)) })
}

pub(super) fn downcast<T: 'static>(reply: AnyReply) -> T {
    *reply.downcast().expect("BUG: a reply has the type that its call returns")
}
