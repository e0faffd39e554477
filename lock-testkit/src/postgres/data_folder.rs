//! The folders of servers.

use std::process::Command;

use tempfile::TempDir;

use crate::Release;
use crate::folder::folder_on_disk;

use super::programs::{run, server_program, server_user};

/// A folder owned by the user that servers run as: on the disk of this thread's servers, if they have
/// one.
pub(crate) fn new_folder() -> TempDir {
    folder_on_disk().map_or_else(new_folder_in_memory, owned)
}

/// A folder owned by the user that servers run as. It is in memory where there is room: other tests
/// write to the disk at the same time, and a commit would wait for them.
pub(crate) fn new_folder_in_memory() -> TempDir {
    let folder = match has_room("/dev/shm") {
        true => tempfile::tempdir_in("/dev/shm"),
        false => tempfile::tempdir(),
    };
    owned(folder.expect("a folder for a server"))
}

fn owned(folder: TempDir) -> TempDir {
    if let Some(user) = server_user() {
        let owner = format!("{user}:");
        let done = Command::new("chown").arg(owner).arg(folder.path()).status();
        assert!(done.is_ok_and(|status| status.success()), "the folder of a server cannot be given to {user}");
    }
    folder
}

/// Whether the file system of a folder has room for several servers.
fn has_room(folder: &str) -> bool {
    const MIN_FREE_BYTES: u64 = 2 << 30;
    rustix::fs::statvfs(folder).is_ok_and(|found| found.f_bavail * found.f_frsize > MIN_FREE_BYTES)
}

/// A folder with the initial data of a server (`initdb`).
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
    folder.path().join("data").to_str().expect("a temporary folder has a plain name").to_owned()
}
