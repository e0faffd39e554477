//! The location, links and permissions of a fence file.

use super::*;

#[test]
fn a_fence_is_readable_by_its_owner_only() {
    let (_directory, path) = temp_path();
    let _fence = Fence::open(&path).unwrap();
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1, "opening must create only the fence file");
}

#[test]
fn dangling_symlink_is_refused() {
    let (directory, path) = temp_path();
    std::os::unix::fs::symlink("elsewhere", &path).unwrap();
    let error = Fence::open(&path).unwrap_err();
    assert!(error.to_string().contains("link to a file that does not exist"), "{error}");
    assert!(!directory.path().join("elsewhere").exists() && path.is_symlink());
}

#[test]
fn rewrite_does_not_follow_a_planted_symlink() {
    let (directory, path) = temp_path();
    let victim = directory.path().join("victim");
    fs::write(&victim, "precious").unwrap();
    std::os::unix::fs::symlink(&victim, with_suffix(&path, ".new")).unwrap();
    let fence = Fence::open(&path).unwrap();
    // After a torn write it is rewritten.
    File::options().append(true).open(&path).unwrap().write_all(b"0badc0de").unwrap();
    fence.raise(&name("a"), &token(1)).unwrap();
    assert_eq!(fs::read_to_string(&victim).unwrap(), "precious");
    assert!(!path.is_symlink());
}

#[test]
fn rewrite_keeps_the_owner_and_mode() {
    use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
    const NOBODY: u32 = 65_534;
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    fs::set_permissions(&path, PermissionsExt::from_mode(0o640)).unwrap();
    // Only root can change a file's owner.
    if fs::metadata(&path).unwrap().uid() == 0 {
        chown(&path, Some(NOBODY), Some(NOBODY)).unwrap();
    }
    let before = fs::metadata(&path).unwrap();
    File::options().append(true).open(&path).unwrap().write_all(b"0badc0de").unwrap();
    fence.raise(&name("a"), &token(1)).unwrap();
    let after = fs::metadata(&path).unwrap();
    assert_ne!(after.ino(), before.ino(), "a torn write must cause a rewrite");
    assert_eq!((after.uid(), after.gid(), after.mode()), (before.uid(), before.gid(), before.mode()));
}

#[test]
fn hard_linked_fence_file_is_refused() {
    let (directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    fs::hard_link(&path, directory.path().join("other")).unwrap();
    for refused in [Fence::open(directory.path().join("other")).unwrap_err(), Fence::open(&path).unwrap_err()] {
        assert!(refused.to_string().contains("2 names (hard links)"), "{refused}");
    }
    assert_eq!(kind(fence.enter_blocking(&name("a"), &token(1))), ErrorKind::InvalidConfig);
    fs::remove_file(directory.path().join("other")).unwrap();
    drop(fence.enter_blocking(&name("a"), &token(1)).unwrap());
}

#[test]
#[ignore = "needs root"]
fn bind_mounted_fence_file_is_refused() {
    const INSIDE: &str = "LEASEHOLD_TEST_FENCE_MOUNTED";
    if let Ok(path) = std::env::var(INSIDE) {
        let error = Fence::open(path).unwrap_err();
        assert!(error.to_string().contains("mount its directory"), "{error}");
        return;
    }
    let (directory, path) = temp_path();
    Fence::open(&path).unwrap();
    let inside = directory.path().join("inside");
    fs::write(&inside, "").unwrap();
    // `--make-rprivate` fails if the root is not a mount point, as after `chroot`, so its error is ignored.
    let script = "mount --make-rprivate / 2>/dev/null || :; mount --bind \"$1\" \"$2\"; shift 2; exec \"$0\" \"$@\"";
    let status = Command::new("unshare")
        .args(["-m", "--propagation", "unchanged", "sh", "-ec", script])
        .arg(std::env::current_exe().unwrap())
        .args([&path, &inside])
        .args(["--include-ignored", "--exact", thread::current().name().unwrap()])
        .env(INSIDE, &inside)
        .stdout(Stdio::null())
        .status()
        .expect("unshare must be installed for this test");
    assert!(status.success(), "{status}");
}

#[test]
fn open_existing_does_not_create_the_file() {
    let (_directory, path) = temp_path();
    let error = Fence::open_existing(&path).unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("there is no fence"), "{error}");
    assert!(!path.exists());
    Fence::open(&path).unwrap();
    assert_eq!(Fence::open_existing(&path).unwrap().list().unwrap(), []);
}

