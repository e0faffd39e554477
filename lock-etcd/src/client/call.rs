//! [`Call`]: a call whose type is erased, so that failover, timeouts and logins are compiled once.

use std::any::Any;
use std::sync::Arc;

use etcd_client::Client as Etcd;
use futures_util::future::BoxFuture;

use super::identity::Reply;

pub(super) type AnyReply = Box<dyn Reply>;

/// A call that can be sent any number of times, on any connection.
pub(super) trait Call: Sync {
    fn send(&self, etcd: Arc<Etcd>) -> BoxFuture<'_, Result<AnyReply, etcd_client::Error>>;

    /// See [`Reply::denies_expired_logins`].
    fn denies_expired_logins(&self) -> bool;
}

impl<C, F, T> Call for C
where
    C: Fn(Arc<Etcd>) -> F + Sync,
    F: Future<Output = Result<T, etcd_client::Error>> + Send,
    T: Reply,
{
    fn send(&self, etcd: Arc<Etcd>) -> BoxFuture<'_, Result<AnyReply, etcd_client::Error>> {
        Box::pin(async move {
            let reply: AnyReply = Box::new(self(etcd).await?);
            Ok(reply)
        })
    }

    fn denies_expired_logins(&self) -> bool {
        T::denies_expired_logins()
    }
}

/// Restores the type of a call's reply.
pub(super) fn downcast<T: Reply>(reply: AnyReply) -> T {
    let reply: Box<dyn Any> = reply;
    *reply.downcast().expect("BUG: a reply has the type that its call returns")
}
