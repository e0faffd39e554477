//! [`Presence`]: announces to other processes that a lock file is in use, and with which log.
//!
//! SQLite finds its log by path, so two paths to one file would give two logs and two holders. [`Presence`] detects
//! that through kernel locks, and keeps other programs from deleting the log. It also covers single-file mounts, which
//! kernels before 5.8 do not report. Every step checks that the file and its `-wal` and `-shm` files are still in
//! place.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::Mutex;

use lock_core::Result;
use lock_core::kit::locked;

use super::byte_lock::Owner;
use super::identity::{Inode, WalFiles};
use super::path::LockFile;
use crate::error::{self, OpenError};

/// The announcement that a lock file is in use, and with which log. All processes that have the
/// file open see it, by whatever path and in whatever container. It ends when this is dropped.
///
/// SQLite finds the log by the file's path. Two processes that open one file by different paths, or before and after
/// the log is moved, would use separate logs, and so grant conflicting leases with duplicate tokens. They do share the
/// file itself, and the kernel's locks on it. So each process locks one byte far beyond the end of the file, at an
/// offset that identifies its log. A lock on any other byte means that another process has another log.
///
/// A process that closes a file loses its POSIX locks on it, SQLite's too. So all stores of a
/// process share one open file, which is closed when none of them has a connection.
///
/// Where the lock belongs to the process, SQLite releases it when it closes its last connection to
/// the file. It is therefore taken only while a connection has its log open, and again for each one.
#[derive(Debug)]
pub(crate) struct Presence {
    inode: Inode,
    announced: bool,
}

/// A copy of SQLite's shared lock that survives the closing of other descriptors. If other code in this process opens
/// and closes the file, SQLite's own lock is lost. The next program to close the database would then appear to be its
/// last user, and delete the log.
///
/// It must be dropped before the connection, which needs the exclusive lock for its final checkpoint.
///
/// Where locks belong to the process there is no copy: unlocking it would unlock SQLite's own.
#[derive(Debug)]
pub(crate) struct SharedLock(Inode);

/// The use of one lock file by this process.
pub(super) struct FileUse {
    pub(super) file: File,
    pub(super) owner: Owner,
    /// The locked byte of each heartbeat, by its range. The kernel does not report an owner's own locks.
    pub(super) heartbeats: BTreeMap<i64, i64>,
    stores: usize,
    shared_locks: usize,
    /// The locked byte, and the number of stores that have announced it.
    announced: Option<(i64, usize)>,
}

pub(super) static IN_USE: Mutex<BTreeMap<Inode, FileUse>> = Mutex::new(BTreeMap::new());

/// SQLite's own locks are on 512 bytes from 1 GiB on. Beyond 2 GiB some platforms have no locks.
const FIRST_BYTE: i64 = (1 << 30) + (1 << 20);
const LAST_BYTE: i64 = (1 << 31) - 2;
/// The first byte of SQLite's shared range, all of which its exclusive lock needs.
const SHARED_BYTE: i64 = (1 << 30) + 2;

impl Presence {
    /// Opens the file, and announces nothing yet.
    pub(crate) fn open(file: &LockFile, owner: Owner) -> Result<Presence, OpenError> {
        let mut uses = locked(&IN_USE);
        if let Some(file_use) = uses.get_mut(&file.inode) {
            file_use.stores += 1;
            return Ok(Presence { inode: file.inode, announced: false });
        }
        let failed = |e: io::Error| error::classify_path(&file.path, &e, "cannot open the lock file");
        let open = File::open(&file.real).map_err(failed)?;
        let found = Inode::from(&open.metadata().map_err(failed)?);
        if found != file.inode {
            // Closing it would drop the locks of the stores that use it.
            if uses.contains_key(&found) {
                std::mem::forget(open);
            }
            return Err(OpenError::OtherLog);
        }
        uses.insert(
            file.inode,
            FileUse { file: open, owner, heartbeats: BTreeMap::new(), stores: 1, shared_locks: 0, announced: None },
        );
        Ok(Presence { inode: file.inode, announced: false })
    }