#[test]
fn fence_reports_its_filesystem() {
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    let fence = Fence::open(directory.path().join("fence")).unwrap();
    assert_eq!(fence.filesystem(), Some(Filesystem::Memory));
    assert_eq!(Fence::in_memory().filesystem(), None);
}

#[test]
#[cfg(target_os = "linux")]
fn rewrite_keeps_the_acl() {
    const ACL: &str = "system.posix_acl_access";
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    // The version, then the tag, permissions and ID of the owner, a named user, the group, the mask and others.
    let user = std::os::unix::fs::MetadataExt::uid(&fs::metadata(&path).unwrap());
    let mut acl = 2_u32.to_le_bytes().to_vec();
    for (tag, permissions, id) in
        [(1, 6, u32::MAX), (2, 6, user), (4, 0, u32::MAX), (16, 6, u32::MAX), (32, 0, u32::MAX)]
    {
        acl.extend([tag, 0, permissions, 0]);
        acl.extend(id.to_le_bytes());
    }
    rustix::fs::setxattr(&path, ACL, &acl, rustix::fs::XattrFlags::empty()).unwrap();
    File::options().append(true).open(&path).unwrap().write_all(b"0badc0de").unwrap();
    fence.raise(&name("a"), &token(1)).unwrap();
    let mut kept = vec![0_u8; acl.len()];
    rustix::fs::getxattr(&path, ACL, &mut kept[..]).unwrap();
    assert_eq!(kept, acl);
}

#[test]
fn replacement_that_lacks_a_reader_or_a_writer_is_refused() {
    for kept in [token(3), reader(7)] {
        let (_directory, path) = temp_path();
        let fence = Fence::open(&path).unwrap();
        fence.raise(&name("a"), &token(3)).unwrap();
        fence.raise(&name("a"), &reader(7)).unwrap();
        let backup = with_suffix(&path, ".backup");
        Fence::open(&backup).unwrap().raise(&name("a"), &kept).unwrap();
        fs::rename(backup, &path).unwrap();
        assert!(fence.raise(&name("a"), &token(8)).is_err(), "only {kept} was kept");
    }
}

#[test]
fn slower_of_two_creators_keeps_the_tokens_of_the_faster() {
    let (_directory, path) = temp_path();
    Fence::open(&path).unwrap().raise(&name("a"), &token(5)).unwrap();
    crate::client::fence::path::create(&path).unwrap();
    assert_eq!(kind(Fence::open(&path).unwrap().raise(&name("a"), &token(4))), ErrorKind::Fenced);
}

#[test]
fn replacement_that_lacks_the_adopted_realm_is_refused() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    fence.adopt(token(0).realm()).unwrap();
    fs::remove_file(&path).unwrap();
    Fence::open(&path).unwrap();
    fence.raise(&name("a"), &foreign(1)).unwrap_err();
}

#[test]
fn rewrite_through_a_symlink_replaces_its_target() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    let link = with_suffix(&path, ".link");
    std::os::unix::fs::symlink(&path, &link).unwrap();
    File::options().append(true).open(&path).unwrap().write_all(b"0badc0de").unwrap();
    Fence::open(link).unwrap().raise(&name("a"), &token(5)).unwrap();
    assert_eq!(kind(fence.raise(&name("a"), &token(4))), ErrorKind::Fenced);
}

#[test]
fn repair_keeps_the_records_that_it_has_not_read_yet() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    let Ok(mut journal) = crate::client::fence::journal::Journal::open(&path) else {
        panic!("cannot open the journal")
    };
    fence.raise(&name("a"), &token(5)).unwrap();
    fence.raise(&name("b"), &token(6)).unwrap();
    let whole = fs::read_to_string(&path).unwrap();
    // The last one lacks only its newline.
    fs::write(&path, whole.trim_end()).unwrap();
    journal.repair_in_place(&path).unwrap();
    assert_eq!(fs::read_to_string(&path).unwrap(), whole);
}
