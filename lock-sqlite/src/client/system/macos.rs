//! The boot ID and the supported file systems of macOS.

use std::path::Path;

use lock_core::Result;
use sysctl::Sysctl as _;

use super::checks::{check_macos_filesystem, checked_boot_id};

/// The kernel's random identity of this boot. `kern.boottime` would change when the clock is set.
pub(crate) fn boot_id() -> Result<String> {
    const SOURCE: &str = "kern.bootsessionuuid";

    let read = sysctl::Ctl::new(SOURCE).and_then(|value| value.value_string());
    checked_boot_id(SOURCE, "allow this process to read it", read)
}

/// Refuses every file system but the native ones. `real` is `path` without symbolic links.
pub(crate) fn check_filesystem(path: &Path, real: &Path) -> Result<()> {
    let found = nix::sys::statfs::statfs(real)
        .map_err(|failed| crate::error::classify_path(path, &failed.into(), "cannot inspect the file system"))?;
    check_macos_filesystem(path, found.filesystem_type_name())
}
