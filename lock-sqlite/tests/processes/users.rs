//! A file that several users share through a group.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use crate::fixture::Folder;
use crate::process::Process;

const GROUP: u32 = 60_000;

fn give_to_group(path: &Path, mode: u32) {
    chown(path, None, Some(GROUP)).unwrap();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn shared_file() -> Folder {
    let folder = Folder::new();
    fs::write(folder.path(), "").unwrap();
    give_to_group(&folder.path(), 0o660);
    give_to_group(folder.path().parent().unwrap(), 0o770);
    folder
}

/// Starts a child as a member of the group who has another primary group.
fn start_as(user: u32, arguments: &[&str]) -> Process {
    let ids = [format!("--reuid={user}"), format!("--regid={user}"), format!("--groups={GROUP}")];
    Process::start_under(&["setpriv", &ids[0], &ids[1], &ids[2]], arguments)
}

fn open_as(user: u32, folder: &Folder) -> String {
    let mut child = start_as(user, &["open", folder.path().to_str().unwrap()]);
    child.send_line();
    child.line()
}

pub(crate) async fn members_of_a_group_share_a_file_without_the_setgid_bit() {
    let folder = shared_file();
    let mut holder = start_as(60_001, &["hold", folder.path().to_str().unwrap(), "x", "600000"]);
    holder.number();
    let opened = open_as(60_002, &folder);
    assert!(opened.starts_with("open"), "{opened}");
    assert!(start_as(60_002, &["try", folder.path().to_str().unwrap(), "x", "1000"]).line().ends_with("held"));
}

pub(crate) async fn a_refusal_names_the_file_that_this_user_cannot_write() {
    let assert_denied = |folder: &Folder, path: &Path| {
        let refusal = open_as(60_002, folder);
        assert!(refusal.starts_with(&format!("refused Denied {}: ", path.display())), "{refusal}");
    };
    for (suffix, mode) in [("db-wal", 0o600), ("db-shm", 0o600), ("db-wal", 0o640), ("db-shm", 0o640)] {
        let folder = shared_file();
        let mut holder = start_as(60_001, &["hold", folder.path().to_str().unwrap(), "x", "600000"]);
        holder.number();
        give_to_group(&folder.path().with_extension(suffix), mode);
        assert_denied(&folder, &folder.path().with_extension(suffix));
    }
    let folder = shared_file();
    give_to_group(folder.path().parent().unwrap(), 0o750);
    assert_denied(&folder, folder.path().parent().unwrap());
}
