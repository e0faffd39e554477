//! The boot ID and the supported file systems of Linux.

use std::path::Path;

use lock_core::{Error, Result};

use super::checks::checked_boot_id;
use crate::error::invalid_file;

/// The kernel's random identity of this boot. Fails if this process does not have that boot's clock.
pub(crate) fn boot_id() -> Result<String> {
    const SOURCE: &str = "/proc/sys/kernel/random/boot_id";

    let offsets = std::fs::read_to_string("/proc/self/timens_offsets").unwrap_or_default();
    if has_boottime_offset(&offsets) {
        return Err(Error::invalid_config(
            "the sqlite: store cannot run in a time namespace with a boottime offset: lease expiry uses the \
             machine's boot-time clock",
        ));
    }
    let remedy = "mount /proc, and remove ProcSubset=pid from a systemd unit";
    checked_boot_id(SOURCE, remedy, std::fs::read_to_string(SOURCE))
}

/// Reads lines such as `boottime 1000 0`.
fn has_boottime_offset(offsets: &str) -> bool {
    offsets.lines().any(|line| {
        let mut fields = line.split_whitespace();
        fields.next() == Some("boottime") && fields.any(|word| word != "0")
    })
}

/// Refuses a file system that other machines may write to. `real` is `path` without symbolic links.
pub(crate) fn check_filesystem(path: &Path, real: &Path) -> Result<()> {
    // A failed probe only weakens the guarantees.
    let Ok(lock_core::Filesystem::Shared(name)) = lock_core::Filesystem::of(real) else { return Ok(()) };
    let what = format!(
        "is on {name}, which other machines may write to; the sqlite: store needs a local file system \
         because lease expiry uses one machine's clock"
    );
    Err(invalid_file(path, what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boottime_offset_is_detected() {
        assert!(!has_boottime_offset(""));
        assert!(!has_boottime_offset("monotonic  7 0\nboottime  0 0\n"));
        assert!(has_boottime_offset("monotonic  0 0\nboottime  1000 0\n"));
        assert!(has_boottime_offset("boottime  -1 999999999\n"));
        assert!(has_boottime_offset("boottime 0 5"));
    }
}
