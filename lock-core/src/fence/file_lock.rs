//! [`FileLock`]: the lock of a fence's file.
//!
//! The first release of 0.1.0 locks only `<file>.lock`, and the second only the file. Taking both, in that
//! order, excludes either release.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind as Io};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;
use std::sync::Mutex;

use super::file_error::{OpenError, io_error, missing};
use super::path::{check_single_path, fresh_file, is_same, metadata, with_suffix};
use crate::observe::WEAKENED_EVENT;
use crate::sync::locked;
use crate::types::Result;

/// The file lock, held until this handle's last pass is dropped.
pub(super) struct FileLock {
    // The locked file. It is replaced when the fence is rewritten to a new file.
    pub(super) file: Mutex<Locked>,
    _sidecar: Option<Locked>,
}

impl FileLock {
    /// Takes the lock of the fence at `path`; `None` if another handle has it and `wait` is false.
    pub(super) fn begin(path: &Path, wait: bool) -> Result<Option<FileLock>> {
        let sidecar_path = with_suffix(path, ".lock");
        loop {
            let sidecar = match open_sidecar(path, &sidecar_path)? {
                Some(file) => match Locked::take(file, &sidecar_path, wait)? {
                    None => return Ok(None),
                    sidecar => sidecar,
                },
                None => None,
            };
            let file = open_for_locking(path).map_err(|error| match error.kind() {
                Io::NotFound => missing(OpenError::Missing, path),
                _ => io_error("lock", path, error),
            })?;
            let Some(file) = Locked::take(file, path, wait)? else { return Ok(None) };
            // Either file may have been replaced during the wait, in which case the new one must be locked.
            if file.is_at(path)? && sidecar.as_ref().map_or(Ok(true), |sidecar| sidecar.is_at(&sidecar_path))? {
                check_single_path(path, &metadata(path)?)?;
                return Ok(Some(FileLock { file: Mutex::new(file), _sidecar: sidecar }));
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

/// Opens `<file>.lock`, and creates it if it is missing: the first 0.1.0 could create it while a pass is held.
///
/// Returns `None` if this user lacks the permission. The second 0.1.0 needs none beyond the fence
/// file, and the first cannot write as this user either.
fn open_sidecar(fence: &Path, path: &Path) -> Result<Option<File>> {
    let opened = match open_for_locking(path) {
        Err(error) if error.kind() == Io::NotFound => create_sidecar(&metadata(fence)?, path),
        opened => opened,
    };
    match opened {
        Ok(file) => Ok(Some(file)),
        Err(error) if matches!(error.kind(), Io::PermissionDenied | Io::ReadOnlyFilesystem) => {
            tracing::warn!(
                name: WEAKENED_EVENT,
                path = %path.display(),
                %error,
                "cannot open the fence's lock file, so writers of the first release of 0.1.0 are not excluded; create it with the owner and mode of the fence file"
            );
            Ok(None)
        }
        Err(error) => Err(io_error("lock", path, error)),
    }
}

fn create_sidecar(fence: &fs::Metadata, path: &Path) -> io::Result<File> {
    let file = match fresh_file(path) {
        Err(error) if error.kind() == Io::AlreadyExists => return open_for_locking(path),
        file => file?,
    };
    let created = file.metadata()?;
    // A system call filter can kill the process for a `fchown`, even for one that changes nothing.
    if (created.uid(), created.gid()) != (fence.uid(), fence.gid()) {
        // Every user of the fence needs access. Only root can change the owner; a member of the fence's
        // group can still set the group.
        let _ = fchown(&file, Some(fence.uid()), Some(fence.gid())).or_else(|_| fchown(&file, None, Some(fence.gid())));
    }
    file.set_permissions(fence.permissions())?;
    Ok(file)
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
