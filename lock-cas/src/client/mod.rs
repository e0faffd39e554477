//! [`Client`]: calls to the backend, with timeouts and retries, on the background runtime.

mod keep_alive;
mod pages;
mod retry;

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use lock_core::kit::erased::TaskSet;
use lock_core::kit::{background_runtime, locked};
use lock_core::{Claim, Effect, Error, ErrorKind, Finding, Result};
use tokio::time::Instant;

pub(crate) use self::keep_alive::KeepAlive;
use self::keep_alive::MAX_SELF_SUSTAINING_TTL;
pub use self::pages::read_pages;
pub use self::retry::with_retry_after;
use self::retry::{Call, Health};
pub(crate) use self::retry::{Policy, as_outage, in_doubt};
use crate::backend::{Backend, ListedRecords, Page, Read, Stamp, Update};

/// How long waiters poll after a watch has failed.
const WATCH_RETRY_DELAY: Duration = Duration::from_secs(10);

/// Runs a future on leasehold's background runtime, where a [`CasStore`](crate::CasStore) calls its backend.
///
/// Use it to build a client that spawns tasks. They then keep running when the caller's runtime is blocked or ends.
/// In a test that has paused tokio's clock, the future runs on the test's runtime.
///
/// # Errors
///
/// The future's error, or [`Unavailable`](ErrorKind::Unavailable) if the runtime cannot start or the future panics.
///
/// # Cancel safety
///
/// Dropping the returned future aborts the task.
pub async fn on_background<T: Send + 'static>(work: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    let mut task = TaskSet::default();
    {
        let runtime = background_runtime()?;
        let _inside = runtime.enter();
        task.spawn(work);
    }
    task.join_next().await.and_then(Result::ok).unwrap_or_else(|| Err(interrupted()))
}

pub(crate) fn interrupted() -> Error {
    Error::new(ErrorKind::Unavailable, Effect::Unknown, "a call to the store was interrupted")
}

pub(crate) struct WriteReply<V> {
    /// `None` after a conflict.
    pub(crate) written: Option<(V, Stamp)>,
    pub(crate) attempts: u32,
}

#[derive(Debug)]
pub(crate) struct Client<B> {
    pub(crate) backend: Arc<B>,
    timeout: Duration,
    health: Arc<Mutex<Health>>,
    watch_failed: Mutex<Option<Instant>>,
    keep_alive: Mutex<Weak<KeepAlive>>,
}

impl<B: Backend> Client<B> {
    pub(crate) fn new(backend: B, timeout: Duration) -> Client<B> {
        Client {
            backend: Arc::new(backend),
            timeout,
            health: Arc::default(),
            watch_failed: Mutex::default(),
            keep_alive: Mutex::default(),
        }
    }

    /// Keeps a connection open for the claim's renewals, if they are rare, until the result is dropped.
    pub(crate) fn keep_alive(&self, claim: &Claim) -> Option<Arc<KeepAlive>> {
        if claim.is_fixed() || claim.ttl() <= MAX_SELF_SUSTAINING_TTL {
            return None;
        }
        let mut shared = locked(&self.keep_alive);
        if let Some(running) = shared.upgrade() {
            return Some(running);
        }
        let started = Arc::new(KeepAlive::start(&self.backend).ok()?);
        *shared = Arc::downgrade(&started);
        Some(started)
    }

    /// The usual duration of a call.
    pub(crate) fn latency(&self) -> Duration {
        locked(&self.health).latency
    }

    /// How long a call may stay unanswered before it is sent on a new connection.
    pub(crate) fn resend_interval(&self) -> Duration {
        retry::resend_interval(self.timeout, self.latency())
    }

    /// The duration of the fastest call, which shows the server's distance and not its load.
    pub(crate) fn shortest_latency(&self) -> Duration {
        locked(&self.health).shortest_latency.unwrap_or_default()
    }

