//! [`Fence`]: the protected resource's memory of the highest token it has seen.

use std::collections::HashMap;
use std::fmt;
use std::mem::ManuallyDrop;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};

use futures_util::FutureExt as _;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock as Gate};
use tracing::{Instrument as _, Span};

use self::file::{FenceFile, FileLock};
use self::highest::HighestTokens;
pub use self::marks::FenceMarks;
use crate::client::engine::WorkTask;
use crate::client::locks::AwaitTheWorkInsideTheClosure;
use crate::client::locks::fenced_writes::FencedWrite;
use crate::kit::filesystem::Filesystem;
use crate::support::block_on::block_on;
use crate::support::{observe, runtime};
use crate::types::Sequencer;
use crate::types::sync::locked;
use crate::types::{FencingToken, LockName, Realm, Result};

#[cfg(unix)]
mod access;
#[cfg(unix)]
mod file;
#[cfg(not(unix))]
#[path = "no_file.rs"]
mod file;
#[cfg(unix)]
mod file_error;
#[cfg(unix)]
mod file_lock;
#[cfg(unix)]
mod format;
#[cfg_attr(not(unix), allow(dead_code, reason = "some items are used only by fence files"))]
mod highest;
#[cfg(unix)]
mod journal;
mod marks;
#[cfg(unix)]
mod path;
mod rule;
// They observe fence files through `/proc` and `strace`.
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;

/// Protects a resource from stale lock holders by refusing tokens below the highest one seen for
/// each name.
///
/// A holder that was paused past its lease cannot know that it lost the lock, but its writes carry
/// a smaller token than its successor's. The fence therefore belongs with the resource. Clones are
/// cheap and share the same state.
///
/// [`enter`](Fence::enter) returns a [`Pass`]. Hold it for the whole write: other tokens for the
/// same name wait until it is dropped, so a stale holder cannot write between the check and the
/// write. A future that is dropped also drops its pass, but does not stop a write that is under way. In async
/// code, use [`write_blocking`](Fence::write_blocking) or [`write_to_completion`](Fence::write_to_completion),
/// which keep the pass until the write has ended.
///
/// A [shared](FencingToken::is_shared) token (of a reader or a permit) is refused only after a
/// greater exclusive token, and shared passes can be held concurrently. A fence thus stops a permit
/// holder from writing after a later exclusive holder, but does not limit the number of permit
/// holders that write.
///
/// Tokens are comparable only within one realm. The first token sets the fence's realm, and tokens
/// from other realms are refused until you call [`adopt`](Fence::adopt). During a [move](crate::Connect::move_from), a
/// lease has a token from each store. The fence checks and records both, and one of them must be from its realm. A
/// fence that has seen only such leases admits either realm, until a lease has only one.
///
/// ```
/// # mod leasehold { pub use lock_core::{self as fencing, self as locking, *}; }
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
/// use leasehold::fencing::{FencingToken, Realm};
/// use leasehold::locking::LockName;
/// use leasehold::{ErrorKind, Fence};
///
/// let fence = Fence::in_memory();
/// let (invoice, realm) = (LockName::new("invoice/42")?, Realm::fresh("example"));
/// let (old, new) = (FencingToken::new(realm.clone(), 7), FencingToken::new(realm, 8));
///
/// let pass = fence.enter(&invoice, &new).await?; // from a later holder
/// // … write …
/// drop(pass);
/// let late = fence.enter(&invoice, &old).await.unwrap_err();
/// assert_eq!(late.kind(), ErrorKind::Fenced);
/// # Ok(()) }
/// ```
///
/// A fence knows only the tokens presented to it, and cannot undo a write that was admitted before
/// a greater token arrived.
#[derive(Clone)]
pub struct Fence(Arc<Inner>);

struct Inner {
    gates: Mutex<Gates>,
    storage: Storage,
}

enum Storage {
    /// Lost when the process exits.
    InMemory(Mutex<HighestTokens>),
    /// In a file.
    File(FenceFile),
}

/// One gate for each name that has a pass or a waiter.
#[derive(Default)]
struct Gates {
    by_name: HashMap<LockName, Weak<Gate<()>>>,
    sweep_at: usize,
}

/// Permission to write, returned by [`Fence::enter`].
///
/// Conflicting tokens for the same name wait until the pass is dropped, so hold it only for the
/// write. Entering the same name again while holding a pass deadlocks.
#[must_use = "hold the pass until the write is complete"]
pub struct Pass {
    name: LockName,
    token: FencingToken,
    // The file's lock is released before the gate, so that the next waiter at the gate finds it
    // free.
    _file_lock: Option<Arc<FileLock>>,
    _gate: GateGuard,
}

/// A pass's guard on its name's gate. Passes of shared tokens can be held concurrently.
enum GateGuard {
    Exclusive { _guard: OwnedRwLockWriteGuard<()> },
    Shared { _guard: OwnedRwLockReadGuard<()> },
}

