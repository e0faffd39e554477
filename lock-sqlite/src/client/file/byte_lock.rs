//! [`Owner`]: byte-range locks on a file, with or without open file description locks.

use std::fs::File;
use std::io;

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::{self, c_short};

/// What a byte-range lock belongs to. Locks of both kinds conflict with each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The open file description, so the lock lasts until that is closed.
    #[cfg(target_os = "linux")]
    OpenFile,
    /// The process, as with SQLite's own locks, with which these merge. Closing any descriptor of
    /// the file releases them all.
    Process,
}

impl Owner {
    /// The strongest kind on this system.
    #[cfg(target_os = "linux")]
    pub(crate) const BEST: Owner = Owner::OpenFile;
    /// The strongest kind on this system.
    #[cfg(not(target_os = "linux"))]
    pub(crate) const BEST: Owner = Owner::Process;

    /// Whether bytes beyond 2 GiB can be locked.
    pub(crate) const HAS_LARGE_OFFSETS: bool = size_of::<libc::off_t>() == 8;

    /// Takes a shared lock on one byte. Repeating it has no further effect.
    pub(crate) fn lock_shared(self, file: &File, byte: i64) -> io::Result<()> {
        self.set(file, &range(libc::F_RDLCK, byte, 1))
    }

    pub(crate) fn unlock(self, file: &File, byte: i64) -> io::Result<()> {
        self.set(file, &range(libc::F_UNLCK, byte, 1))
    }

    /// True if another owner has a lock on a byte in `from..to`.
    pub(crate) fn is_locked(self, file: &File, from: i64, to: i64) -> io::Result<bool> {
        Ok(self.find(file, from, to)?.is_some())
    }

    /// The first byte of a lock that another owner has in `from..to`.
    #[allow(clippy::useless_conversion, reason = "off_t has 32 bits on some platforms")]
    pub(crate) fn find(self, file: &File, from: i64, to: i64) -> io::Result<Option<i64>> {
        if from >= to {
            return Ok(None);
        }
        let mut found = range(libc::F_WRLCK, from, to - from);
        let request = match self {
            #[cfg(target_os = "linux")]
            Owner::OpenFile => FcntlArg::F_OFD_GETLK(&mut found),
            Owner::Process => FcntlArg::F_GETLK(&mut found),
        };
        fcntl(file, request)?;
        Ok((Kind::from(found.l_type) != libc::F_UNLCK).then(|| i64::from(found.l_start)))
    }

    fn set(self, file: &File, range: &libc::flock) -> io::Result<()> {
        let request = match self {
            #[cfg(target_os = "linux")]
            Owner::OpenFile => FcntlArg::F_OFD_SETLK(range),
            Owner::Process => FcntlArg::F_SETLK(range),
        };
        fcntl(file, request)?;
        Ok(())
    }
}

/// The type of `F_RDLCK` and its siblings.
#[cfg(target_os = "linux")]
type Kind = libc::c_int;
#[cfg(not(target_os = "linux"))]
type Kind = c_short;

fn range(kind: Kind, start: i64, length: i64) -> libc::flock {
    // The kernel requires a PID of 0 for open file description locks.
    libc::flock {
        l_type: kind as c_short,
        l_whence: libc::SEEK_SET as c_short,
        l_start: start as libc::off_t,
        l_len: length as libc::off_t,
        l_pid: 0,
    }
}
