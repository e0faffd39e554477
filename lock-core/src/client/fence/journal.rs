//! [`Journal`]: the append-only records of a fence's file.
//!
//! A damaged file is refused. The exceptions are a truncated file, and up to 1.5 kB of zeros at its end, which look
//! like an interrupted write.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, ErrorKind as Io, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::access::copy_access;
use super::file_error::{OpenError, io_error, missing, rolled_back};
use super::file_lock::{FileLock, open_for_locking};
use super::format::{HEADER, KIND, check_version, line, parse, unreadable};
use super::highest::{HighestTokens, Record};
use super::path::{check_single_path, fresh_file, is_same, metadata, sync_directory, with_suffix};
use crate::kit::filesystem::Filesystem;
use crate::types::{Error, Result};

/// Maximum length of an appended record, and so of a torn one. It fits the longest name with a realm
/// of 400 bytes; a longer record is stored by a rewrite.
const MAX_APPEND_BYTES: usize = 1536;
/// Limit on the memory for one line of a damaged file.
const MAX_LINE_BYTES: u64 = 16 << 20;

/// The records read so far, and the position where they end.
pub(super) struct Journal {
    file: File,
    /// True if this user may write to the file.
    pub(super) is_writable: bool,
    pub(super) tokens: HighestTokens,
    /// Position of the next record.
    end: u64,
    /// Number of records, including outdated ones.
    pub(super) lines: usize,
    /// The value of `lines` when a rewrite last failed, so that not every record tries again.
    pub(super) lines_at_failed_rewrite: usize,
    /// True if the file ends at `end`. Otherwise it is rewritten or repaired before the next record.
    pub(super) clean: bool,
    /// The last record and its position, if it was read from the file: its writer may have failed
    /// to sync it. Each writer syncs the records before its own.
    unsynced: Option<UnsyncedLine>,
    /// True if this handle has synced the file's directory entry.
    is_entry_synced: bool,
}

#[derive(Default)]
struct UnsyncedLine {
    at: u64,
    bytes: Vec<u8>,
}

impl Journal {
    pub(super) fn open(path: &Path) -> Result<Journal, OpenError> {
        let open = |error: io::Error| match error.kind() {
            Io::NotFound => OpenError::Missing,
            _ => OpenError::Other(io_error("open", path, error)),
        };
        let found = fs::metadata(path).map_err(open)?;
        if !found.is_file() {
            return Err(OpenError::Other(Error::invalid_config(format!(
                "{} is not a regular file; give the path of a fence file",
                path.display()
            ))));
        }
        check_single_path(path, &found)?;
        let opened = OpenOptions::new().read(true).write(true).open(path);
        let (file, is_writable) = match opened {
            // Reading is enough to show the fence.
            Err(error) if matches!(error.kind(), Io::PermissionDenied | Io::ReadOnlyFilesystem) => {
                (File::open(path).map_err(open)?, false)
            }
            file => (file.map_err(open)?, true),
        };
        Ok(Journal::of(file, is_writable, path)?)
    }

    fn of(file: File, is_writable: bool, path: &Path) -> Result<Journal> {
        let mut start = Vec::new();
        (&file).take(KIND.len() as u64 + 20).read_to_end(&mut start).map_err(|error| io_error("read", path, error))?;
        check_version(&start, path)?;
        let (tokens, end) = (HighestTokens::default(), HEADER.len() as u64);
        let mut journal = Journal {
            file,
            is_writable,
            tokens,
            end,
            lines: 0,
            lines_at_failed_rewrite: 0,
            clean: true,
            unsynced: None,
            is_entry_synced: false,
        };
        journal.read_new_records(path)?;
        Ok(journal)
    }

