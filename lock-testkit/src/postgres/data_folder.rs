//! Data directories for SQL servers.

use std::process::Command;

use tempfile::TempDir;

use crate::Release;
use crate::folder::folder_on_disk;

use super::programs::{run, server_program, server_user};

/// Creates a directory owned by the server user, on this thread's dedicated disk if it has one.
pub(crate) fn new_folder() -> TempDir {
    folder_on_disk().map_or_else(new_folder_in_memory, owned)
}

/// Creates a directory owned by the server user, in memory if there is room. On disk, commits would wait for the writes
/// of other tests.
pub(crate) fn new_folder_in_memory() -> TempDir {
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

/// A directory with the initial data of a server (`initdb`).
#[track_caller]
pub(super) fn new_database(release: Option<Release>, options: &[&str]) -> TempDir {
    let folder = new_folder();
    let mut initdb = server_program(release, "initdb");
    initdb.args(["-D", &data_path(&folder), "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale", "C"]);
    // Small WAL segments, because many servers are in memory at once.
    run(initdb.args(["--no-sync", "--wal-segsize", "1"]).args(options));
    folder
}

pub(super) fn data_path(folder: &TempDir) -> String {
    folder.path().join("data").to_str().expect("the directory name is UTF-8").to_owned()
}
