//! [`Disk`]: simulates a full disk and power loss.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{FallocateFlags, fallocate, syncfs};
use tempfile::TempDir;

use crate::folder::with_disk;
use crate::kill_on_exit::KillOnExit;
use crate::postgres::run;

/// A small dedicated disk that can be filled or lose power. It is a file system image mounted in a temporary directory,
/// which requires root.
#[derive(Debug)]
pub struct Disk {
    folder: TempDir,
    _unmount: KillOnExit,
}

/// The size of the sparse image file.
const SIZE_BYTES: u64 = 512 << 20;

impl Disk {
    /// An empty disk.
    ///
    /// # Panics
    ///
    /// If it cannot be made or mounted.
    #[track_caller]
    #[expect(clippy::new_without_default, reason = "it mounts a file system")]
    pub fn new() -> Disk {
        let folder = tempfile::tempdir().expect("a directory for a disk");
        // Servers may run as another user.
        fs::set_permissions(folder.path(), Permissions::from_mode(0o755)).expect("a test directory");
        let mounted = folder.path().join(MOUNTED);
        fs::create_dir(&mounted).expect("a directory for a disk");
        let disk = Disk { _unmount: KillOnExit::unmount(&mounted), folder };
        File::create(disk.image()).and_then(|image| image.set_len(SIZE_BYTES)).expect("a file for a disk");
        // Reserve no blocks for root.
        run(Command::new("mkfs.ext4").args(["-q", "-m", "0"]).arg(disk.image()));
        disk.mount();
        disk
    }

    /// The mount point.
    pub fn path(&self) -> PathBuf {
        self.folder.path().join(MOUNTED)
    }

    /// Runs `start`. Servers that it starts on this thread keep their data on this disk.
    pub fn hold<T>(&self, start: impl FnOnce() -> T) -> T {
        with_disk(&self.path(), start)
    }

    /// Flushes all cached writes.
    ///
    /// # Panics
    ///
    /// If that fails.
    #[track_caller]
    pub fn sync(&self) {
        File::open(self.path()).and_then(|disk| Ok(syncfs(disk)?)).expect("the disk syncs");
    }

    /// Discards unsynced writes, as a power loss does. Kill the disk's users first: a file that is still open keeps its
    /// old contents.
    ///
    /// # Panics
    ///
    /// If it cannot be mounted again.
    #[track_caller]
    pub fn lose_power(&mut self) {
        // The image contains only what reached the disk, without the file system's cache.
        let copy = self.folder.path().join("copy");
        run(Command::new("cp").arg("--sparse=always").arg(self.image()).arg(&copy));
        unmount(&self.path());
        fs::rename(copy, self.image()).expect("a test file");
        self.mount();
    }

    /// Fills it to the last block.
    ///
    /// # Panics
    ///
    /// If the file that fills it cannot be created.
    #[track_caller]
    pub fn fill(&self) {
        let filler = File::create(self.path().join(FILLER)).expect("a file that fills the disk");
        let (mut end, mut size) = (0, SIZE_BYTES);
        while size >= 1024 {
            match fallocate(&filler, FallocateFlags::empty(), end, size) {
                Ok(()) => end += size,
                Err(_) => size /= 2,
            }
        }
    }

    /// Frees the space used by [`fill`](Disk::fill).
    ///
    /// # Panics
    ///
    /// If it was not filled.
    #[track_caller]
    pub fn make_room(&self) {
        // A child that another thread has just forked may still have it open, which would keep its blocks.
        let filler = self.path().join(FILLER);
        File::options().write(true).truncate(true).open(&filler).expect("the file that fills the disk");
        fs::remove_file(filler).expect("the file that fills the disk");
    }

    fn image(&self) -> PathBuf {
        self.folder.path().join("image")
    }

    #[track_caller]
    fn mount(&self) {
        // The long commit interval prevents background writeback during a test.
        run(Command::new("mount").args(["-o", "loop,commit=300"]).arg(self.image()).arg(self.path()));
    }
}

/// The name of the mount point.
const MOUNTED: &str = "disk";
/// Name of the file that fills a disk.
const FILLER: &str = "filler";

impl Drop for Disk {
    fn drop(&mut self) {
        unmount(&self.path());
    }
}

/// Unmounts lazily, because files may still be open.
fn unmount(at: &Path) {
    // It may not be mounted.
    drop(Command::new("umount").arg("-l").arg(at).output());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn power_loss_keeps_only_synced_files() {
        let mut disk = Disk::new();
        for (name, is_synced) in [("synced", true), ("unsynced", false)] {
            let file = File::create(disk.path().join(name)).expect("room");
            fs::write(disk.path().join(name), "text").expect("room");
            if is_synced {
                file.sync_all().expect("a disk");
                disk.sync();
            }
        }
        disk.lose_power();
        assert_eq!(fs::read_to_string(disk.path().join("synced")).expect("it was synced"), "text");
        assert!(!disk.path().join("unsynced").exists());
    }

    #[test]
    #[ignore = "needs root"]
    fn full_disk_rejects_writes_until_space_is_freed() {
        let disk = Disk::new();
        disk.fill();
        assert!(fs::write(disk.path().join("more"), [1; 4096]).is_err());
        disk.make_room();
        fs::write(disk.path().join("more"), [1; 4096]).expect("room");
    }
}
