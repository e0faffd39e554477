//! A file that several users share through a group.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use crate::fixture::TestDir;
use crate::process::Process;

const GROUP: u32 = 60_000;

fn give_to_group(path: &Path, mode: u32) {
    chown(path, None, Some(GROUP)).unwrap();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn shared_file() -> TestDir {
    let dir = TestDir::new();
    fs::write(dir.path(), "").unwrap();
    give_to_group(&dir.path(), 0o660);
    give_to_group(dir.path().parent().unwrap(), 0o770);
    dir
}

/// Starts a child as a member of the group who has another primary group.
fn start_as(user: u32, arguments: &[&str]) -> Process {
    let ids = [format!("--reuid={user}"), format!("--regid={user}"), format!("--groups={GROUP}")];
    Process::start_under(&["setpriv", &ids[0], &ids[1], &ids[2]], arguments)
}

fn open_as(user: u32, dir: &TestDir) -> String {
    let mut child = start_as(user, &["open", dir.path().to_str().unwrap()]);
    child.send_line();
    child.line()
}

pub(crate) async fn group_members_share_a_file_without_setgid() {
    let dir = shared_file();
    let mut holder = start_as(60_001, &["hold", dir.path().to_str().unwrap(), "x", "600000"]);
    holder.number();
    let opened = open_as(60_002, &dir);
    assert!(opened.starts_with("open"), "{opened}");
    assert!(start_as(60_002, &["try", dir.path().to_str().unwrap(), "x", "1000"]).line().ends_with("held"));
}

pub(crate) async fn denial_names_the_unwritable_file() {
    let assert_denied = |dir: &TestDir, path: &Path| {
        let refusal = open_as(60_002, dir);
        assert!(refusal.starts_with(&format!("refused Denied {}: ", path.display())), "{refusal}");
    };
    for (suffix, mode) in [("db-wal", 0o600), ("db-shm", 0o600), ("db-wal", 0o640), ("db-shm", 0o640)] {
        let dir = shared_file();
        let mut holder = start_as(60_001, &["hold", dir.path().to_str().unwrap(), "x", "600000"]);
        holder.number();
        give_to_group(&dir.path().with_extension(suffix), mode);
        assert_denied(&dir, &dir.path().with_extension(suffix));
    }
    let dir = shared_file();
    give_to_group(dir.path().parent().unwrap(), 0o750);
    assert_denied(&dir, dir.path().parent().unwrap());
}
