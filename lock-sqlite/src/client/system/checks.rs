//! Checks of what a system reports. They do no I/O, so they are tested on every system.

use lock_core::{Error, Result};

pub(super) fn checked_boot_id(
    source: &str,
    remedy: &str,
    read: Result<String, impl std::error::Error + Send + Sync + 'static>,
) -> Result<String> {
    let missing = || {
        Error::invalid_config(format!(
            "the sqlite: store needs {source} to detect leases from before a reboot; {remedy}"
        ))
    };
    let id = read.map_err(|error| missing().with_source(error))?;
    // An empty ID would be the same after every reboot.
    Some(id.trim().to_owned()).filter(|id| !id.is_empty()).ok_or_else(missing)
}

/// Accepts the native file systems. The others are shared or unjournaled, or make SQLite use a locking method without
/// a write-ahead log.
#[cfg(any(target_os = "macos", test))]
pub(super) fn check_macos_filesystem(path: &std::path::Path, name: &str) -> Result<()> {
    match name {
        "apfs" | "hfs" => Ok(()),
        _ => Err(crate::error::invalid_file(
            path,
            format!("is on {name}; on macOS, put the lock file on a local APFS or HFS+ volume"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn empty_boot_id_is_refused() {
        let check = |text: &str| checked_boot_id("source", "remedy", Ok::<_, std::io::Error>(text.to_owned()));
        assert_eq!(check("8A1F\n").unwrap(), "8A1F");
        assert!(check("\n").unwrap_err().to_string().contains("needs source"));
    }

    #[test]
    fn macos_accepts_only_its_native_file_systems() {
        let check = |name| check_macos_filesystem(Path::new("locks.db"), name);
        assert!(check("apfs").is_ok() && check("hfs").is_ok());
        for name in ["nfs", "smbfs", "afpfs", "webdav", "macfuse", "msdos", "exfat"] {
            assert!(check(name).unwrap_err().to_string().contains(name));
        }
    }
}
