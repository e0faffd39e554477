//! Where the file of a fence may be, and by which names it is known.

use super::*;

#[test]
fn a_fence_is_readable_by_its_owner_only() {
    let (_directory, path) = place();
    let _fence = Fence::open(&path).unwrap();
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1, "it is all there is");
}

#[test]
fn a_link_that_leads_nowhere_becomes_no_second_fence() {
    let (directory, path) = place();
    std::os::unix::fs::symlink("elsewhere", &path).unwrap();
    let error = Fence::open(&path).unwrap_err();
    assert!(error.to_string().contains("link to a file that does not exist"), "{error}");
    assert!(!directory.path().join("elsewhere").exists() && path.is_symlink());
}

#[test]
fn what_was_planted_beside_a_fence_is_not_written_through() {
    let (directory, path) = place();
    let victim = directory.path().join("victim");
    fs::write(&victim, "precious").unwrap();
    std::os::unix::fs::symlink(&victim, beside(&path, ".new")).unwrap();
    let fence = Fence::open(&path).unwrap();
    // After a torn write it is rewritten.
    File::options().append(true).open(&path).unwrap().write_all(b"0badc0de").unwrap();
    fence.raise(&name("a"), &token(1)).unwrap();
    assert_eq!(fs::read_to_string(&victim).unwrap(), "precious");
    assert!(!path.is_symlink());
}

#[test]
fn a_fence_that_is_rewritten_keeps_its_owner_and_mode() {
    use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
    const NOBODY: u32 = 65_534;
    let (_directory, path) = place();
    let fence = Fence::open(&path).unwrap();
    fs::set_permissions(&path, PermissionsExt::from_mode(0o640)).unwrap();
    // Only root can give a file away.
    if fs::metadata(&path).unwrap().uid() == 0 {
        chown(&path, Some(NOBODY), Some(NOBODY)).unwrap();
    }
    let before = fs::metadata(&path).unwrap();
    File::options().append(true).open(&path).unwrap().write_all(b"0badc0de").unwrap();
    fence.raise(&name("a"), &token(1)).unwrap();
    let after = fs::metadata(&path).unwrap();
    assert_ne!(after.ino(), before.ino(), "a torn write makes it a new file");
    assert_eq!((after.uid(), after.gid(), after.mode()), (before.uid(), before.gid(), before.mode()));
}

#[test]
fn a_fence_with_two_names_is_refused_before_it_becomes_two() {
    let (directory, path) = place();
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
    let (directory, path) = place();
    Fence::open(&path).unwrap();
    let inside = directory.path().join("inside");
    fs::write(&inside, "").unwrap();
    // Also in a root that is no mount of its own, as after `chroot`: nothing can be made private
    // there.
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
fn a_fence_that_must_exist_is_not_made() {
    let (_directory, path) = place();
    let error = Fence::open_existing(&path).unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("there is no fence"), "{error}");
    assert!(!path.exists());
    Fence::open(&path).unwrap();
    assert_eq!(Fence::open_existing(&path).unwrap().list().unwrap(), []);
}

#[test]
fn a_fence_says_what_it_is_on() {
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    let fence = Fence::open(directory.path().join("fence")).unwrap();
    assert_eq!(fence.filesystem(), Some(Filesystem::Memory));
    assert_eq!(Fence::in_memory().filesystem(), None);
}
