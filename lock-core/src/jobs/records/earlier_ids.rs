//! [`EarlierIds`]: what a name knows about the IDs of [`once_for`](crate::Lock::once_for) that have lost their records.
//!
//! As newer IDs run, an ID passes through these states:
//!
//! | state | stored | a start |
//! |---|---|---|
//! | recorded | its [`RunRecord`] | is skipped or retries |
//! | remembered | its digest, with what a retry needs | is skipped or retries |
//! | forgotten | nothing, except for a small sample of digests | runs, and warns if it is in the sample |
//!
//! The list is part of the job's text, so one write evicts a record and adds its digest. It is stored as the
//! reason of a skipped record, called its *carrier*. 0.1.9 looks for it only there, and would otherwise repeat the IDs.

use std::fmt;

use super::record::{RunOutcome, RunRecord};
use crate::types::fnv::fnv1a;

/// The number of digests that a name keeps. Every run writes them twice, and they take 17 KB.
pub(in crate::jobs) const IDS_KEPT: usize = 1000;

const CARRIER_PERIOD: &str = "(earlier IDs)";

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EarlierIds {
    /// Rises with each change. It comes first, so that the later of two lists is the greater.
    version: u32,
    /// In the order in which they lost their records.
    remembered: Vec<Remembered>,
    forgotten_count: u64,
    /// The *n*th forgotten digest goes into slot `n.trailing_zeros()`, so slot *k* keeps one for 2^(k+1) evictions.
    /// However long a loop over too many IDs is, some slot therefore lasts until its next pass.
    sample: Vec<u64>,
    /// When the last of these runs ended, so that a name with nothing else can be pruned. 0.1.9 does not keep it.
    last_use_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Remembered {
    digest: u64,
    ending: Ending,
    attempt: u32,
}

/// How the last attempt ended. A retry delay counts from `at_s`, in Unix seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Ending {
    Succeeded,
    Failed { at_s: u64 },
    Abandoned { at_s: u64 },
}

fn digest_of(id: &str) -> u64 {
    fnv1a(id.bytes())
}

impl EarlierIds {
    pub(in crate::jobs) fn is_empty(&self) -> bool {
        self.remembered.is_empty() && self.sample.is_empty()
    }

    pub(in crate::jobs) fn last_use_ms(&self) -> Option<u64> {
        self.last_use_ms
    }

    /// A record without a host that stands for the evicted one, if this ID is remembered.
    pub(in crate::jobs) fn record_of(&self, id: &str) -> Option<RunRecord> {
        let digest = digest_of(id);
        let known = self.remembered.iter().find(|known| known.digest == digest)?;
        let record = match known.ending {
            Ending::Succeeded => RunRecord::without_host(RunOutcome::Succeeded, 0),
            Ending::Failed { at_s } => RunRecord::without_host(RunOutcome::Failed, at_s.saturating_mul(1000)),
            Ending::Abandoned { at_s } => RunRecord::without_host(RunOutcome::Abandoned, at_s.saturating_mul(1000)),
        };
        Some(RunRecord { period: id.to_owned(), attempt: known.attempt, ..record })
    }

    /// True if this ID has certainly run and been forgotten. It is false for most forgotten IDs too.
    pub(in crate::jobs) fn is_in_sample(&self, id: &str) -> bool {
        self.sample.contains(&digest_of(id))
    }

    /// Adds the digest of a record that is being evicted or retired.
    pub(in crate::jobs) fn remember(&mut self, run: &RunRecord) {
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
        if self.remembered.len() > IDS_KEPT {
            self.forget_oldest();
        }
    }

    /// Returns false if no ID is remembered.
    pub(super) fn forget_oldest(&mut self) -> bool {
        if self.remembered.is_empty() {
            return false;
        }
        let digest = self.remembered.remove(0).digest;
        self.forgotten_count = self.forgotten_count.saturating_add(1);
        match self.sample.get_mut(self.forgotten_count.trailing_zeros() as usize) {
            Some(slot) => *slot = digest,
            None => self.sample.push(digest),
        }
        self.note_change();
        true
    }

    /// Removes an ID, and returns its [record](EarlierIds::record_of).
    pub(in crate::jobs) fn take(&mut self, id: &str) -> Option<RunRecord> {
        let record = self.record_of(id)?;
        let digest = digest_of(id);
        self.remembered.retain(|known| known.digest != digest);
        self.note_change();
        Some(record)
    }

    /// Removes the digest that stands for this run without an outcome. Returns false if there is none.
    pub(in crate::jobs) fn take_unfinished(&mut self, run: &RunRecord) -> bool {
        let ending = Ending::Abandoned { at_s: run.started_ms.div_ceil(1000) };
        let unfinished = Remembered { digest: digest_of(&run.period), ending, attempt: run.attempt };
        self.remembered.contains(&unfinished) && self.take(&run.period).is_some()
    }

    fn note_change(&mut self) {
        self.version = self.version.saturating_add(1);
    }
}

/// The stored form: `FORGOTTEN_COUNT;SAMPLE;REMEMBERED`, with spaces between the elements of each list.
impl EarlierIds {
    /// Returns `None` if there is nothing to store.
    pub(super) fn carrier(&self) -> Option<RunRecord> {
        if self.is_empty() {
            return None;
        }
        let sample: Vec<_> = self.sample.iter().map(|digest| format!("{digest:016x}")).collect();
        let remembered: Vec<_> = self.remembered.iter().map(Remembered::to_string).collect();
        Some(RunRecord {
            period: CARRIER_PERIOD.to_owned(),
            attempt: self.version,
            reason: format!("{};{};{}", self.forgotten_count, sample.join(" "), remembered.join(" ")),
            ..RunRecord::without_host(RunOutcome::Skipped, self.last_use_ms.unwrap_or(0))
        })
    }

    /// Removes the carrier from `runs`, and returns its list. Returns `None` if that is damaged.
    pub(super) fn take_from(runs: &mut Vec<RunRecord>) -> Option<EarlierIds> {
        let is_carrier = |run: &RunRecord| run.outcome == RunOutcome::Skipped && run.period == CARRIER_PERIOD;
        let Some(position) = runs.iter().position(is_carrier) else { return Some(EarlierIds::default()) };
        let carrier = runs.remove(position);
        let (forgotten_count, lists) = carrier.reason.split_once(';')?;
        let (sample, remembered) = lists.split_once(';')?;
        Some(EarlierIds {
            version: carrier.attempt,
            remembered: remembered.split_terminator(' ').map(Remembered::parse).collect::<Option<_>>()?,
            forgotten_count: forgotten_count.parse().ok()?,
            sample: sample.split_terminator(' ').map(parse_digest).collect::<Option<_>>()?,
            last_use_ms: Some(carrier.started_ms).filter(|time_ms| *time_ms > 0),
        })
    }
}

fn parse_digest(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

impl Remembered {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_repeated_pass_meets_the_sample() {
        for count in [IDS_KEPT + 1, 2048, 3000, 5000] {
            let mut ids = EarlierIds::default();
            for pass in 0..3 {
                let mut has_matched = false;
                for id in 0..count {
                    let run = RunRecord { period: id.to_string(), ..RunRecord::without_host(RunOutcome::Succeeded, 0) };
                    has_matched |= ids.is_in_sample(&run.period);
                    ids.remember(&run);
                }
                assert_eq!(has_matched, pass > 0, "pass {pass} over {count} IDs");
            }
        }
    }
}
