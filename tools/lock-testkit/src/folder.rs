//! Data directories for servers.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

thread_local! {
    /// The dedicated disk, if any, for servers started on this thread.
    static DISK: RefCell<Option<PathBuf>> = const { RefCell::new(None) };
}

/// Creates a temporary data directory, on the disk selected by [`Disk::hold`](crate::Disk::hold) if there is one.
///
/// # Panics
///
/// If it cannot be created.
pub fn new_folder() -> TempDir {
    folder_on_disk().unwrap_or_else(|| tempfile::tempdir().expect("a temporary directory"))
}

/// Creates a directory on this thread's dedicated disk, or returns `None` if it has none.
pub(crate) fn folder_on_disk() -> Option<TempDir> {
    let disk = DISK.with_borrow(Clone::clone)?;
    Some(tempfile::tempdir_in(disk).expect("a directory on the dedicated disk"))
}

/// The files in a directory that are named `log` or `*.log`, in the order of their names.
pub(crate) fn logs_in(folder: &Path) -> Vec<PathBuf> {
    let mut logs = Vec::new();
    for entry in folder.read_dir().expect("a readable data directory").flatten() {
        let path = entry.path();
        if path.ends_with("log") || path.extension().is_some_and(|extension| extension == "log") {
            logs.push(path);
        }
    }
    logs.sort();
    logs
}

/// Runs `start` with new data directories placed under this mount point.
pub(crate) fn with_disk<T>(mounted: &Path, start: impl FnOnce() -> T) -> T {
    DISK.set(Some(mounted.to_owned()));
    let started = start();
    DISK.set(None);
    started
}