    /// True if any process uses the file with a log other than `own_log`, or with any log if `own_log` is `None`.
    pub(crate) fn is_used_with_other_log(&self, file: &LockFile, own_log: Option<&WalFiles>) -> Result<bool> {
        let uses = locked(&IN_USE);
        let others =
            uses.get(&self.inode).map_or(Ok(false), |file_use| file_use.is_used_with_other_log(own_log.map(byte)));
        others.map_err(|failed| unknown_users(file, &failed))
    }

    /// Announces that the file is used with this log; returns false if another process announces
    /// another one. Two processes with different logs always see each other, since each announces
    /// its own before it checks.
    pub(crate) fn announce(&mut self, file: &LockFile, own_log: &WalFiles) -> Result<bool> {
        let mut uses = locked(&IN_USE);
        let byte = byte(own_log);
        let Some(file_use) = uses.get_mut(&self.inode) else { return Ok(false) };
        let announced = file_use.announce(byte).map_err(|failed| unknown_users(file, &failed))?;
        self.announced |= announced;
        Ok(announced)
    }

    /// Copies the shared lock of a connection that has opened its log.
    pub(crate) fn lock_shared(&self, file: &LockFile) -> Result<SharedLock> {
        if let Some(file_use) = locked(&IN_USE).get_mut(&self.inode) {
            if file_use.owner != Owner::Process {
                let copied = file_use.owner.lock_shared(&file_use.file, SHARED_BYTE);
                copied.map_err(|failed| unknown_users(file, &failed))?;
            }
            file_use.shared_locks += 1;
        }
        Ok(SharedLock(self.inode))
    }
}

impl Drop for SharedLock {
    fn drop(&mut self) {
        let mut uses = locked(&IN_USE);
        let Some(file_use) = uses.get_mut(&self.0) else { return };
        file_use.shared_locks -= 1;
        if file_use.shared_locks == 0 && file_use.owner != Owner::Process {
            // If this fails, the checkpoint is left to the next process.
            let _ = file_use.owner.unlock(&file_use.file, SHARED_BYTE);
        }
    }
}

/// The users of a lock file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Users {
    /// Number of stores of this process.
    pub(crate) stores: usize,
    /// True if another process uses it, with the same log.
    pub(crate) has_others: bool,
}

/// Returns the users of a lock file, from the kernel's locks on it.
pub(crate) fn users_of(inode: Inode) -> io::Result<Users> {
    let uses = locked(&IN_USE);
    let Some(file_use) = uses.get(&inode) else { return Ok(Users { stores: 0, has_others: false }) };
    let has_others = match file_use.announced {
        Some((byte, _)) => file_use.owner.is_locked(&file_use.file, byte, byte + 1)?,
        None => false,
    };
    Ok(Users { stores: file_use.stores, has_others })
}

impl Drop for Presence {
    fn drop(&mut self) {
        let mut uses = locked(&IN_USE);
        let Some(file_use) = uses.get_mut(&self.inode) else { return };
        if self.announced {
            file_use.retract();
        }
        file_use.stores -= 1;
        if file_use.stores == 0 {
            uses.remove(&self.inode);
        }
    }
}

impl FileUse {
    fn is_used_with_other_log(&self, own_log: Option<i64>) -> io::Result<bool> {
        let here = self.announced.is_some_and(|(byte, _)| Some(byte) != own_log);
        let own_log = own_log.unwrap_or(LAST_BYTE + 1);
        let is_locked = |from, to| self.owner.is_locked(&self.file, from, to);
        Ok(here || is_locked(FIRST_BYTE, own_log)? || is_locked(own_log + 1, LAST_BYTE + 1)?)
    }

    fn announce(&mut self, byte: i64) -> io::Result<bool> {
        if self.announced.is_none_or(|(announced, _)| announced == byte) {
            self.owner.lock_shared(&self.file, byte)?;
            self.announced.get_or_insert((byte, 0));
        }
        let others = self.is_used_with_other_log(Some(byte));
        if let Some((_, stores)) = &mut self.announced {
            *stores += 1;
        }
        let alone = matches!(others, Ok(false));
        if !alone {
            self.retract();
        }
        others.map(|_| alone)
    }

