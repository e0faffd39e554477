//! Classification of SQLite and system errors.

use std::io;
use std::path::{Path, PathBuf};

use lock_core::{Effect, Error, ErrorKind};
use rusqlite::ErrorCode;

pub(crate) type OpResult<T> = Result<T, OpError>;

/// The error of an operation.
pub(crate) enum OpError {
    /// SQLite failed: the transaction is rolled back.
    Sqlite(rusqlite::Error),
    /// The operation was refused before it wrote anything.
    Refused(Error),
}

/// The error of opening a lock file, or of using an open one.
pub(crate) enum OpenError {
    Refused(Error),
    /// The file, or its log, is no longer where other processes look for it.
    Gone(Error),
    /// Other processes use the file with another log. This is transient if the last of them is just closing it.
    #[cfg_attr(windows, expect(dead_code, reason = "an open log cannot be moved there"))]
    OtherLog,
}

impl From<rusqlite::Error> for OpError {
    fn from(error: rusqlite::Error) -> OpError {
        OpError::Sqlite(error)
    }
}

impl From<Error> for OpError {
    fn from(error: Error) -> OpError {
        OpError::Refused(error)
    }
}

impl OpError {
    pub(crate) fn is_busy(&self) -> bool {
        matches!(self, OpError::Sqlite(error) if is_busy(error))
    }

    /// Classifies a failure to open or migrate the file.
    pub(crate) fn into_open_error(self, path: &Path) -> Error {
        match self {
            OpError::Sqlite(error) => classify_open(path, error),
            OpError::Refused(error) => error,
        }
    }

    /// Classifies a failure before the commit.
    pub(crate) fn into_error(self, path: &Path) -> Error {
        match self {
            OpError::Sqlite(error) => classify(path, error),
            OpError::Refused(error) => error,
        }
    }
}

impl From<Error> for OpenError {
    fn from(error: Error) -> OpenError {
        OpenError::Refused(error)
    }
}

impl OpenError {
    pub(crate) fn into_error(self, path: &Path) -> Error {
        match self {
            OpenError::Refused(error) | OpenError::Gone(error) => error,
            OpenError::OtherLog => invalid_file(
                path,
                "is in use with a different -wal or -shm file: another process opened it by a different path, or one \
                 of the three files was moved or removed; nothing was changed; stop those processes and use the same \
                 path everywhere",
            ),
        }
    }
}

/// True if another process blocks access for now.
fn is_busy(error: &rusqlite::Error) -> bool {
    matches!(error.sqlite_error_code(), Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked))
}

/// The error of an operation before its commit, or of a commit that certainly had no effect.
pub(crate) fn classify(path: &Path, error: rusqlite::Error) -> Error {
    let (kind, what) = match error.sqlite_error_code() {
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => {
            (ErrorKind::Unavailable, "another process kept the database locked for the whole busy_timeout")
        }
        Some(ErrorCode::DiskFull) => (ErrorKind::Unavailable, "the disk is full"),
        Some(ErrorCode::SystemIoFailure) => (ErrorKind::Unavailable, "the disk failed or is full"),
        Some(ErrorCode::OutOfMemory) => (ErrorKind::Unavailable, "out of memory"),
        Some(ErrorCode::CannotOpen) => (ErrorKind::Unavailable, "cannot open the database or its -wal or -shm file"),
        Some(ErrorCode::ReadOnly) => (ErrorKind::Denied, "the database is read-only"),
        Some(ErrorCode::PermissionDenied | ErrorCode::AuthorizationForStatementDenied) => {
            (ErrorKind::Denied, "permission denied")
        }
        Some(ErrorCode::NotADatabase) => (ErrorKind::Protocol, "not an SQLite database"),
        Some(ErrorCode::DatabaseCorrupt) => (ErrorKind::Protocol, "the database is damaged"),
        // Every statement was valid when the file was opened.
        Some(ErrorCode::Unknown) => {
            (ErrorKind::Protocol, "the schema changed, possibly by a newer version; restart this program")
        }
        _ => (ErrorKind::Protocol, "unexpected SQLite error"),
    };
    Error::refused(kind, format!("{}: {what}; nothing was changed", path.display())).with_source(error)
}

/// The error of a commit. A full disk is noticed before the commit record is complete; after any
/// other failure the outcome is in doubt.
pub(crate) fn classify_commit(path: &Path, error: rusqlite::Error) -> Error {
    let certain = is_busy(&error)
        || matches!(
            error.sqlite_error_code(),
            Some(ErrorCode::DiskFull | ErrorCode::ReadOnly | ErrorCode::OutOfMemory)
        );
    if certain {
        return classify(path, error);
    }
    let text = format!("{}: the disk failed during a commit; the change may or may not be kept", path.display());
    Error::new(ErrorKind::Unavailable, Effect::Unknown, text).with_source(error)
}

