//! [`EarlierIds`]: what a name knows about the IDs of [`once_for`](crate::Lock::once_for) that have lost their records.
//!
//! As newer IDs run, an ID passes through these states:
//!
//! | state | stored | a start |
//! |---|---|---|
//! | recorded | its [`RunRecord`] | is skipped or retries |
//! | listed | its digest, with what a retry needs | is skipped or retries |
//! | overflowed | the same, in an [overflow record](super::overflow) | reads that first |
//!
//! The list is part of the job's text, so one write evicts a record and adds its digest. It is stored as the
//! reason of a skipped record, called its *carrier*. An overflow record has a list of the same form.

use std::fmt;

use super::record::{RunOutcome, RunRecord};
use crate::types::fnv::fnv1a;

/// The number of digests that stay in a job's own text. Every run writes them twice, and they take 17 KB. With fewer,
/// a job would need the further calls and privileges for overflow records sooner.
const IDS_KEPT: usize = 1000;

/// The size at which an overflow record takes no further digest. A move may have to unite two of them in one text.
const MAX_OVERFLOW_BYTES: usize = 28_000;

const CARRIER_PERIOD: &str = "(earlier IDs)";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EarlierIds {
    /// Rises with each change, so that a move can tell which store has changed its list.
    version: u32,
    /// In the order in which they lost their records.
    remembered: Vec<Remembered>,
    /// True once further digests may be in the overflow records below this list.
    has_overflowed: bool,
    /// When the last of these runs ended, so that a name with nothing else can be pruned. Older texts lack it.
    last_use_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Remembered {
    pub(super) digest: u64,
    ending: Ending,
    attempt: u32,
}

/// How the last attempt ended. A retry delay counts from `at_s`, in Unix seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Ending {
    Succeeded,
    Abandoned { at_s: u64 },
    Failed { at_s: u64 },
}

pub(super) fn digest_of(id: &str) -> u64 {
    fnv1a(id.bytes())
}

impl EarlierIds {
    pub(in crate::client::jobs) fn is_empty(&self) -> bool {
        self.remembered.is_empty() && !self.has_overflowed
    }

    pub(in crate::client::jobs) fn last_use_ms(&self) -> Option<u64> {
        self.last_use_ms
    }

    /// A record without a host that stands for the evicted one, if this ID is remembered.
    pub(in crate::client::jobs) fn record_of(&self, id: &str) -> Option<RunRecord> {
        let known = self.get(digest_of(id))?;
        let record = match known.ending {
            Ending::Succeeded => RunRecord::without_host(RunOutcome::Succeeded, 0),
            Ending::Failed { at_s } => RunRecord::without_host(RunOutcome::Failed, at_s.saturating_mul(1000)),
            Ending::Abandoned { at_s } => RunRecord::without_host(RunOutcome::Abandoned, at_s.saturating_mul(1000)),
        };
        Some(RunRecord { period: id.to_owned(), attempt: known.attempt, ..record })
    }

    pub(super) fn get(&self, digest: u64) -> Option<Remembered> {
        self.remembered.iter().copied().find(|known| known.digest == digest)
    }

    /// Adds the digest of a record that is being evicted or retired.
    pub(in crate::client::jobs) fn remember(&mut self, run: &RunRecord) {
        // A stored text can have both a digest and a later record of this ID. A success still stands.
        let had_succeeded = self.take(&run.period).is_some_and(|earlier| earlier.has_succeeded());
        let at_s = run.ended_ms().div_ceil(1000);
        let ending = if had_succeeded || run.has_succeeded() {
            Ending::Succeeded
        } else if run.outcome == RunOutcome::Failed {
            Ending::Failed { at_s }
        } else {
            // If it is still running, as after a retirement, its outcome replaces this.
            Ending::Abandoned { at_s }
        };
        self.remembered.push(Remembered { digest: digest_of(&run.period), ending, attempt: run.attempt });
        self.last_use_ms = self.last_use_ms.max(Some(run.last_use_ms()));
        self.note_change();
    }

    /// Adds an entry from another list, unless this one knows as much about its ID.
    pub(super) fn add(&mut self, entry: Remembered) {
        match self.remembered.iter_mut().find(|known| known.digest == entry.digest) {
            Some(known) if known.progress() >= entry.progress() => return,
            Some(known) => *known = entry,
            None => self.remembered.push(entry),
        }
        self.note_change();
    }

    /// Unites the lists of the two stores of a move.
    pub(super) fn merge(one: EarlierIds, other: EarlierIds) -> EarlierIds {
        if one == other {
            return one;
        }
        // The result of a real union has a version that neither store has counted as deleted.
        let (mut merged, other) = if one.version >= other.version { (one, other) } else { (other, one) };
        for entry in other.remembered {
            merged.add(entry);
        }
        if other.has_overflowed {
            merged.mark_overflowed();
        }
        merged.last_use_ms = merged.last_use_ms.max(other.last_use_ms);
        merged
    }

    /// Removes an ID, and returns its [record](EarlierIds::record_of).
    pub(in crate::client::jobs) fn take(&mut self, id: &str) -> Option<RunRecord> {
        let record = self.record_of(id)?;
        let digest = digest_of(id);
        self.remembered.retain(|known| known.digest != digest);
        self.note_change();
        Some(record)
    }

