//! [`FenceFile`]: the file storage of a fence.
//!
//! The file is text: a line with the format's version, then one [`Record`] per line, as a checksum
//! and JSON. Records are appended, with one write and one sync each. When most of them are
//! outdated, a new file is written beside the old one and renamed over it. A writer holds the lock
//! of the file itself, and has checked that this file is still the one at the path: a separate lock
//! file alone could be removed, and then two processes would write. A new file is locked before it
//! is renamed. A writer that may not replace the file keeps appending to it.
//!
//! A replacement keeps the file's owner, mode and Linux ACL. A writer that lacks the permission for that, such as a
//! member of the file's group, repairs a torn end in place. The file then grows by one line per holder, until its owner
//! or root records a token.

use std::io::ErrorKind as Io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread;

use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};

use super::file_error::{OpenError, interrupted, io_error, missing};
pub(super) use super::file_lock::FileLock;
use super::highest::{HighestTokens, Record};
use super::journal::Journal;
use super::path::{create, resolve};
use crate::kit::filesystem::{Filesystem, warn_of_private_tmp};
use crate::support::block_on::block_on;
use crate::types::{Error, ErrorKind, FencingToken, LockName, Realm, Result};

/// Maximum number of outdated records before the file is rewritten, in addition to one for each
/// name.
const MAX_OUTDATED_RECORDS: usize = 1_000;

/// The file storage of a fence.
pub(super) struct FenceFile {
    path: PathBuf,
    pub(super) filesystem: Filesystem,
    // A tokio mutex, so that at most one thread per fence waits for other processes. Lock order:
    // the name's gate, this mutex, the file lock, then `FileLock::file`.
    state: Arc<Mutex<State>>,
}

struct State {
    path: PathBuf,
    journal: Journal,
    file_lock: Weak<FileLock>,
}

impl FenceFile {
    /// Opens the fence at `path`, and creates it if it is missing, unless `existing` is true.
    pub(super) fn open(path: &Path, existing: bool) -> Result<FenceFile> {
        let path = resolve(path)?;
        let journal = match Journal::open(&path) {
            Err(OpenError::Missing) if existing => {
                let text = format!("there is no fence file {}; check the path", path.display());
                return Err(Error::invalid_config(text));
            }
            Err(OpenError::Missing) => {
                create(&path)?;
                Journal::open(&path)?
            }
            journal => journal?,
        };
        let filesystem = Filesystem::of(&path).map_err(|error| io_error("open", &path, error))?;
        if filesystem != Filesystem::Disk {
            tracing::warn!(path = %path.display(), ?filesystem, "the fence is not on a local disk: see Fence::filesystem");
        }
        warn_of_private_tmp(&path);
        let state = State { path: path.clone(), journal, file_lock: Weak::new() };
        Ok(FenceFile { path, filesystem, state: Arc::new(Mutex::new(state)) })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) async fn enter(&self, name: &LockName, token: &FencingToken) -> Result<Arc<FileLock>> {
        let runtime = tokio::runtime::Handle::try_current().map_err(|_| {
            Error::invalid_config("Fence::enter needs a tokio runtime for a fence file; use enter_blocking instead")
        })?;
        let state = self.state.clone().lock_owned().await;
        let (name, token) = (name.clone(), token.clone());
        let mut entry = Entry { state, name, token };
        let at_once = runtime.spawn_blocking(move || (entry.try_enter(), entry)).await;
        let (entered, mut entry) = at_once.map_err(|_| interrupted())?;
        if let Some(file_lock) = entered? {
            return Ok(file_lock);
        }
        // Another process may hold its pass for a long time, and a runtime's shutdown waits for its blocking tasks. So
        // wait on a detached thread.
        let (sender, receiver) = oneshot::channel();
        let waiting = thread::Builder::new().name("leasehold-fence".to_owned());
        waiting
            .spawn(move || sender.send(entry.enter_waiting()))
            .map_err(|error| io_error("enter", &self.path, error))?;
        receiver.await.map_err(|_| interrupted())?
    }

    pub(super) fn enter_blocking(&self, name: &LockName, token: &FencingToken) -> Result<Arc<FileLock>> {
        Entry { state: self.state(), name: name.clone(), token: token.clone() }.enter_waiting()
    }

    pub(super) fn try_enter_blocking(&self, name: &LockName, token: &FencingToken) -> Result<Option<Arc<FileLock>>> {
        let Ok(state) = self.state.clone().try_lock_owned() else { return Ok(None) };
        Entry { state, name: name.clone(), token: token.clone() }.try_enter()
    }