/// Classifies a failure to open the store. A permanent failure is a configuration error.
pub(crate) fn classify_open(path: &Path, error: rusqlite::Error) -> Error {
    let what = match error.sqlite_error_code() {
        Some(ErrorCode::NotADatabase) => {
            "is not an SQLite database; give the path of a lock file, or of a file that does not exist yet"
        }
        Some(ErrorCode::DatabaseCorrupt) => {
            "is damaged; restore it from a backup and start a new realm, or delete it and its -wal and -shm files \
             while it is not in use"
        }
        Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly | ErrorCode::PermissionDenied) => {
            let real = path.canonicalize().unwrap_or_else(|_| path.to_owned());
            let denied = denied_file(&real).or_else(|| denied(real.parent()?));
            return denied.unwrap_or_else(|| classify(path, error));
        }
        _ => return classify(path, error),
    };
    invalid_file(path, what).with_source(error)
}

/// The error for the first of a lock file and its log files that this user cannot write to.
pub(crate) fn denied_file(real: &Path) -> Option<Error> {
    ["", "-wal", "-shm"].iter().find_map(|suffix| denied(&with_suffix(real, suffix)))
}

/// The path of one of SQLite's files beside the lock file.
pub(crate) fn with_suffix(real: &Path, suffix: &str) -> PathBuf {
    let mut path = real.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

/// Windows cannot check access without opening the file, so SQLite's own error stands.
#[cfg(windows)]
fn denied(_path: &Path) -> Option<Error> {
    None
}

/// The error for a file or directory to which this user lacks the access that SQLite needs.
#[cfg(unix)]
fn denied(path: &Path) -> Option<Error> {
    use rustix::fs::{Access, AtFlags, CWD, accessat};
    use rustix::io::Errno;

    let access = if path.is_dir() { Access::WRITE_OK } else { Access::READ_OK | Access::WRITE_OK };
    // Opening and closing a file would drop this process's POSIX locks on it.
    if accessat(CWD, path, access, AtFlags::EACCESS) != Err(Errno::ACCESS) {
        return None;
    }
    let text = format!(
        "{}: permission denied; this user needs write access to the lock file, its -wal and -shm files and their \
         directory (to share them, use a common group with modes 660 and 2770)",
        path.display()
    );
    Some(Error::refused(ErrorKind::Denied, text))
}

/// A system error at a path.
pub(crate) fn classify_path(path: &Path, error: &io::Error, what: &str) -> Error {
    let kind = match error.kind() {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => ErrorKind::Denied,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ErrorKind::Unavailable,
        _ => ErrorKind::InvalidConfig,
    };
    Error::refused(kind, format!("{}: {what}: {error}", path.display()))
}

/// The error for data that no version of leasehold could have written.
pub(crate) fn corrupt(what: &str) -> Error {
    Error::refused(ErrorKind::Protocol, format!("the lock file contains invalid data: {what}; nothing was changed"))
}

/// The error for a file that cannot be a lock file.
pub(crate) fn invalid_file(path: &Path, what: impl std::fmt::Display) -> Error {
    Error::invalid_config(format!("{} {what}", path.display()))
}

/// The error for a path that no longer leads to the open file.
pub(crate) fn gone(path: &Path) -> Error {
    invalid_file(path, "was removed or replaced while the lock file was in use; nothing was changed; reconnect")
}

/// The error of a call after the worker thread has ended.
pub(crate) fn worker_ended(path: &Path, effect: Effect) -> Error {
    let text = format!("{}: the worker thread exited; reconnect", path.display());
    Error::new(ErrorKind::Unavailable, effect, text)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn classifying_an_error_keeps_the_locks_of_this_process() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("locks.db");
        let connection = rusqlite::Connection::open(&path).unwrap();
        connection.execute_batch("create table t (a); begin immediate").unwrap();
        let inode = format!(":{} ", std::fs::metadata(&path).unwrap().ino());
        let is_locked = || std::fs::read_to_string("/proc/locks").unwrap().contains(&inode);
        assert!(is_locked());
        for code in [rusqlite::ffi::SQLITE_BUSY, rusqlite::ffi::SQLITE_CANTOPEN] {
            let error = rusqlite::Error::SqliteFailure(rusqlite::ffi::Error::new(code), None);
            assert!(classify_open(&path, error).is_retryable());
            assert!(is_locked());
        }
    }
}
