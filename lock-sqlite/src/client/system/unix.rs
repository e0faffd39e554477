//! What Linux and macOS have in common.

use std::io;
use std::path::Path;

use lock_core::{Error, ErrorKind, Fact, Filesystem, Result};

/// The machine's identity across boots, if it has one.
pub(crate) fn machine_id() -> Option<String> {
    ["/etc/machine-id", "/var/lib/dbus/machine-id"].iter().find_map(|path| {
        let id = std::fs::read_to_string(path).ok()?;
        let id = id.trim();
        (id.len() == 32 && id.bytes().all(|b| b.is_ascii_hexdigit())).then(|| id.into())
    })
}

/// The boot-time clock, in nanoseconds: it never steps, and counts while the machine is suspended.
pub(crate) fn boot_time() -> i64 {
    i64::try_from(lock_core::kit::boot_time()).unwrap_or(i64::MAX)
}

/// The fact `filesystem`: whether data that was synced to `path` survives a power loss.
pub(crate) fn durability(path: &Path) -> Fact {
    Filesystem::durability(path)
}

/// The space that this user has left on the file system of `path`.
pub(crate) fn free_bytes(path: &Path) -> io::Result<u64> {
    let found = rustix::fs::statvfs(path)?;
    Ok(found.f_bavail.saturating_mul(found.f_frsize))
}

/// SQLite syncs only the file's own directory, which may be as new as the file.
pub(crate) fn sync_directories(path: &Path) -> Result<()> {
    path.canonicalize().and_then(|real| Filesystem::sync_directories(&real)).map_err(|failed| {
        let text = format!("{}: cannot sync its directories: {failed}; check the disk", path.display());
        Error::refused(ErrorKind::Unavailable, text)
    })
}
