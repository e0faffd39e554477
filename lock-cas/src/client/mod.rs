//! [`Client`]: calls to the backend, with timeouts, on the background runtime.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Effect, Error, ErrorKind, Finding, Result, runtime};
use tokio::task::JoinSet;

use crate::backend::{Backend, Read, Stamp, Update};

/// Runs a future on leasehold's background runtime, where a [`CasStore`](crate::CasStore) calls its backend.
///
/// Use it to build a client that spawns tasks. They then keep running when the caller's runtime is blocked or ends.
///
/// # Errors
///
/// The future's error, or [`Unavailable`](ErrorKind::Unavailable) if the runtime cannot start or the future panics.
///
/// # Cancel safety
///
/// Dropping the returned future aborts the task.
pub async fn on_background<T: Send + 'static>(work: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    let mut task = JoinSet::new();
    task.spawn_on(work, &runtime::background()?);
    task.join_next().await.and_then(Result::ok).unwrap_or_else(|| Err(interrupted()))
}

pub(crate) fn interrupted() -> Error {
    Error::new(ErrorKind::Unavailable, Effect::Unknown, "a call to the store was interrupted")
}

#[derive(Debug)]
pub(crate) struct Client<B> {
    pub(crate) backend: Arc<B>,
    pub(crate) timeout: Duration,
}

impl<B: Backend> Client<B> {
    async fn call<T, F>(
        &self,
        action: &str,
        key: &str,
        effect: Effect,
        call: impl FnOnce(Arc<B>, String) -> F,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let (call, limit) = (call(self.backend.clone(), key.to_owned()), self.timeout);
        let answer = on_background(async move { Ok(tokio::time::timeout(limit, call).await) }).await?;
        answer.unwrap_or_else(|_| Err(Error::no_answer(format_args!("{action} {key}"), limit, effect)))
    }

    /// Reads a record. It retries once, because some servers close the connection after a failed condition.
    pub(crate) async fn read(&self, key: &str) -> Result<Read<B::Version>> {
        let read = || self.call("reading", key, Effect::None, |backend, key| async move { backend.read(&key).await });
        match read().await {
            Err(error) if error.kind() == ErrorKind::Unavailable => read().await,
            read => read,
        }
    }

    pub(crate) async fn write(
        &self,
        key: &str,
        before: Option<B::Version>,
        update: Update,
    ) -> Result<Option<(B::Version, Stamp)>> {
        let write = |backend: Arc<B>, key: String| async move { backend.write(&key, before.as_ref(), &update).await };
        self.call("writing", key, Effect::Unknown, write).await
    }

    pub(crate) async fn keys(&self) -> Result<Vec<String>> {
        self.call("listing", "the records", Effect::None, |backend, _| async move { backend.keys().await }).await
    }

    pub(crate) async fn delete(&self, key: &str, version: B::Version) -> Result<bool> {
        let delete = |backend: Arc<B>, key: String| async move { backend.delete(&key, &version).await };
        self.call("deleting", key, Effect::Unknown, delete).await
    }

    pub(crate) async fn changed(&self, key: String, version: B::Version) -> Result<()> {
        let backend = self.backend.clone();
        on_background(async move { backend.changed(&key, &version).await }).await
    }

    pub(crate) async fn diagnose(&self) -> Result<Vec<Finding>> {
        self.call("checking", "the server", Effect::None, |backend, _| async move { Ok(backend.diagnose().await) })
            .await
    }
}
