//! [`StoreSlot`]: the store of an engine, which may not be connected yet.
//!
//! A slot is filled once, and never emptied. Until then it shows a store that promises nothing and fails every call.
//! Code that decides by the store's guarantees, capabilities or hints must therefore await
//! [`Engine::connected`](super::Engine::connected) first. Otherwise an outage would look like a store without
//! semaphores or run records.

use std::any::Any;
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::instrument::WithSubscriber as _;

use super::lifecycle::{Lifecycle, Phase};
use crate::contract::{
    Attempt, BreakMode, Claim, Contention, Eviction, LockStore, ReleaseOutcome, RenewalBatch, StoreCall,
};
use crate::support::retry::{Backoff, Retry};
use crate::support::{erased, runtime};
use crate::types::sync::locked;
use crate::types::{Error, ErrorKind, Guarantees, HeldBy, LockName, Realm, Result, Space};

/// How long the calls after a failed attempt get its error, instead of making another. Otherwise a busy service would
/// send a connection or a login to the server for each of its calls.
const ATTEMPT_PAUSE: Duration = Duration::from_secs(1);

/// The store of a move, for [`Locks::carry_over`](crate::Locks::carry_over). Its type belongs to a later layer.
pub(crate) type ErasedMove = Arc<dyn Any + Send + Sync>;

/// Makes one attempt to open a store, within its own time limit.
pub(crate) type Opener = Box<dyn Fn() -> StoreCall<OpenStore> + Send + Sync>;

pub(crate) struct OpenStore {
    pub(crate) store: Arc<dyn LockStore>,
    /// The store again, if it is a move.
    pub(crate) moving: Option<ErasedMove>,
}

/// Dereferences to the store itself once that is open, so a late connection adds no layer to its calls.
pub(crate) enum StoreSlot {
    Open(OpenStore),
    Deferred(Arc<Deferred>),
}

/// A store that was unavailable when its handle was created.
pub(crate) struct Deferred {
    opener: Opener,
    opened: OnceLock<OpenStore>,
    placeholder: Arc<dyn LockStore>,
    last_failure: Mutex<Failure>,
    /// The latest attempt, which drops the sender when it ends.
    attempt: Mutex<watch::Receiver<()>>,
}

/// How an attempt has failed.
struct Failure {
    error: Error,
    ended_at: Instant,
}

impl Failure {
    fn now(error: Error) -> Failure {
        Failure { error, ended_at: Instant::now() }
    }
}

impl StoreSlot {
    /// A slot for a store of this `kind`, whose first attempt has ended with `failure`.
    pub(crate) fn deferred(kind: &str, failure: Error, opener: Opener) -> StoreSlot {
        tracing::warn!(error = %failure, "the store is unavailable; connecting later");
        let (_, ended_attempt) = watch::channel(());
        StoreSlot::Deferred(Arc::new(Deferred {
            opener,
            opened: OnceLock::new(),
            placeholder: Arc::new(Unconnected { realm: Realm::new(format!("{kind}:unconnected")) }),
            last_failure: Mutex::new(Failure::now(failure)),
            attempt: Mutex::new(ended_attempt),
        }))
    }

    /// Returns the deferred store, unless it has connected.
    pub(super) fn unconnected(&self) -> Option<&Arc<Deferred>> {
        match self {
            StoreSlot::Deferred(deferred) if deferred.opened.get().is_none() => Some(deferred),
            StoreSlot::Deferred(_) | StoreSlot::Open(_) => None,
        }
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.unconnected().is_none()
    }

    /// Fails unless the store is connected, without making an attempt.
    pub(crate) fn require_connected(&self) -> Result<()> {
        let Some(deferred) = self.unconnected() else { return Ok(()) };
        let failure = deferred.last_error();
        if !failure.is_retryable() {
            return Err(failure);
        }
        let text = format!("the store has not connected yet, so its guarantees are unknown: {failure}");
        Err(Error::refused(ErrorKind::Unavailable, text))
    }

    /// The store, for a call that must own it.
    pub(super) fn shared(&self) -> &Arc<dyn LockStore> {
        match self {
            StoreSlot::Open(open) => &open.store,
            StoreSlot::Deferred(deferred) => deferred.opened.get().map_or(&deferred.placeholder, |open| &open.store),
        }
    }

    pub(crate) fn moving(&self) -> Option<&ErasedMove> {
        match self {
            StoreSlot::Open(open) => open.moving.as_ref(),
            StoreSlot::Deferred(deferred) => deferred.opened.get()?.moving.as_ref(),
        }
    }

    /// Keeps trying in the background, so that even an idle handle learns its guarantees, or logs a wrong password.
    pub(super) fn keep_connecting(&self, lifecycle: &Arc<Lifecycle>) {
        let Some(deferred) = self.unconnected() else { return };
        let Ok(runtime) = runtime::for_engine() else { return };
        let task = keep_connecting(Arc::downgrade(deferred), lifecycle.clone());
        erased::spawn(&runtime, Box::pin(task.with_current_subscriber()));
    }
}