impl Fence {
    /// Creates a fence that forgets its tokens when the process exits.
    ///
    /// Use it for in-process resources and for tests.
    pub fn in_memory() -> Fence {
        Fence::with(Storage::InMemory(Mutex::default()))
    }

    /// Opens the fence file at `path`, creating it with mode 0600 if it is missing.
    ///
    /// The directory must exist. This call blocks while it reads the whole file, which takes about
    /// 150 bytes per name.
    ///
    /// A token is synced to disk before its pass is returned, so it survives a crash or power loss.
    /// That includes a token recorded by another process, which may have failed before its sync.
    /// Entering the same handle again with the highest token writes nothing. While a handle has a pass
    /// for any name, it locks the file, and other handles and processes wait.
    ///
    /// That lock is not a queue. A process whose passes always overlap keeps other processes waiting, so give a busy
    /// service a dedicated file.
    ///
    /// Keep the file on a local disk (see [`filesystem`](Fence::filesystem)). Never remove it or
    /// restore an older copy, because the fence would then admit stale tokens. A user with read-only
    /// access can list the fence but cannot record tokens.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the file is not a fence, is damaged,
    /// was written by a newer version, has hard links, or is mounted as a single file.
    /// [`Denied`](crate::ErrorKind::Denied) or [`Unavailable`](crate::ErrorKind::Unavailable) for
    /// I/O errors.
    pub fn open(path: impl AsRef<Path>) -> Result<Fence> {
        Ok(Fence::with(Storage::File(FenceFile::open(path.as_ref(), false)?)))
    }

    /// Like [`open`](Fence::open), but does not create the file.
    ///
    /// Use it in admin tools, where a mistyped path must not create an empty fence.
    ///
    /// # Errors
    ///
    /// As [`open`](Fence::open), and [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the file
    /// is missing.
    pub fn open_existing(path: impl AsRef<Path>) -> Result<Fence> {
        Ok(Fence::with(Storage::File(FenceFile::open(path.as_ref(), true)?)))
    }

    /// Returns the kind of file system that holds the fence file, or `None` for an in-memory fence.
    ///
    /// On [`Memory`](Filesystem::Memory), a power loss erases the fence, which then admits stale
    /// tokens. On [`Shared`](Filesystem::Shared), exclusion between machines depends on the file
    /// system's locking. Opening a fence on either logs a warning.
    pub fn filesystem(&self) -> Option<Filesystem> {
        match &self.0.storage {
            Storage::InMemory(_) => None,
            Storage::File(file) => Some(file.filesystem),
        }
    }

    fn with(storage: Storage) -> Fence {
        observe::fence_made();
        Fence(Arc::new(Inner { gates: Mutex::default(), storage }))
    }

    /// Admits and records `token`, unless a greater one was seen for `name`.
    ///
    /// Waits in FIFO order while a conflicting pass for the name is held.
    ///
    /// # Errors
    ///
    /// [`Fenced`](crate::ErrorKind::Fenced) if a greater token was seen or the token is from
    /// another realm; do not write in that case. A fence file also returns
    /// [`Denied`](crate::ErrorKind::Denied) or [`Unavailable`](crate::ErrorKind::Unavailable) for
    /// I/O errors, and [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the file is damaged or
    /// there is no tokio runtime.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves no pass held. The token may already have been recorded.
    pub async fn enter(&self, name: &LockName, token: &FencingToken) -> Result<Pass> {
        let gate = self.pass_gate(name, token).await;
        let file_lock = match &self.0.storage {
            Storage::InMemory(tokens) => admit_in_memory(tokens, name, token),
            Storage::File(file) => file.enter(name, token).await.map(Some),
        };
        let file_lock = file_lock.inspect_err(|error| observe::not_admitted(Some(name), error))?;
        Ok(Pass { name: name.clone(), token: token.clone(), _file_lock: file_lock, _gate: gate })
    }

    /// Like [`enter`](Fence::enter), with the name and token of `sequencer`. If another program sent it, first check
    /// that it names the lock that protects the resource.
    ///
    /// # Errors
    ///
    /// As [`enter`](Fence::enter).
    ///
    /// # Cancel safety
    ///
    /// As [`enter`](Fence::enter).
    pub async fn admit(&self, sequencer: &Sequencer) -> Result<Pass> {
        self.enter(sequencer.name(), sequencer.token()).await
    }