    /// Writes a new file and renames it over the one at `path`. `file_lock` locks the new file
    /// before the rename.
    pub(super) fn write(path: &Path, tokens: &HighestTokens, file_lock: &FileLock) -> Result<Journal> {
        let failed = |error| io_error("write", path, error);
        let mut text = HEADER.to_owned();
        let mut lines = 0;
        for record in tokens.records() {
            text.push_str(&line(&record));
            lines += 1;
        }
        let fresh = with_suffix(path, ".new");
        match fs::remove_file(&fresh) {
            Err(error) if error.kind() != Io::NotFound => return Err(failed(error)),
            _ => {}
        }
        let file = fresh_file(&fresh).map_err(failed)?;
        let replace = || -> io::Result<File> {
            copy_access(path, &file)?;
            file.write_all_at(text.as_bytes(), 0)?;
            file.sync_all()?;
            let lock = open_for_locking(&fresh)?;
            lock.try_lock()?;
            fs::rename(&fresh, path)?;
            Ok(lock)
        };
        let lock = replace().map_err(|error| {
            // In a sticky directory, no other user could remove it.
            let _ = fs::remove_file(&fresh);
            failed(error)
        })?;
        file_lock.move_to(lock);
        sync_directory(path, &file).map_err(failed)?;
        let (tokens, end) = (tokens.clone(), text.len() as u64);
        Ok(Journal {
            file,
            is_writable: true,
            tokens,
            end,
            lines,
            lines_at_failed_rewrite: 0,
            clean: true,
            unsynced: None,
            is_entry_synced: true,
        })
    }

    /// Makes the file end with a complete record, after a rewrite has failed. The caller holds the file lock.
    pub(super) fn repair_in_place(&mut self, path: &Path) -> Result<()> {
        let failed = |error| io_error("write", path, error);
        // The rewrite may have replaced the file, and a failed append may have left a complete record.
        self.catch_up(path)?;
        self.repair_tail().map_err(failed)?;
        self.read_new_records(path)?;
        self.sync(path).map_err(failed)
    }

    /// Removes a torn write. A record that lacks only its newline is completed, because readers have counted it.
    fn repair_tail(&self) -> io::Result<()> {
        let mut tail = Vec::new();
        ReadAt { file: &self.file, at: self.end }.read_to_end(&mut tail)?;
        if tail.is_empty() {
            return Ok(());
        }
        let written = tail.split(|byte| *byte == 0).next().unwrap_or_default();
        let is_complete = parse(written).is_some();
        let length = if is_complete { self.end + written.len() as u64 } else { self.end };
        self.file.set_len(length)?;
        // Otherwise a crash could mix the old tail with the next write.
        self.file.sync_all()?;
        if is_complete {
            self.file.write_all_at(b"\n", length)?;
        }
        Ok(())
    }

    /// Syncs the records of other writers. They may have been killed before their sync, or it may
    /// have failed.
    pub(super) fn sync(&mut self, path: &Path) -> io::Result<()> {
        if !self.is_entry_synced {
            // The first record implies that the directories above are on disk.
            if self.lines == 0 {
                Filesystem::sync_directories(path)?;
            }
            sync_directory(path, &self.file)?;
            self.is_entry_synced = true;
        }
        if let Some(unsynced) = &self.unsynced {
            // After a failed sync Linux marks the pages clean, and the next sync would skip them.
            if self.is_writable {
                self.file.write_all_at(&unsynced.bytes, unsynced.at)?;
            }
            self.file.sync_data()?;
            self.unsynced = None;
        }
        Ok(())
    }

    /// True if a torn write of this record can be distinguished from corruption.
    pub(super) fn can_append(&self, record: &Record) -> bool {
        self.clean && line(record).len() <= MAX_APPEND_BYTES
    }

    /// Appends a record and syncs it to disk.
    pub(super) fn append(&mut self, record: Record) -> io::Result<()> {
        let line = line(&record);
        // After a failed write or sync, the contents beyond `end` are unknown, and a second sync may not report
        // the failure.
        self.clean = false;
        self.file.write_all_at(line.as_bytes(), self.end)?;
        self.file.sync_data()?;
        self.clean = true;
        self.end += line.len() as u64;
        self.lines += 1;
        self.tokens.apply(record);
        Ok(())
    }

