//! Data directories for SQL servers.

use std::process::Command;
use std::sync::OnceLock;

use tempfile::TempDir;

use crate::folder::folder_on_disk;
use crate::kill_on_exit::KillOnExit;

use super::programs::{run, server_user};

/// Creates a directory owned by the server user, on this thread's dedicated disk if it has one.
pub(super) fn new_folder() -> TempDir {
    folder_on_disk().map_or_else(new_folder_in_memory, owned)
}

/// Creates a directory owned by the server user, in memory if there is room. On disk, commits would wait for the writes
/// of other tests.
fn new_folder_in_memory() -> TempDir {
    let folder = match has_room("/dev/shm") {
        true => tempfile::tempdir_in("/dev/shm"),
        false => tempfile::tempdir(),
    };
    owned(folder.expect("a directory for a server"))
}

fn owned(folder: TempDir) -> TempDir {
    if let Some(user) = server_user() {
        let owner = format!("{user}:");
        let done = Command::new("chown").arg(owner).arg(folder.path()).status();
        assert!(done.is_ok_and(|status| status.success()), "cannot change the owner of the data directory to {user}");
    }
    folder
}

/// Whether the file system of a directory has room for several servers.
fn has_room(folder: &str) -> bool {
    const MIN_FREE_BYTES: u64 = 2 << 30;
    rustix::fs::statvfs(folder).is_ok_and(|found| found.f_bavail * found.f_frsize > MIN_FREE_BYTES)
}

/// The initial data of a server. Creating it costs far more than starting the server, so a process does it once.
pub(crate) struct Template(OnceLock<(TempDir, KillOnExit)>);

impl Template {
    pub(crate) const fn new() -> Template {
        Template(OnceLock::new())
    }

    /// Returns a new directory with a copy of `data`. The first call runs `initialize`, which must create `data` in the
    /// directory that it is given.
    #[track_caller]
    pub(crate) fn copy(&self, initialize: impl FnOnce(&TempDir)) -> TempDir {
        let (template, _) = self.0.get_or_init(|| {
            let folder = new_folder_in_memory();
            // A static is never dropped.
            let removal = KillOnExit::remove(folder.path());
            initialize(&folder);
            (folder, removal)
        });
        let folder = new_folder();
        run(Command::new("cp").arg("-a").arg(data_path(template)).arg(folder.path()));
        folder
    }
}

pub(super) fn data_path(folder: &TempDir) -> String {
    folder.path().join("data").to_str().expect("the directory name is UTF-8").to_owned()
}