    pub(super) fn adopt(&self, realm: &Realm) -> Result<()> {
        let mut state = self.state();
        let file_lock = state.file_lock_waiting()?;
        let record = state.journal.tokens.adopt(realm);
        state.store(&file_lock, record)
    }

    /// Reads the tokens in the file. It needs no lock: a record that another process has not
    /// finished writing does not count yet.
    pub(super) fn read(&self) -> Result<HighestTokens> {
        Ok(Journal::open(&self.path).map_err(|error| missing(error, &self.path))?.tokens)
    }

    fn state(&self) -> OwnedMutexGuard<State> {
        block_on(self.state.clone().lock_owned())
    }
}

/// An entry into the fence that holds the state's mutex.
struct Entry {
    state: OwnedMutexGuard<State>,
    name: LockName,
    token: FencingToken,
}

impl Entry {
    /// Enters, unless another process or handle holds the file lock.
    fn try_enter(&mut self) -> Result<Option<Arc<FileLock>>> {
        match self.state.file_lock(false)? {
            Some(file_lock) => self.state.admit(&file_lock, &self.name, &self.token).map(|()| Some(file_lock)),
            None => Ok(None),
        }
    }

    /// Enters as soon as the file lock is free.
    fn enter_waiting(&mut self) -> Result<Arc<FileLock>> {
        let file_lock = self.state.file_lock_waiting()?;
        self.state.admit(&file_lock, &self.name, &self.token)?;
        Ok(file_lock)
    }
}

impl State {
    /// Admits the token, after it is on disk.
    fn admit(&mut self, file_lock: &FileLock, name: &LockName, token: &FencingToken) -> Result<()> {
        let record = self.journal.tokens.admit(name, token)?;
        self.store(file_lock, record)
    }

    /// Returns the file lock, which all passes of this handle share. After acquiring it, reads the records of other
    /// writers. Returns `None` if another process or handle holds it and `wait` is false.
    fn file_lock(&mut self, wait: bool) -> Result<Option<Arc<FileLock>>> {
        if let Some(file_lock) = self.file_lock.upgrade() {
            return Ok(Some(file_lock));
        }
        let Some(file_lock) = FileLock::begin(&self.path, wait)? else { return Ok(None) };
        let file_lock = Arc::new(file_lock);
        self.journal.catch_up(&self.path)?;
        self.file_lock = Arc::downgrade(&file_lock);
        Ok(Some(file_lock))
    }

    fn file_lock_waiting(&mut self) -> Result<Arc<FileLock>> {
        Ok(self.file_lock(true)?.expect("BUG: a blocking wait must return the file lock"))
    }

    /// Syncs all known records, and then writes and syncs the new one, if any.
    fn store(&mut self, file_lock: &FileLock, record: Option<Record>) -> Result<()> {
        let failed = |error| io_error("write", &self.path, error);
        if record.is_some() && !self.journal.is_writable {
            return Err(failed(Io::PermissionDenied.into()));
        }
        self.journal.sync(&self.path).map_err(failed)?;
        let Some(record) = record else { return Ok(()) };
        let max_lines = self.journal.lines_at_failed_rewrite.max(2 * self.journal.tokens.len()) + MAX_OUTDATED_RECORDS;
        let can_append = self.journal.can_append(&record);
        if can_append && self.journal.lines <= max_lines {
            return self.journal.append(record).map_err(failed);
        }
        let Err(error) = self.rewrite(file_lock, record.clone()) else { return Ok(()) };
        if !can_append && error.kind() != ErrorKind::Denied {
            return Err(error);
        }

        // A rewrite needs more than an append: ownership of the file, write access to its directory, and space.
        tracing::info!(%error, "cannot rewrite the fence file; appending to it instead");
        self.journal.repair_in_place(&self.path)?;
        self.journal.lines_at_failed_rewrite = self.journal.lines;
        if !self.journal.can_append(&record) {
            return Err(error);
        }
        self.journal.append(record).map_err(|error| io_error("write", &self.path, error))
    }

    /// Replaces the file with one that has only the current marks, including `record`.
    fn rewrite(&mut self, file_lock: &FileLock, record: Record) -> Result<()> {
        // A rewrite that fails may have replaced the file already.
        self.journal.clean = false;
        let mut tokens = self.journal.tokens.clone();
        tokens.apply(record);
        // Until this has succeeded, the old file stays in place.
        self.journal = Journal::write(&self.path, &tokens, file_lock)?;
        Ok(())
    }
}
