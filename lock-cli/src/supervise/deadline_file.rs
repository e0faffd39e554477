//! Passes a command's deadline to nested runs. [`DeadlineFile`] writes it, and [`OuterDeadline`] reads it.
//!
//! A nested run thus stops in time even if both processes of the enclosing run are killed. It kills its command before
//! the enclosing run would kill both, which leaves it time to release its lock. That margin is at most 500 ms, and halves
//! at each further level, so that deep nesting does not use up the outer lease. An inner lock that is not released within
//! it expires after its TTL.

use std::cell::Cell;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use super::boot_time;

/// The variable that names the file.
const VARIABLE: &str = "LEASEHOLD_DEADLINE";

/// The file name prefix in the temporary directory.
const PREFIX: &str = "leasehold-deadline-";

/// A file with the current deadline of a command, for a nested `leasehold run`. It is an in-memory file if `/proc` can
/// provide a path to one, and otherwise in the temporary directory.
///
/// Its single line contains the holder, the lead time and the deadline, in nanoseconds on the boot-time clock. The
/// deadline is written twice, so that a reader can detect a torn write.
#[derive(Debug)]
pub(crate) struct DeadlineFile {
    file: File,
    path: PathBuf,
    holder: String,
    lead: u64,
}

impl DeadlineFile {
    /// Creates the file for the holder in the environment. Returns `None` if that fails.
    pub(crate) fn new(lead: u64) -> Option<DeadlineFile> {
        let holder = holder()?;
        let (file, path) = in_memory().or_else(temporary)?;
        Some(DeadlineFile { file, path, holder, lead })
    }

    /// The variable for the environment of the command.
    pub(crate) fn variable(&self) -> (&'static str, OsString) {
        (VARIABLE, self.path.clone().into())
    }

    pub(crate) fn write(&self, until: u64) {
        let line = format!("{} {:020} {until:020} {until:020}\n", self.holder, self.lead);
        let _ = self.file.write_all_at(line.as_bytes(), 0);
    }
}

impl Drop for DeadlineFile {
    fn drop(&mut self) {
        if is_temporary(&self.path) {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// The deadline of the enclosing `leasehold run`.
#[derive(Debug)]
pub(crate) struct OuterDeadline {
    file: File,
    lead: u64,
    known: Cell<u64>,
}

impl OuterDeadline {
    /// Opens the file named in the environment, if it exists and belongs to the environment's holder. A command that
    /// deliberately outlives the outer lease still has the variable.
    pub(crate) fn from_env() -> Option<OuterDeadline> {
        OuterDeadline::open(&std::env::var_os(VARIABLE)?, &holder()?)
    }

    fn open(path: &OsStr, holder: &str) -> Option<OuterDeadline> {
        let path = Path::new(path);
        if !path.starts_with("/proc") && !is_temporary(path) {
            return None;
        }
        let file = File::open(path).ok()?;
        let outer = OuterDeadline::from_file(file)?;
        let line = read(&outer.file)?;
        if line.holder != holder {
            return None;
        }
        Some(outer)
    }

    /// Wraps a file that another process has opened.
    pub(crate) fn from_file(file: File) -> Option<OuterDeadline> {
        let Line { lead, until, .. } = read(&file)?;
        Some(OuterDeadline { file, lead, known: Cell::new(until) })
    }

    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Returns the current deadline, or the last known one if the outer process was killed.
    pub(crate) fn until(&self) -> u64 {
        if let Some(line) = read(&self.file) {
            self.known.set(line.until);
        }
        self.known.get()
    }

    /// Time between SIGTERM and the deadline.
    pub(crate) fn lead(&self) -> u64 {
        self.lead
    }
}

fn holder() -> Option<String> {
    std::env::var("LEASEHOLD_HOLDER").ok().filter(|holder| !holder.contains(' '))
}

struct Line {
    holder: String,
    lead: u64,
    until: u64,
}

/// Reads the line, retrying after a torn read.
fn read(file: &File) -> Option<Line> {
    (0..3).find_map(|_| read_once(file))
}

fn read_once(file: &File) -> Option<Line> {
    let mut bytes = [0; 256];
    let length = file.read_at(&mut bytes, 0).ok()?;
    let text = std::str::from_utf8(&bytes[..length]).ok()?;
    let fields: Vec<_> = text.trim_end().split(' ').collect();
    let [holder, lead, until, again] = fields[..] else { return None };
    if until != again {
        // The read overlapped a write.
        return None;
    }
    Some(Line { holder: holder.to_owned(), lead: lead.parse().ok()?, until: until.parse().ok()? })
}

#[cfg(any(target_os = "linux", target_os = "android"))]
fn in_memory() -> Option<(File, PathBuf)> {
    use std::os::fd::AsRawFd as _;

    let file = rustix::fs::memfd_create("leasehold-deadline", rustix::fs::MemfdFlags::CLOEXEC).ok()?;
    let path = PathBuf::from(format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()));
    if !path.exists() {
        return None;
    }
    Some((file.into(), path))
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
fn in_memory() -> Option<(File, PathBuf)> {
    None
}

/// `tempfile` would need as much code to set the prefix and to keep the file.
fn temporary() -> Option<(File, PathBuf)> {
    let name = format!("{PREFIX}{}-{}", std::process::id(), boot_time::now());
    let path = std::path::absolute(std::env::temp_dir().join(name)).ok()?;
    let file = File::options().write(true).create_new(true).mode(0o600).open(&path).ok()?;
    Some((file, path))
}

fn is_temporary(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(PREFIX.as_bytes()))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn reader_sees_the_current_deadline_of_its_holder() {
        check(in_memory().unwrap());
    }

    #[test]
    fn temporary_file_behaves_like_a_memfd() {
        check(temporary().unwrap());
    }

    fn check((file, path): (File, PathBuf)) {
        let deadline = DeadlineFile { file, path, holder: "abc".to_owned(), lead: 3 };
        let path = deadline.variable().1;
        assert!(OuterDeadline::open(&path, "abc").is_none(), "nothing was written yet");
        deadline.write(7);
        assert!(OuterDeadline::open(&path, "abd").is_none());
        let outer = OuterDeadline::open(&path, "abc").unwrap();
        assert_eq!((outer.lead(), outer.until()), (3, 7));
        deadline.write(u64::MAX);
        assert_eq!(outer.until(), u64::MAX);
        deadline.write(9);
        deadline.file.write_all_at(b"abc 00000000000000000003 1", 0).unwrap();
        assert_eq!(outer.until(), u64::MAX, "a torn line was accepted");
        drop(deadline);
        assert!(OuterDeadline::open(&path, "abc").is_none());
    }
}