    /// Reads the records that others have written since.
    pub(super) fn catch_up(&mut self, path: &Path) -> Result<()> {
        let now = metadata(path)?;
        // The open file keeps its inode number from being reused.
        if is_same(&now, &self.file.metadata().map_err(|error| io_error("read", path, error))?) {
            return match now.len() {
                len if len < self.end => Err(rolled_back(path)),
                len if len == self.end => Ok(()),
                _ => self.read_new_records(path),
            };
        }
        let journal = Journal::open(path).map_err(|error| missing(error, path))?;
        if !journal.tokens.includes(&self.tokens) {
            return Err(rolled_back(path));
        }
        *self = journal;
        Ok(())
    }

    /// Reads from `end`. A torn write at the very end is ignored: its pass was never issued. Any other invalid line is
    /// corruption.
    fn read_new_records(&mut self, path: &Path) -> Result<()> {
        let failed = |error| io_error("read", path, error);
        let mut left = self.file.metadata().map_err(failed)?.len().saturating_sub(self.end);
        let file = self.file.try_clone().map_err(failed)?;
        let mut lines = BufReader::with_capacity(1 << 16, ReadAt { file: &file, at: self.end }.take(left));
        self.clean = true;
        let mut line = Vec::new();
        while left > 0 {
            line.clear();
            let length = (&mut lines).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).map_err(failed)? as u64;
            if length == 0 {
                // Opening takes no lock, so a writer may just have removed a torn write.
                break;
            }
            left -= length;
            let is_last = left == 0;
            match Line::classify(&line, is_last) {
                Line::Complete(record) => {
                    self.apply_read(record, &line);
                    self.end += length;
                }
                Line::Torn(record) => {
                    if let Some(record) = record {
                        self.apply_read(record, &line);
                    }
                    self.clean = false;
                    break;
                }
                Line::Unreadable(text) => return Err(unreadable(text, path, self.end)),
            }
        }
        Ok(())
    }

    /// Applies the record of the `line` that begins at `end`, and remembers to sync it.
    fn apply_read(&mut self, record: Record, line: &[u8]) {
        self.tokens.apply(record);
        self.lines += 1;
        // The buffer is reused, because a file can have millions of lines.
        let unsynced = self.unsynced.get_or_insert_default();
        unsynced.at = self.end;
        line.clone_into(&mut unsynced.bytes);
    }
}

/// What one line of the file contains.
enum Line<'a> {
    Complete(Record),
    /// An append that was interrupted. It has a record if only the newline is missing.
    Torn(Option<Record>),
    /// This text is damaged, or is from a newer version.
    Unreadable(&'a [u8]),
}

impl<'a> Line<'a> {
    /// `line` includes its newline, if it has one. Only the last line of a file can be torn.
    fn classify(line: &'a [u8], is_last: bool) -> Line<'a> {
        let text = line.strip_suffix(b"\n").unwrap_or(line);
        // Records contain no NUL, but a file that was extended before its data reached the disk does.
        let looks_torn = is_last && (!line.ends_with(b"\n") || text.contains(&0));
        if !looks_torn {
            return match parse(text) {
                Some(record) => Line::Complete(record),
                None => Line::Unreadable(text),
            };
        }

        // Only one record is in flight at a time. So zeros have destroyed synced data if the line is longer than one
        // record, or if a whole record follows them.
        if line.len() > MAX_APPEND_BYTES {
            return Line::Unreadable(text);
        }
        if let Some(last_zero) = text.iter().rposition(|byte| *byte == 0)
            && parse(&text[last_zero + 1..]).is_some()
        {
            return Line::Unreadable(text);
        }

        let padding = text.iter().rev().take_while(|byte| **byte == 0).count();
        let written = &text[..text.len() - padding];
        if let Some(record) = parse(written) {
            return Line::Torn(Some(record));
        }
        // A complete record with a damaged newline is not a torn write: its pass was issued.
        if let Some((_newline, record)) = written.split_last()
            && parse(record).is_some()
        {
            return Line::Unreadable(written);
        }
        Line::Torn(None)
    }
}

/// Reads a file from an offset.
struct ReadAt<'f> {
    file: &'f File,
    at: u64,
}

impl Read for ReadAt<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.at)?;
        self.at += read as u64;
        Ok(read)
    }
}
