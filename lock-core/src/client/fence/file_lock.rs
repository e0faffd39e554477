//! [`FileLock`]: the lock of a fence's file.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind as Io};
use std::path::Path;
use std::sync::Mutex;

use super::file_error::{OpenError, io_error, missing};
use super::path::{check_single_path, is_same, metadata};
use crate::types::Result;
use crate::types::sync::locked;

/// The file lock, held until this handle's last pass is dropped.
pub(super) struct FileLock {
    // The locked file. It is replaced when the fence is rewritten to a new file.
    pub(super) file: Mutex<Locked>,
}

impl FileLock {
    /// Takes the lock of the fence at `path`; `None` if another handle has it and `wait` is false.
    pub(super) fn begin(path: &Path, wait: bool) -> Result<Option<FileLock>> {
        loop {
            let file = open_for_locking(path).map_err(|error| match error.kind() {
                Io::NotFound => missing(OpenError::Missing, path),
                _ => io_error("lock", path, error),
            })?;
            let Some(file) = Locked::take(file, path, wait)? else { return Ok(None) };
            // The file may have been replaced during the wait, in which case the new one must be locked.
            if file.is_at(path)? {
                check_single_path(path, &metadata(path)?)?;
                return Ok(Some(FileLock { file: Mutex::new(file) }));
            }
        }
    }

    /// Switches to the already locked file that has replaced the old one.
    pub(super) fn move_to(&self, replacement: File) {
        *locked(&self.file) = Locked(replacement);
    }
}

/// Opens a file for writing if possible, because NFS refuses an exclusive lock on a read-only descriptor.
pub(super) fn open_for_locking(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(path).or_else(|_| File::open(path))
}

/// A file that is locked until this is dropped.
pub(super) struct Locked(pub(super) File);

impl Locked {
    fn take(file: File, path: &Path, wait: bool) -> Result<Option<Locked>> {
        loop {
            match if wait { file.lock().map_err(TryLockError::Error) } else { file.try_lock() } {
                Ok(()) => return Ok(Some(Locked(file))),
                Err(TryLockError::WouldBlock) => return Ok(None),
                Err(TryLockError::Error(error)) if error.kind() == Io::Interrupted => {}
                Err(TryLockError::Error(error)) => return Err(io_error("lock", path, error)),
            }
        }
    }

    fn is_at(&self, path: &Path) -> Result<bool> {
        match fs::metadata(path).and_then(|found| Ok(is_same(&found, &self.0.metadata()?))) {
            Err(error) if error.kind() == Io::NotFound => Ok(false),
            result => result.map_err(|error| io_error("lock", path, error)),
        }
    }
}

impl Drop for Locked {
    /// Closing the file is not enough: a forked child shares the descriptor, and so the lock, until it calls `exec`.
    fn drop(&mut self) {
        // If that fails, closing it unlocks it.
        let _ = self.0.unlock();
    }
}
