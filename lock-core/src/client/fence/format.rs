//! Format of a fence's file: a line with the version, then one record per line.

use std::path::Path;

use super::highest::Record;
use crate::types::{Error, Result};

/// Start of the first line, before the version.
pub(super) const KIND: &str = "leasehold fence ";
pub(super) const HEADER: &str = "leasehold fence 1\n";

/// A record as a line.
pub(super) fn line(record: &Record) -> String {
    let json = serde_json::to_string(record).expect("BUG: a record has strings and numbers only");
    format!("{:08x} {json}\n", crc32fast::hash(json.as_bytes()))
}

pub(super) fn parse(line: &[u8]) -> Option<Record> {
    serde_json::from_str(checked(line)?).ok()
}

/// The JSON of a line whose checksum is correct.
fn checked(line: &[u8]) -> Option<&str> {
    let (sum, json) = std::str::from_utf8(line).ok()?.split_once(' ')?;
    let sum = (sum.len() == 8).then(|| u32::from_str_radix(sum, 16).ok())??;
    (sum == crc32fast::hash(json.as_bytes())).then_some(json)
}

/// The error for a line at byte `at` that does not parse.
pub(super) fn unreadable(line: &[u8], path: &Path, at: u64) -> Error {
    let path = path.display();
    Error::invalid_config(match checked(line) {
        Some(_) => format!(
            "the fence file {path} has a record from a newer version at byte {at}; keep the file and upgrade leasehold"
        ),
        None => format!(
            "the fence file {path} is damaged at byte {at}; stop all lock holders, remove the file, and raise a new \
             fence to the store's current tokens (do not restore a backup, which would admit stale tokens)"
        ),
    })
}

pub(super) fn check_version(start: &[u8], path: &Path) -> Result<()> {
    if start.starts_with(HEADER.as_bytes()) {
        return Ok(());
    }
    let path = path.display();
    let version = start.strip_prefix(KIND.as_bytes()).and_then(|rest| rest.split(|byte| *byte == b'\n').next());
    let version = version.and_then(|version| std::str::from_utf8(version).ok()?.parse::<u32>().ok());
    Err(Error::invalid_config(match version.filter(|version| *version != 1) {
        Some(version) => {
            format!("the fence file {path} has format {version}, but this version reads format 1; upgrade leasehold")
        }
        None if start.is_empty() => format!(
            "{path} is empty and may be a fence file that lost its tokens; remove it if it was never used as a fence"
        ),
        None => format!("{path} is not a fence file (its first line is not {:?}); check the path", HEADER.trim_end()),
    }))
}