    async fn call<T, F>(
        &self,
        action: &str,
        key: &str,
        effect: Effect,
        policy: &Policy,
        attempt: impl Fn(Arc<B>, String) -> F + Send + 'static,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let call = Call {
            backend: self.backend.clone(),
            health: self.health.clone(),
            policy: policy.clone(),
            timeout: self.timeout,
            action: format!("{action} {key}"),
            effect,
        };
        let key = key.to_owned();
        on_background(call.run(move |backend| attempt(backend, key.clone()))).await
    }

    pub(crate) async fn read(&self, key: &str, policy: &Policy) -> Result<Read<B::Version>> {
        self.call("reading", key, Effect::None, policy, |backend, key| async move { backend.read(&key).await }).await
    }

    /// A write that returns `None` may still have been applied, by an earlier attempt.
    pub(crate) async fn write(
        &self,
        key: &str,
        before: Option<B::Version>,
        update: Update,
        policy: &Policy,
    ) -> Result<Option<(B::Version, Stamp)>> {
        Ok(self.write_counted(key, before, update, policy).await?.written)
    }

    /// As [`write`](Client::write), and counts the attempts.
    pub(crate) async fn write_counted(
        &self,
        key: &str,
        before: Option<B::Version>,
        update: Update,
        policy: &Policy,
    ) -> Result<WriteReply<B::Version>> {
        let update = Arc::new(update);
        let attempts = Arc::new(AtomicU32::new(0));
        let counter = attempts.clone();
        let write = move |backend: Arc<B>, key: String| {
            counter.fetch_add(1, Ordering::Relaxed);
            let before = before.clone();
            let update = update.clone();
            async move { backend.write(&key, before.as_ref(), &update).await }
        };
        let written = self.call("writing", key, Effect::Unknown, policy, write).await?;
        Ok(WriteReply { written, attempts: attempts.load(Ordering::Relaxed) })
    }

    /// Lists all records. Each page is a call, so the listing may take longer than the timeout.
    pub(crate) async fn list(&self) -> Result<ListedRecords<B::Version>> {
        read_pages(|cursor| self.list_page(cursor)).await
    }

    async fn list_page(&self, cursor: Option<String>) -> Result<Page<B::Version>> {
        let list = move |backend: Arc<B>, _| {
            let cursor = cursor.clone();
            async move { backend.list_page(cursor).await }
        };
        self.call("listing", "the records", Effect::None, &Policy::SCAN, list).await
    }

    pub(crate) async fn pruning_page(&self, cursor: Option<String>, idle: Duration) -> Result<Page<B::Version>> {
        let list = move |backend: Arc<B>, _| {
            let cursor = cursor.clone();
            async move { backend.pruning_page(cursor, idle).await }
        };
        self.call("listing", "the records", Effect::None, &Policy::PRUNING, list).await
    }

    pub(crate) async fn delete(&self, key: &str, version: B::Version, policy: &Policy) -> Result<bool> {
        let delete = move |backend: Arc<B>, key: String| {
            let version = version.clone();
            async move { backend.delete(&key, &version).await }
        };
        self.call("deleting", key, Effect::Unknown, policy, delete).await
    }

    /// Waits until the record may have changed. Returns false at once if the caller has to poll.
    pub(crate) async fn watch(&self, key: String, version: B::Version) -> bool {
        if locked(&self.watch_failed).is_some_and(|failed| failed.elapsed() < WATCH_RETRY_DELAY) {
            return false;
        }
        let backend = self.backend.clone();
        let has_changed = on_background(async move { backend.changed(&key, &version).await }).await.is_ok();
        if !has_changed {
            *locked(&self.watch_failed) = Some(Instant::now());
        }
        has_changed
    }

    pub(crate) async fn diagnose(&self) -> Result<Vec<Finding>> {
        let check = |backend: Arc<B>, _| async move { Ok(backend.diagnose().await) };
        self.call("checking", "the server", Effect::None, &Policy::SETUP, check).await
    }
}
