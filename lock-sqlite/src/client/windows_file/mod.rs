//! [`OpenFile`]: an open lock file on Windows. This module takes the place of `file` there.
//!
//! SQLite opens its three files so that nobody can remove or rename them, and its locks belong to its own handles. So
//! all users of a file with one name share one log, and need not announce it to each other.

pub(crate) mod heartbeat;
pub(crate) mod identity;
mod reboot;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::Instant;

use lock_core::Finding;
use rusqlite::Connection;

use self::identity::{Inode, LockFile};
use super::machine::Machine;
use super::setup;
use crate::config::SqliteConfig;
use crate::error::{OpenError, gone};

/// An open lock file, which is closed on drop.
pub(crate) struct OpenFile {
    pub(crate) connection: Connection,
    pub(crate) file: LockFile,
    pub(crate) machine: Machine,
}

impl OpenFile {
    /// Opens the file. With `known`, fails unless the file has that identity.
    pub(crate) fn open(config: &SqliteConfig, known: Option<Inode>) -> Result<OpenFile, OpenError> {
        setup::check_version(rusqlite::version_number())?;
        let deadline = Instant::now() + config.busy_timeout;
        let file = LockFile::find(config)?;
        if known.is_some_and(|known| known != file.inode) {
            return Err(OpenError::Gone(gone(&file.path)));
        }
        let machine = Machine::current(&file.place)?;
        let connection = setup::connect(&file.path, &file.real)?;
        // The file could be replaced until SQLite had opened it.
        file.check_in_place()?;
        setup::open_log(&file.path, &connection, deadline)?;
        setup::initialize(&file.path, &connection, &machine, config.adopt, deadline)?;
        setup::retry_while_busy(&file.path, deadline, || reboot::end_earlier_leases(&connection))?;
        Ok(OpenFile { connection, file, machine })
    }

    /// Checks that the file is where other processes look for it.
    pub(crate) fn check_in_place(&self) -> Result<(), OpenError> {
        self.file.check_in_place()
    }

    /// Called in each transaction that has written, with its time.
    pub(crate) fn note_write(&self, now: i64) -> rusqlite::Result<()> {
        reboot::note_write(&self.connection, now)
    }

    /// Closes the file. Even if its path now leads elsewhere, it is still beside its log.
    pub(crate) fn close(self, _is_gone: bool) {}
}

/// The finding `users`. They do not announce themselves here.
pub(crate) fn users_finding(_path: &Path) -> Finding {
    Finding::info("users", "not counted on Windows")
}