    /// Like [`enter`](Fence::enter), but blocks the thread and needs no runtime.
    ///
    /// # Errors
    ///
    /// As [`enter`](Fence::enter).
    pub fn enter_blocking(&self, name: &LockName, token: &FencingToken) -> Result<Pass> {
        let gate = block_on(self.pass_gate(name, token));
        let file_lock = match &self.0.storage {
            Storage::InMemory(tokens) => admit_in_memory(tokens, name, token),
            Storage::File(file) => file.enter_blocking(name, token).map(Some),
        };
        let file_lock = file_lock.inspect_err(|error| observe::not_admitted(Some(name), error))?;
        Ok(Pass { name: name.clone(), token: token.clone(), _file_lock: file_lock, _gate: gate })
    }

    /// Like [`enter_blocking`](Fence::enter_blocking), but returns `None` instead of waiting for another writer.
    #[doc(hidden)]
    pub fn try_enter_blocking(&self, name: &LockName, token: &FencingToken) -> Result<Option<Pass>> {
        let Some(gate) = self.pass_gate(name, token).now_or_never() else { return Ok(None) };
        let file_lock = match &self.0.storage {
            Storage::InMemory(tokens) => admit_in_memory(tokens, name, token),
            Storage::File(file) => match file.try_enter_blocking(name, token) {
                Ok(None) => return Ok(None),
                entered => entered,
            },
        };
        let file_lock = file_lock.inspect_err(|error| observe::not_admitted(Some(name), error))?;
        Ok(Some(Pass { name: name.clone(), token: token.clone(), _file_lock: file_lock, _gate: gate }))
    }

    /// Enters the fence, and calls `work` on tokio's blocking pool. The pass is held until `work` returns.
    ///
    /// ```
    /// # mod leasehold { pub use lock_core::{self as locking, *}; }
    /// use leasehold::locking::FencedGuard;
    ///
    /// async fn save(fence: &leasehold::Fence, guard: &FencedGuard, text: String) -> std::io::Result<()> {
    ///     fence.write_blocking(guard.name(), guard.token(), move || std::fs::write("ledger", text)).await?
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`write_to_completion`](Fence::write_to_completion).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped before the token is admitted, `work` never starts. If it is dropped later,
    /// `work` continues with the pass, and its output is discarded.
    pub fn write_blocking<T, M>(
        &self,
        name: &LockName,
        token: &FencingToken,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Result<T>> + Send
    where
        T: AwaitTheWorkInsideTheClosure<M> + Send + 'static,
    {
        let work = Box::new(work);
        async move {
            let runtime = runtime::for_work()?;
            let (pass, span) = (self.enter(name, token).await?, Span::current());
            let write = FencedWrite::begin(token);
            let task = WorkTask::spawn_blocking(&runtime, move || {
                let _write = write;
                let _pass = pass;
                span.in_scope(work)
            });
            task.join().await
        }
    }

    /// Enters the fence, and runs `work` in a tokio task that holds the pass until `work` has ended.
    ///
    /// `work` must start nothing before it is polled, and must await whatever it starts. So pass an `async` block,
    /// not the handle of a running task. If the runtime shuts down first, blocking work may still be running, so
    /// the pass stays held until the process exits.
    ///
    /// [`Locks::shutdown`](crate::Locks::shutdown) waits for the write if the token is from its store, and likewise for
    /// [`write_blocking`](Fence::write_blocking).
    ///
    /// # Errors
    ///
    /// As [`enter`](Fence::enter), or [`InvalidConfig`](crate::ErrorKind::InvalidConfig) outside a tokio runtime;
    /// `work` is not started in those cases. [`Cancelled`](crate::ErrorKind::Cancelled) if the runtime shut down.
    ///
    /// # Cancel safety
    ///
    /// As [`write_blocking`](Fence::write_blocking).
    pub fn write_to_completion<F, M>(
        &self,
        name: &LockName,
        token: &FencingToken,
        work: F,
    ) -> impl Future<Output = Result<F::Output>> + Send
    where
        F: Future<Output: Send + 'static> + Send + 'static,
        F::Output: AwaitTheWorkInsideTheClosure<M>,
    {
        let work = Box::pin(work);
        async move {
            let runtime = runtime::for_work()?;
            let pass = self.enter(name, token).await?;
            let write = FencedWrite::begin(token);
            let task = async move {
                let _write = write;
                // Not dropped with the task at a runtime's shutdown.
                let pass = ManuallyDrop::new(pass);
                let output = AssertUnwindSafe(work).catch_unwind().await;
                drop(ManuallyDrop::into_inner(pass));
                output.unwrap_or_else(|panic| resume_unwind(panic))
            };
            WorkTask::spawn(&runtime, task.in_current_span()).join().await
        }
    }

    /// Records `token` without a write, so that smaller tokens are refused from now on.
    ///
    /// Use it with the token returned by breaking a lock. Blocks while a pass for the name is held.
    ///
    /// # Errors
    ///
    /// As [`enter`](Fence::enter).
    pub fn raise(&self, name: &LockName, token: &FencingToken) -> Result<()> {
        self.enter_blocking(name, token).map(drop)
    }

    /// Switches the fence to `realm`, after the store was replaced or restored from a backup.
    ///
    /// Stop all holders from the old realm first, because tokens from different realms have no
    /// order. Holders that [use both stores](crate::Connect::move_from) may continue. The fence keeps the tokens of
    /// every realm, so those that it has seen from this one apply again. Adopting the current realm does nothing.
    /// Blocks while the file is locked.
    ///
    /// When a realm is adopted for the second time, a token from its first time cannot be compared with the other
    /// realm's. It is admitted if it is above the tokens that the fence has seen from its own realm (or, if it is
    /// shared, not below the exclusive ones). To rule that out, let a holder that uses both stores enter each name first.
    ///
    /// # Errors
    ///
    /// [`Denied`](crate::ErrorKind::Denied), [`Unavailable`](crate::ErrorKind::Unavailable) and
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) from the file.
    pub fn adopt(&self, realm: &Realm) -> Result<()> {
        match &self.0.storage {
            Storage::InMemory(tokens) => {
                let mut tokens = locked(tokens);
                if let Some(record) = tokens.adopt(realm) {
                    tokens.apply(record);
                }
                Ok(())
            }
            Storage::File(file) => file.adopt(realm),
        }
    }

    /// Returns the highest token seen for `name`, if any.
    ///
    /// # Errors
    ///
    /// As [`adopt`](Fence::adopt).
    pub fn highest(&self, name: &LockName) -> Result<Option<FencingToken>> {
        self.with_tokens(|tokens| tokens.highest(name))
    }

    /// Returns the highest token of every name, sorted by name.
    ///
    /// # Errors
    ///
    /// As [`adopt`](Fence::adopt).
    pub fn list(&self) -> Result<Vec<(LockName, FencingToken)>> {
        self.with_tokens(|tokens| tokens.list())
    }

    /// Returns the realm whose tokens are admitted, or `None` for a new fence. If the fence still admits both realms of a
    /// move, this is the old store's.
    ///
    /// # Errors
    ///
    /// As [`adopt`](Fence::adopt).
    pub fn realm(&self) -> Result<Option<Realm>> {
        self.with_tokens(|tokens| tokens.realm().cloned())
    }

    fn with_tokens<T>(&self, read: impl FnOnce(&HighestTokens) -> T) -> Result<T> {
        match &self.0.storage {
            Storage::InMemory(tokens) => Ok(read(&locked(tokens))),
            Storage::File(file) => Ok(read(&file.read()?)),
        }
    }

    /// Waits in FIFO order until no conflicting pass is held.
    async fn pass_gate(&self, name: &LockName, token: &FencingToken) -> GateGuard {
        let gate = locked(&self.0.gates).of(name);
        if token.is_shared() {
            GateGuard::Shared { _guard: gate.read_owned().await }
        } else {
            GateGuard::Exclusive { _guard: gate.write_owned().await }
        }
    }
}

