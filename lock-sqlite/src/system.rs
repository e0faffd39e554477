//! What the store needs from the operating system: a boot ID, a boot-time clock and a suitable file system.

use std::path::Path;

use lock_core::{Error, Result};

use crate::error::invalid_file;

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("the SQLite store needs Linux or macOS; disable the `sqlite` feature");

/// The kernel's random identity of this boot.
#[cfg(target_os = "linux")]
pub(crate) fn boot_id() -> Result<String> {
    const SOURCE: &str = "/proc/sys/kernel/random/boot_id";
    checked_boot_id(SOURCE, std::fs::read_to_string(SOURCE))
}

/// The kernel's random identity of this boot. `kern.boottime` would change when the clock is set.
#[cfg(target_os = "macos")]
pub(crate) fn boot_id() -> Result<String> {
    use sysctl::Sysctl as _;

    const SOURCE: &str = "kern.bootsessionuuid";
    checked_boot_id(SOURCE, sysctl::Ctl::new(SOURCE).and_then(|value| value.value_string()))
}

fn checked_boot_id(
    source: &str,
    read: Result<String, impl std::error::Error + Send + Sync + 'static>,
) -> Result<String> {
    let missing =
        || Error::invalid_config(format!("the sqlite: store needs {source} to detect leases from before a reboot"));
    let id = read.map_err(|error| missing().with_source(error))?;
    // An empty ID would be the same after every reboot.
    Some(id.trim().to_owned()).filter(|id| !id.is_empty()).ok_or_else(missing)
}

/// The boot-time clock, in nanoseconds: it never steps, and counts while the machine is suspended.
#[cfg(target_os = "linux")]
pub(crate) fn boot_time() -> i64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    time.tv_sec.saturating_mul(1_000_000_000).saturating_add(time.tv_nsec)
}

/// The boot-time clock, in nanoseconds: it never steps, and counts while the machine is suspended.
#[cfg(target_os = "macos")]
pub(crate) fn boot_time() -> i64 {
    // Apple derives `CLOCK_MONOTONIC` from the wall clock, and the raw one from the hardware counter.
    let clock = nix::time::ClockId::from_raw(nix::libc::CLOCK_MONOTONIC_RAW);
    let time = clock.now().expect("BUG: every macOS that Rust supports has this clock");
    time.tv_sec().saturating_mul(1_000_000_000).saturating_add(time.tv_nsec())
}

/// Refuses a file system that other machines may write to. `real` is `path` without symbolic links.
#[cfg(target_os = "linux")]
pub(crate) fn check_filesystem(path: &Path, real: &Path) -> Result<()> {
    // A failed probe only weakens the guarantees.
    let Ok(lock_core::Filesystem::Shared(name)) = lock_core::Filesystem::of(real) else { return Ok(()) };
    let what = format!(
        "is on {name}, which other machines may write to; the sqlite: store needs a local file system \
         because lease expiry uses one machine's clock"
    );
    Err(invalid_file(path, what))
}

/// Refuses every file system but the native ones. `real` is `path` without symbolic links.
#[cfg(target_os = "macos")]
pub(crate) fn check_filesystem(path: &Path, real: &Path) -> Result<()> {
    let found = nix::sys::statfs::statfs(real)
        .map_err(|failed| crate::error::classify_path(path, &failed.into(), "cannot inspect the file system"))?;
    check_macos_filesystem(path, found.filesystem_type_name())
}

/// The others are shared or unjournaled, or make SQLite use a locking method without a write-ahead log.
#[cfg(any(target_os = "macos", test))]
fn check_macos_filesystem(path: &Path, name: &str) -> Result<()> {
    match name {
        "apfs" | "hfs" => Ok(()),
        _ => {
            Err(invalid_file(path, format!("is on {name}; on macOS, put the lock file on a local APFS or HFS+ volume")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_boot_time_clock_goes_forward() {
        let earlier = boot_time();
        assert!(earlier > 0 && boot_time() >= earlier);
    }

    #[test]
    fn an_empty_boot_id_is_refused() {
        let check = |text: &str| checked_boot_id("source", Ok::<_, std::io::Error>(text.to_owned()));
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