async fn keep_connecting(deferred: Weak<Deferred>, lifecycle: Arc<Lifecycle>) {
    // `retry` only decides when to give up. No caller waits for this loop, so it is slower and reports nothing.
    let mut retry = Retry::for_holder(None).had_access(true);
    let mut backoff = Backoff::slow();
    loop {
        tokio::time::sleep(backoff.next_jittered()).await;
        let Some(deferred) = deferred.upgrade() else { return };
        if lifecycle.has_reached(Phase::Draining) {
            return;
        }
        let Err(error) = deferred.connect().await else { return };
        if retry.next_delay(&error).is_err() {
            // A lasting refusal needs an operator. Calls still try again, and so find the repair.
            return;
        }
    }
}

impl Deferred {
    /// Awaits the attempt in progress, or a new one. During the pause after a failure, it returns that failure.
    pub(super) async fn connect(self: &Arc<Self>) -> Result<()> {
        let mut attempt = self.join_attempt()?;
        // Nothing is ever sent, so this returns when the attempt ends.
        let _ = attempt.changed().await;
        match self.opened.get() {
            Some(_) => Ok(()),
            None => Err(self.last_error()),
        }
    }

    /// The error of a call that has `waited` for an attempt in vain. It may never see an attempt end, so this includes
    /// the previous one's error, which has the address and the remedy.
    pub(super) fn still_connecting(&self, waited: Duration) -> Error {
        let previous = self.last_error();
        let text = format!("connecting to the store timed out after {waited:?}; the last attempt failed: {previous}");
        Error::refused(ErrorKind::TimedOut, text)
    }

    pub(super) fn last_error(&self) -> Error {
        locked(&self.last_failure).error.clone()
    }

    fn join_attempt(self: &Arc<Self>) -> Result<watch::Receiver<()>> {
        let mut attempt = locked(&self.attempt);
        let has_ended = attempt.has_changed().is_err();
        let is_paused = locked(&self.last_failure).ended_at.elapsed() < ATTEMPT_PAUSE;
        if has_ended && !is_paused && self.opened.get().is_none() {
            let (running, receiver) = watch::channel(());
            let deferred = self.clone();
            // In a task, because a first connection can take longer than any caller waits.
            let task = async move {
                deferred.note_outcome((deferred.opener)().await);
                drop(running);
            };
            erased::spawn(&runtime::for_engine()?, Box::pin(task.with_current_subscriber()));
            *attempt = receiver;
        }
        Ok(attempt.clone())
    }

    fn note_outcome(&self, outcome: Result<OpenStore>) {
        match outcome {
            Ok(open) => {
                self.opened.get_or_init(|| open);
                tracing::info!("connected to the store");
            }
            Err(error) => {
                let previous = std::mem::replace(&mut *locked(&self.last_failure), Failure::now(error.clone()));
                if !error.is_retryable() && error.kind() != previous.error.kind() {
                    tracing::warn!(%error, "the store cannot be used");
                }
            }
        }
    }
}

impl Deref for StoreSlot {
    type Target = dyn LockStore;

    fn deref(&self) -> &Self::Target {
        &**self.shared()
    }
}

impl fmt::Debug for StoreSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.shared().fmt(f)
    }
}

/// What a slot shows until its store is connected.
#[derive(Debug)]
struct Unconnected {
    realm: Realm,
}

fn unavailable<T>() -> Result<T> {
    Err(Error::refused(ErrorKind::Unavailable, "the store has not connected yet"))
}

#[async_trait]
impl LockStore for Unconnected {
    fn guarantees(&self) -> Guarantees {
        Guarantees::NONE
    }

    fn realm(&self) -> Realm {
        self.realm.clone()
    }

    async fn request(&self, _: &Claim) -> Result<Attempt> {
        unavailable()
    }

    async fn wait(&self, _: &Claim, _: &Contention) -> Result<()> {
        unavailable()
    }

    async fn renew(&self, _: &RenewalBatch) -> Result<()> {
        unavailable()
    }

    async fn release(&self, _: &Claim, _: Duration) -> Result<ReleaseOutcome> {
        unavailable()
    }

    async fn inspect(&self, _: &LockName, _: Space) -> Result<Vec<HeldBy>> {
        unavailable()
    }

    async fn list(&self, _: Space, _: Option<&LockName>, _: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        unavailable()
    }

    async fn break_lock(&self, _: &LockName, _: &HeldBy, _: BreakMode) -> Result<Option<Eviction>> {
        unavailable()
    }

    async fn new_realm(&self) -> Result<Realm> {
        unavailable()
    }
}