fn admit_in_memory(
    tokens: &Mutex<HighestTokens>,
    name: &LockName,
    token: &FencingToken,
) -> Result<Option<Arc<FileLock>>> {
    let mut tokens = locked(tokens);
    if let Some(record) = tokens.admit(name, token)? {
        tokens.apply(record);
    }
    Ok(None)
}

impl Gates {
    fn of(&mut self, name: &LockName) -> Arc<Gate<()>> {
        if let Some(gate) = self.by_name.get(name).and_then(Weak::upgrade) {
            return gate;
        }
        if self.by_name.len() >= self.sweep_at {
            self.by_name.retain(|_, gate| gate.strong_count() > 0);
            self.sweep_at = 2 * self.by_name.len() + 64;
        }
        let gate = Arc::new(Gate::new(()));
        self.by_name.insert(name.clone(), Arc::downgrade(&gate));
        gate
    }
}

impl Pass {
    /// The name that was entered.
    pub fn name(&self) -> &LockName {
        &self.name
    }

    /// The token that was admitted.
    pub fn token(&self) -> &FencingToken {
        &self.token
    }
}

/// A copy of the file that this pass has locked, or `None` for a fence in memory.
///
/// Dropping the pass unlocks all copies. After a crash, the fence stays closed until the last one is closed.
#[cfg(unix)]
pub fn locked_file(pass: &Pass) -> Option<std::io::Result<std::fs::File>> {
    let file_lock = pass._file_lock.as_ref()?;
    Some(locked(&file_lock.file).0.try_clone())
}

impl fmt::Debug for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0.storage {
            Storage::InMemory(_) => f.write_str("Fence(in memory)"),
            Storage::File(file) => write!(f, "Fence({})", file.path().display()),
        }
    }
}

impl fmt::Debug for Pass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pass").field("name", &self.name).field("token", &self.token).finish()
    }
}
