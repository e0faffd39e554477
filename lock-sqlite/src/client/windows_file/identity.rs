//! [`LockFile`]: the path and the identity of a lock file on Windows.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use lock_core::Result;
use lock_core::kit::Cause;
use winapi_util::Handle;
use winapi_util::file::{Information, information};

use crate::client::system::check_filesystem;
use crate::config::SqliteConfig;
use crate::error::{OpenError, classify_path, gone, invalid_file};

/// The identity of a file, whatever its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Inode {
    volume: u64,
    index: u64,
}

impl From<&Information> for Inode {
    fn from(file: &Information) -> Inode {
        Inode { volume: file.volume_serial_number(), index: file.file_index() }
    }
}

pub(crate) struct LockFile {
    /// The configured path, which other processes use too.
    pub(crate) path: PathBuf,
    /// Without links or short names. SQLite puts the log beside whichever name it is given, so it gets this one.
    pub(super) real: PathBuf,
    pub(crate) inode: Inode,
    /// The index and creation time, which distinguish the file from a copy.
    pub(super) place: String,
}

impl LockFile {
    /// Finds the file. Unless `config.existing` is set, a missing one is created with its directory's permissions.
    pub(super) fn find(config: &SqliteConfig) -> Result<LockFile> {
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound if config.existing => {
                invalid_file(&config.path, "does not exist; check the path").with_cause(Cause::UnusedStore)
            }
            _ => classify_path(
                &config.path,
                &error,
                "cannot open the lock file; its directory must exist and be writable",
            ),
        };
        let path = std::path::absolute(&config.path).map_err(failed)?;
        if path.is_dir() {
            return Err(invalid_file(&path, "is a directory; give the path of a lock file in it"));
        }
        File::options().write(true).create(!config.existing).truncate(false).open(&path).map_err(failed)?;
        let real = dunce::canonicalize(&path).map_err(failed)?;
        check_filesystem(&path, &real)?;
        let file = inspect(&real).map_err(failed)?;
        if file.number_of_links() > 1 {
            let what = "has hard links, and a process using another link would not see its leases; remove them";
            return Err(invalid_file(&real, what));
        }
        let place = format!("{}:{}", file.file_index(), file.creation_time().unwrap_or_default());
        Ok(LockFile { path, real, inode: (&file).into(), place })
    }

    /// Checks that the path still leads to this file. An open file stays, but a link in its path can be changed.
    pub(super) fn check_in_place(&self) -> Result<(), OpenError> {
        match inspect(&self.path) {
            Ok(file) if Inode::from(&file) == self.inode => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(classify_path(&self.path, &error, "cannot access the file").into())
            }
            _ => Err(OpenError::Gone(gone(&self.path))),
        }
    }
}

fn inspect(path: &Path) -> io::Result<Information> {
    information(Handle::from_path(path)?)
}
