//! The identity of the lock file and of its `-wal` and `-shm` files.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use lock_core::kit::fnv1a;
use lock_core::{Filesystem, Result};

use crate::error::{self, invalid_file, with_suffix};

/// The identity of a file, whatever its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Inode {
    pub(crate) device: u64,
    pub(crate) number: u64,
}

impl From<&Metadata> for Inode {
    fn from(file: &Metadata) -> Inode {
        Inode { device: file.dev(), number: file.ino() }
    }
}

/// Checks that `file` has no second path. SQLite keeps the latest writes in a log beside the path, so a process using
/// another path would see another log. `real` has no symbolic links.
pub(crate) fn check_single_path(real: &Path, file: &Metadata) -> Result<()> {
    if file.nlink() > 1 {
        let what = format!(
            "has {} hard links, and a process using another link would not see its leases; remove the extra links, \
             or use symbolic links",
            file.nlink()
        );
        return Err(invalid_file(real, what));
    }
    match Filesystem::is_mounted_alone(real) {
        Ok(false) => Ok(()),
        Ok(true) => Err(invalid_file(
            real,
            "is mounted as a single file, so a process using its original directory would not see its leases; mount \
             the directory instead",
        )),
        Err(failed) => Err(error::classify_path(real, &failed, "cannot inspect the mount")),
    }
}

/// The two files that SQLite keeps beside a lock file while it is in use: the log (`-wal`), which
/// has the latest writes, and its index (`-shm`). A process with another log sees other leases,
/// although the lock file is the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WalFiles {
    log: Inode,
    index: Inode,
}

const SUFFIXES: [&str; 2] = ["-wal", "-shm"];

impl WalFiles {
    /// Identifies the files beside `real`. Returns `None` if one is missing, as when the lock file is not in use. Fails
    /// if one of them has a second path, at which it could be used with another lock file.
    pub(crate) fn find(real: &Path) -> Result<Option<WalFiles>> {
        let [log, index] = SUFFIXES.map(|suffix| read_inode(&with_suffix(real, suffix)));
        Ok(log?.zip(index?).map(|(log, index)| WalFiles { log, index }))
    }

    /// The expected path and identity of each file.
    pub(crate) fn files(&self, real: &Path) -> [(PathBuf, Inode); 2] {
        let [log, index] = SUFFIXES.map(|suffix| with_suffix(real, suffix));
        [(log, self.log), (index, self.index)]
    }

    /// Gives both files the group of the lock file. Unless it runs as root, SQLite copies only the mode, which would
    /// lock out the other members of that group.
    pub(crate) fn share_with_group(&self, real: &Path) {
        let Ok(group) = real.metadata().map(|file| file.gid()) else { return };
        for (path, _) in self.files(real) {
            if path.symlink_metadata().is_ok_and(|file| file.gid() != group) {
                // Only their owner can do this. A user who is shut out gets an error that names the file.
                let _ = lchown(path, None, Some(group));
            }
        }
    }

    /// An FNV-1a hash of both identities. It must be the same in every version.
    pub(crate) fn hash(&self) -> u64 {
        let numbers = [self.log.device, self.log.number, self.index.device, self.index.number];
        fnv1a(numbers.iter().flat_map(|number| number.to_le_bytes()))
    }
}

fn read_inode(path: &Path) -> Result<Option<Inode>> {
    let found = match std::fs::symlink_metadata(path) {
        Err(failed) if failed.kind() == io::ErrorKind::NotFound => return Ok(None),
        found => found.map_err(|failed| error::classify_path(path, &failed, "cannot access the file"))?,
    };
    if !found.is_file() {
        return Err(invalid_file(path, "is not a regular file, which SQLite's -wal and -shm files must be"));
    }
    // It may be removed at any moment, when its last user closes it.
    match check_single_path(path, &found) {
        Err(_) if !path.exists() => Ok(None),
        alone => alone.map(|()| Some((&found).into())),
    }
}
