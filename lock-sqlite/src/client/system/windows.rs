//! The identity, the clock and the supported volumes of Windows.

use std::io;
use std::path::Path;

use lock_core::{Fact, Fault, Result};
use winsafe::{HKEY, RegistryValue, co};

use super::checks::checked_boot_id;
use crate::error::invalid_file;

/// Windows documents no boot ID, so the machine's ID takes its place. A file notices a reboot by the clock instead.
pub(crate) fn boot_id() -> Result<String> {
    checked_boot_id("the registry value MachineGuid", "allow this user to read it", machine_guid())
}

/// The machine's identity across boots.
pub(crate) fn machine_id() -> Option<String> {
    machine_guid().ok()
}

fn machine_guid() -> Result<String, co::ERROR> {
    const KEY: &str = r"SOFTWARE\Microsoft\Cryptography";

    // Without the second flag, a 32-bit program would read another part of the registry.
    let flags = co::RRF::RT_REG_SZ | co::RRF::SUBKEY_WOW6464KEY;
    match HKEY::LOCAL_MACHINE.RegGetValue(Some(KEY), Some("MachineGuid"), flags)? {
        RegistryValue::Sz(guid) => Ok(guid),
        _ => Err(co::ERROR::INVALID_DATA),
    }
}

/// The performance counter, in nanoseconds. All processes share it, and it counts while the machine is suspended.
pub(crate) fn boot_time() -> i64 {
    let ticks = winsafe::QueryPerformanceCounter().expect("BUG: every Windows that Rust supports has this counter");
    let per_second = winsafe::QueryPerformanceFrequency().expect("BUG: the counter has a frequency");
    let nanos = i128::from(ticks) * 1_000_000_000 / i128::from(per_second);
    i64::try_from(nanos).unwrap_or(i64::MAX)
}

/// Refuses network shares and unjournaled volumes. `real` is `path` without links or mapped drives.
pub(crate) fn check_filesystem(path: &Path, real: &Path) -> Result<()> {
    let refusal = |what: String| invalid_file(path, format!("{what}; move it to a fixed, local NTFS or ReFS volume"));
    let failed = |error| refusal(format!("is on a volume that cannot be inspected: {}", io_error(error)));

    let volume = winsafe::GetVolumePathName(&real.to_string_lossy()).map_err(failed)?;
    if winsafe::GetDriveType(Some(&volume)) != co::DRIVE::FIXED {
        return Err(refusal(format!("is on {volume}, which is not a fixed disk")));
    }
    let mut name = String::new();
    winsafe::GetVolumeInformation(Some(&volume), None, None, None, None, Some(&mut name)).map_err(failed)?;
    match name.as_str() {
        "NTFS" | "ReFS" => Ok(()),
        _ => Err(refusal(format!("is on {name}"))),
    }
}

/// The fact `filesystem`. It is unknown, because the store has run only under Wine, which cannot show a power loss.
pub(crate) fn durability(_path: &Path) -> Fact {
    let remedy = "declare durable=true if the disk keeps synced data";
    Fact::unknown("filesystem", "surviving a power loss is untested on Windows", remedy).protects(Fault::PowerLoss)
}

/// The space that this user has left on the volume of `path`.
pub(crate) fn free_bytes(path: &Path) -> io::Result<u64> {
    let mut directory = dunce::canonicalize(path)?;
    directory.pop();
    let mut free = 0;
    winsafe::GetDiskFreeSpaceEx(Some(&directory.to_string_lossy()), Some(&mut free), None, None).map_err(io_error)?;
    Ok(free)
}

/// Does nothing. SQLite syncs no directory on Windows either, and leaves new entries to the volume's journal.
pub(crate) fn sync_directories(_path: &Path) -> Result<()> {
    Ok(())
}

fn io_error(error: co::ERROR) -> io::Error {
    io::Error::from_raw_os_error(error.raw().cast_signed())
}