    fn retract(&mut self) {
        let Some((byte, stores)) = &mut self.announced else { return };
        *stores -= 1;
        if *stores == 0 {
            // If this fails, the byte is unlocked when the last store closes the file.
            let _ = self.owner.unlock(&self.file, *byte);
            self.announced = None;
        }
    }
}

/// The byte that stands for this log.
fn byte(wal_files: &WalFiles) -> i64 {
    FIRST_BYTE + (wal_files.hash() % (LAST_BYTE - FIRST_BYTE + 1).unsigned_abs()).cast_signed()
}

fn unknown_users(file: &LockFile, failed: &io::Error) -> lock_core::Error {
    error::classify_path(&file.path, failed, "the file system cannot report whether other processes use the lock file")
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use rusqlite::Connection;

    use super::*;
    use crate::client::setup::connect;
    use crate::config::SqliteConfig;

    /// A store's use of a file with the locks that macOS has. Fields are in the order of `OpenFile`.
    struct User {
        shared_lock: SharedLock,
        connection: Connection,
        presence: Presence,
        byte: i64,
    }

    fn join(file: &LockFile) -> Option<User> {
        let mut presence = Presence::open(file, Owner::Process).ok().unwrap();
        let connection = connect(&file.path, &file.real).unwrap();
        connection.execute_batch("pragma journal_mode = wal; create table if not exists t (a)").unwrap();
        let log = WalFiles::find(&file.real).unwrap().unwrap();
        let is_announced = presence.announce(file, &log).unwrap();
        is_announced.then(|| User {
            shared_lock: presence.lock_shared(file).unwrap(),
            connection,
            presence,
            byte: byte(&log),
        })
    }

    /// The descriptor stands for another process: its open file description locks conflict with ours.
    fn setup() -> (tempfile::TempDir, LockFile, File) {
        let directory = tempfile::tempdir().unwrap();
        let file = LockFile::find(&SqliteConfig::new(directory.path().join("locks.db"))).unwrap();
        let other = File::open(&file.real).unwrap();
        (directory, file, other)
    }

    fn sees(other: &File, byte: i64) -> bool {
        Owner::OpenFile.is_locked(other, byte, byte + 1).unwrap()
    }

    #[test]
    fn process_locks_last_until_the_last_store_closes() {
        let (_directory, file, other) = setup();
        let first = join(&file).unwrap();
        let second = join(&file).unwrap();
        let byte = first.byte;
        drop(first);
        assert!(sees(&other, byte));
        let User { shared_lock, connection, presence, .. } = second;
        drop(shared_lock);
        assert!(sees(&other, SHARED_BYTE), "SQLite keeps its own shared lock");
        drop((connection, presence));
        assert!(!sees(&other, byte));
    }

    #[test]
    fn process_lock_is_taken_again_after_sqlite_released_it() {
        let (_directory, file, other) = setup();
        let User { shared_lock, connection, presence, byte } = join(&file).unwrap();
        // Another process's shared lock keeps the log in place.
        Owner::OpenFile.lock_shared(&other, SHARED_BYTE).unwrap();
        drop((shared_lock, connection));
        assert!(!sees(&other, byte));
        let next = join(&file).unwrap();
        drop(presence);
        assert!(next.byte == byte && sees(&other, byte));
    }

    #[test]
    fn process_locks_detect_a_user_with_another_log() {
        let (_directory, file, other) = setup();
        let user = join(&file).unwrap();
        assert!(!users_of(file.inode).unwrap().has_others);
        Owner::OpenFile.lock_shared(&other, user.byte).unwrap();
        assert!(users_of(file.inode).unwrap().has_others && join(&file).is_some());
        let foreign = if user.byte == FIRST_BYTE { LAST_BYTE } else { FIRST_BYTE };
        Owner::OpenFile.lock_shared(&other, foreign).unwrap();
        assert!(join(&file).is_none());
    }

    #[test]
    fn connections_ask_for_a_full_sync() {
        let (_directory, file, _other) = setup();
        assert!(
            connect(&file.path, &file.real)
                .unwrap()
                .query_row("pragma fullfsync", [], |row| row.get::<_, bool>(0))
                .unwrap()
        );
    }
}