    /// Removes the digest that stands for this run without an outcome. Returns false if there is none.
    pub(in crate::client::jobs) fn take_unfinished(&mut self, run: &RunRecord) -> bool {
        let ending = Ending::Abandoned { at_s: run.started_ms.div_ceil(1000) };
        let unfinished = Remembered { digest: digest_of(&run.period), ending, attempt: run.attempt };
        self.remembered.contains(&unfinished) && self.take(&run.period).is_some()
    }

    fn note_change(&mut self) {
        self.version = self.version.saturating_add(1);
    }
}

/// Overflow.
impl EarlierIds {
    pub(super) fn has_overflowed(&self) -> bool {
        self.has_overflowed
    }

    /// For a job's own list, also true if a start may have been interrupted before it could mark the first overflow.
    pub(in crate::client::jobs) fn may_have_overflowed(&self) -> bool {
        self.has_overflowed || self.remembered.len() > IDS_KEPT
    }

    /// Removes the oldest entries beyond the limit of a job's own list, and returns them.
    pub(super) fn take_excess(&mut self) -> Vec<Remembered> {
        let count = self.remembered.len().saturating_sub(IDS_KEPT);
        if count > 0 {
            self.has_overflowed = true;
            self.note_change();
        }
        self.remembered.drain(..count).collect()
    }

    /// Adds entries to the list of an overflow record. Returns those that belong in the records below it.
    pub(super) fn fill(&mut self, entries: Vec<Remembered>, last_use_ms: Option<u64>) -> Vec<Remembered> {
        let version = self.version;
        let mut bytes: usize = self.remembered.iter().map(Remembered::stored_bytes).sum();
        let mut passed_on = Vec::new();
        for entry in entries {
            if self.get(entry.digest).is_some() {
                self.add(entry);
            } else if self.has_overflowed || bytes >= MAX_OVERFLOW_BYTES {
                self.mark_overflowed();
                passed_on.push(entry);
            } else {
                bytes += entry.stored_bytes();
                self.add(entry);
            }
        }
        if self.version != version {
            self.last_use_ms = self.last_use_ms.max(last_use_ms);
        }
        passed_on
    }

    fn mark_overflowed(&mut self) {
        if !self.has_overflowed {
            self.has_overflowed = true;
            self.note_change();
        }
    }
}

/// The stored form: `OVERFLOWED;;ENTRIES`, with spaces between the entries.
impl EarlierIds {
    /// Returns `None` if there is nothing to store.
    pub(super) fn carrier(&self) -> Option<RunRecord> {
        if self.is_empty() {
            return None;
        }
        let remembered: Vec<_> = self.remembered.iter().map(Remembered::to_string).collect();
        Some(RunRecord {
            period: CARRIER_PERIOD.to_owned(),
            attempt: self.version,
            reason: format!("{};;{}", u8::from(self.has_overflowed), remembered.join(" ")),
            ..RunRecord::without_host(RunOutcome::Skipped, self.last_use_ms.unwrap_or(0))
        })
    }

    /// Removes the carrier from `runs`, and returns its list. Returns `None` if that is damaged.
    pub(super) fn take_from(runs: &mut Vec<RunRecord>) -> Option<EarlierIds> {
        let is_carrier = |run: &RunRecord| run.outcome == RunOutcome::Skipped && run.period == CARRIER_PERIOD;
        let Some(position) = runs.iter().position(is_carrier) else { return Some(EarlierIds::default()) };
        let carrier = runs.remove(position);
        let (overflowed, lists) = carrier.reason.split_once(';')?;
        // In older texts, the front is the number of forgotten digests, and the middle is a sample of them.
        let (_, remembered) = lists.split_once(';')?;
        Some(EarlierIds {
            version: carrier.attempt,
            remembered: remembered.split_terminator(' ').map(Remembered::parse).collect::<Option<_>>()?,
            has_overflowed: overflowed.parse::<u64>().ok()? > 0,
            last_use_ms: Some(carrier.started_ms).filter(|time_ms| *time_ms > 0),
        })
    }
}

fn parse_digest(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

impl Remembered {
    /// Orders the entries of one ID. A success always stands.
    fn progress(&self) -> (bool, u32, Ending) {
        (self.ending == Ending::Succeeded, self.attempt, self.ending)
    }

    fn stored_bytes(&self) -> usize {
        self.to_string().len() + 1
    }

    fn parse(text: &str) -> Option<Remembered> {
        let Some((digest, details)) = text.split_once(':') else {
            return Some(Remembered { digest: parse_digest(text)?, ending: Ending::Succeeded, attempt: 1 });
        };
        let (attempt, ending) = details.split_once(':')?;
        let ending = match ending.split_at_checked(1)? {
            ("s", "") => Ending::Succeeded,
            ("f", time) => Ending::Failed { at_s: time.parse().ok()? },
            ("a", time) => Ending::Abandoned { at_s: time.parse().ok()? },
            _ => return None,
        };
        Some(Remembered { digest: parse_digest(digest)?, ending, attempt: attempt.parse().ok()? })
    }
}

impl fmt::Display for Remembered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Remembered { digest, ending, attempt } = *self;
        match ending {
            Ending::Succeeded if attempt == 1 => write!(f, "{digest:016x}"),
            Ending::Succeeded => write!(f, "{digest:016x}:{attempt}:s"),
            Ending::Failed { at_s } => write!(f, "{digest:016x}:{attempt}:f{at_s}"),
            Ending::Abandoned { at_s } => write!(f, "{digest:016x}:{attempt}:a{at_s}"),
        }
    }
}
