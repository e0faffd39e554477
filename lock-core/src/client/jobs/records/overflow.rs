//! The overflow records of a job, which keep the digests of its IDs beyond the newest thousand.
//!
//! They form a tree below the job's own text, in which a digest selects one path. The digest is stored in the first
//! record of its path that had room, and stays there. A full record is marked, and a reader follows the path until it
//! meets one that is not. Two levels take about six million IDs.
//!
//! A store changes only one text at a time, so the order of the calls keeps every digest in sight:
//!
//! - A digest is written to the tree before the write that removes it from the job's text, and a reader reads that text
//!   first. After a crash in between, it is in both, and the next start finds it already copied.
//! - A record is marked as full before anything is written below it.
//! - A start's write requires that the job's text is unchanged since before it read the tree.
//!
//! Adding a digest is always safe, so those writes do not depend on the lease.

use std::collections::BTreeMap;

use super::earlier_ids::{EarlierIds, Remembered, digest_of};
use super::format::{self, Contents};
use super::log::RunLog;
use super::merged;
use super::overflow_name::{MAX_DEPTH, name_of};
use crate::client::locks::Locks;
use crate::types::{Error, ErrorExt as _, ErrorKind, LockName, Result};

impl RunLog {
    fn overflow_record(&self, name: LockName) -> RunLog {
        RunLog { engine: self.engine.clone(), name }
    }

    /// Adds what the overflow records know about this ID to `contents`, which were read before.
    pub(super) async fn look_up(&self, id: &str, contents: &mut Contents) -> Result<()> {
        if !contents.earlier_ids.may_have_overflowed() {
            return Ok(());
        }
        // Any other outcome may be outdated, if the name has run separately in the two stores of a move.
        let listed = contents.earlier_ids.record_of(id);
        if contents.runs.iter().chain(&listed).any(|run| run.period == id && run.has_succeeded()) {
            return Ok(());
        }
        let digest = digest_of(id);
        for depth in 1..=MAX_DEPTH {
            let record = self.overflow_record(name_of(&self.name, digest, depth));
            let stored = record.read_stored().await.map_err(|error| self.explain_denial(error))?;
            let ids = format::decode_stored(&record.name, stored.as_ref())?.earlier_ids;
            if let Some(entry) = ids.get(digest) {
                contents.earlier_ids.add(entry);
            }
            if !ids.has_overflowed() {
                break;
            }
        }
        Ok(())
    }

    /// Copies the oldest digests to the overflow records, and removes them from `contents`. Returns false if another
    /// writer came first; `contents` must then not be stored.
    pub(super) async fn move_excess(&self, contents: &mut Contents) -> Result<bool> {
        let last_use_ms = contents.earlier_ids.last_use_ms();
        let mut entries = contents.earlier_ids.take_excess();
        for depth in 1..=MAX_DEPTH {
            let mut by_record: BTreeMap<LockName, Vec<Remembered>> = BTreeMap::new();
            for entry in entries.drain(..) {
                by_record.entry(name_of(&self.name, entry.digest, depth)).or_default().push(entry);
            }
            for (name, arrivals) in by_record {
                let filled = self.overflow_record(name).try_fill(arrivals, last_use_ms).await;
                let Some(passed_on) = filled.map_err(|error| self.explain_denial(error))? else { return Ok(false) };
                entries.extend(passed_on);
            }
        }
        // Only 16 digests share a whole path, so they cannot fill its last record.
        if !entries.is_empty() {
            let text = format!("the earlier IDs of \"{}\" are damaged; delete them in the store", self.name);
            return Err(Error::unexpected_reply(text));
        }
        Ok(true)
    }

    /// Returns the entries for which this overflow record has no room, or `None` if another writer came first.
    async fn try_fill(&self, entries: Vec<Remembered>, last_use_ms: Option<u64>) -> Result<Option<Vec<Remembered>>> {
        let stored = self.read_stored().await?;
        let before = format::decode_stored(&self.name, stored.as_ref())?;
        let mut contents = before.clone();
        let passed_on = contents.earlier_ids.fill(entries, last_use_ms);
        if contents != before && !self.replace_stored(None, stored, format::encode(&contents)).await? {
            return Ok(None);
        }
        Ok(Some(passed_on))
    }

    /// Removes an ID from every overflow record of its path.
    pub(in crate::client::jobs) async fn clear_overflowed(&self, id: &str) -> Result<()> {
        let change = |contents: &mut Contents| {
            contents.earlier_ids.take(id);
            contents.earlier_ids.has_overflowed()
        };
        for depth in 1..=MAX_DEPTH {
            let record = self.overflow_record(name_of(&self.name, digest_of(id), depth));
            let has_overflowed = record.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await?;
            if !has_overflowed {
                break;
            }
        }
        Ok(())
    }

    /// Deletes this overflow record, whose job is gone. Returns false if it has been used since the cutoff.
    pub(in crate::client::jobs) async fn prune_overflow_record(&self, cutoff_ms: u64) -> Result<bool> {
        let seen = self.read_contents().await?;
        if seen.is_empty() {
            merged::forget_old(self, &seen, cutoff_ms).await?;
            return Ok(true);
        }
        let change = |contents: &mut Contents| {
            if contents.earlier_ids.last_use_ms() <= Some(cutoff_ms) {
                contents.earlier_ids = EarlierIds::default();
            }
            contents.earlier_ids.is_empty()
        };
        self.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await
    }

    /// A role may allow only the job's own name. The start then fails, because it could otherwise repeat an ID.
    fn explain_denial(&self, error: Error) -> Error {
        if error.kind() != ErrorKind::Denied {
            return error;
        }
        let text = format!(
            "\"{}\" has over 1,000 IDs, and keeps the older ones under further names that begin with its own; allow \
             access to those: {error}",
            self.name
        );
        Error::refused(ErrorKind::Denied, text).with_source(error)
    }
}
