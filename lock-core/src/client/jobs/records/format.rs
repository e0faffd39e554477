//! The stored text that lists a job's schedules and recent runs.
//!
//! The text is JSON: `{"format":1,"runs":[…],"schedules":[…],"pauses":[…],"mark":{…}}`, with the runs in the order in
//! which they started. A reader ignores the fields that it does not know, and drops them when it writes.

use serde::{Deserialize, Serialize};

use super::copies::Copies;
use super::earlier_ids::EarlierIds;
use super::older_versions;
use super::pause::Pauses;
use super::record::{RunOutcome, RunRecord};
use super::retention::Retained;
use crate::client::jobs::schedules::definition::{Definition, Definitions};
use crate::contract::StoredRuns;
use crate::types::{Error, ErrorExt as _, FencingToken, HeldBy, Holder, HolderInfo, LockName, Result};

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Stored<R> {
    format: u32,
    runs: Vec<R>,
    /// Older texts have the missed runs apart from `runs`, each with its position among all records.
    #[serde(default = "Vec::new", skip_serializing)]
    missed: Vec<(usize, R)>,
    /// Likewise, skipped runs and the carrier of [`EarlierIds`].
    #[serde(default = "Vec::new", skip_serializing)]
    skipped: Vec<(usize, R)>,
    #[serde(default, skip_serializing_if = "Definitions::is_empty")]
    schedules: Definitions,
    #[serde(default, skip_serializing_if = "Pauses::is_empty")]
    pauses: Pauses,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mark: Option<Mark>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    copies: Option<Copies>,
}

/// What the text of one name contains.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) runs: Vec<RunRecord>,
    pub(crate) earlier_ids: EarlierIds,
    pub(crate) definitions: Definitions,
    pub(crate) pauses: Pauses,
    pub(crate) mark: Option<Mark>,
    /// Written only during a move. Other writers keep it as it is.
    pub(crate) copies: Option<Copies>,
}

impl Contents {
    /// True if there is no record, digest, definition, pause or mark.
    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
            && self.earlier_ids.is_empty()
            && self.definitions.is_empty()
            && self.pauses.is_empty()
            && self.mark.is_none()
    }

    /// False for a retired job, and for a name that has only a mark, a pause or the counts of a move.
    pub(in crate::client::jobs) fn is_job(&self) -> bool {
        self.definitions.iter().any(Definition::is_active) || self.runs.iter().any(|run| self.is_monitored(run))
    }

    fn is_monitored(&self, run: &RunRecord) -> bool {
        let Some(text) = &run.schedule else { return true };
        self.definitions.get(text).is_none_or(Definition::is_monitored)
    }

    /// Deletes a run that was `seen` earlier. The digest of its ID goes too, because the record may have been evicted.
    pub(in crate::client::jobs) fn delete_run(&mut self, seen: &RunRecord) {
        self.runs.retain(|run| !seen.is(run));
        self.earlier_ids.take(&seen.period);
    }

    /// Combines the contents of two stores. Of two records of one period, it keeps the more advanced.
    pub(crate) fn merge(a: Contents, b: Contents) -> Contents {
        let mut runs = a.runs;
        for run in b.runs {
            match runs.iter_mut().find(|known| is_same_period(known, &run)) {
                Some(known) if Progress::of(known) < Progress::of(&run) => *known = run,
                Some(_) => {}
                None => runs.push(run),
            }
        }
        runs.sort_by_key(|run| run.started_ms);
        let earlier_ids = EarlierIds::merge(a.earlier_ids, b.earlier_ids);
        let definitions = Definitions::merge(a.definitions, b.definitions);
        let pauses = Pauses::merge(a.pauses, b.pauses);
        let mark = match (a.mark, b.mark) {
            (Some(a), Some(b)) if a.written_ms > b.written_ms => Some(a),
            (a, b) => b.or(a),
        };
        Contents { runs, earlier_ids, definitions, pauses, mark, copies: None }
    }
}

/// Orders the records of one period, by these fields in turn.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Progress {
    has_succeeded: bool,
    attempt: u32,
    started_ms: u64,
    has_ended: bool,
    names_schedule: bool,
}

impl Progress {
    fn of(run: &RunRecord) -> Progress {
        Progress {
            has_succeeded: run.has_succeeded(),
            attempt: run.attempt,
            started_ms: run.started_ms,
            has_ended: run.outcome != RunOutcome::Running,
            names_schedule: run.schedule.is_some(),
        }
    }
}

fn is_same_period(a: &RunRecord, b: &RunRecord) -> bool {
    // A record that names no schedule may belong to any.
    let may_share_schedule = a.schedule.is_none() || b.schedule.is_none() || a.schedule == b.schedule;
    a.period == b.period && a.period_end_ms == b.period_end_ms && may_share_schedule
}

pub(crate) fn decode_stored(name: &LockName, stored: Option<&StoredRuns>) -> Result<Contents> {
    match stored {
        Some(stored) => decode(name, &stored.text),
        None => Ok(Contents::default()),
    }
}

/// Parses the text of the job `name`. A text that cannot be read never counts as "not run yet".
fn decode(name: &LockName, text: &str) -> Result<Contents> {
    #[derive(Deserialize)]
    struct Version {
        format: u32,
    }
    let unreadable = |why: String| Error::unexpected_reply(format!("cannot read the run records of \"{name}\": {why}"));

    // The version is read first, because a later format may not parse as this one.
    if let Ok(Version { format }) = serde_json::from_str(text)
        && format != FORMAT
    {
        return Err(unreadable(format!("they have format {format}; upgrade leasehold")));
    }
    let damaged = |error: serde_json::Error| unreadable(format!("{error}; delete them in the store"));
    let stored: Stored<RunRecord> = serde_json::from_str(text).map_err(damaged)?;
    let mut runs = stored.runs;
    let mut not_started = stored.missed;
    not_started.extend(stored.skipped);
    // Each position counts the records before it, so those are inserted first.
    not_started.sort_by_key(|(position, _)| *position);
    for (position, run) in not_started {
        runs.insert(position.min(runs.len()), run);
    }
    let Some(earlier_ids) = EarlierIds::take_from(&mut runs) else {
        return Err(unreadable("their list of earlier IDs is damaged; delete them in the store".to_owned()));
    };
    let definitions = match older_versions::take_backup(&mut runs) {
        Some(backup) if stored.schedules.is_empty() => older_versions::restore(&backup, &runs).map_err(damaged)?,
        _ => stored.schedules,
    };
    if definitions.has_duplicates() {
        return Err(unreadable("their list of schedules is damaged; delete them in the store".to_owned()));
    }
    Ok(Contents { runs, earlier_ids, definitions, pauses: stored.pauses, mark: stored.mark, copies: stored.copies })
}

/// Encodes the contents, with the most recent runs that fit; `None` if there is nothing to store.
pub(crate) fn encode(contents: &Contents) -> Option<String> {
    let Contents { runs, earlier_ids, definitions, pauses, mark, copies } = contents;
    if contents.is_empty() && copies.is_none() {
        return None;
    }
    let mut retained = Retained::within_limits(runs, earlier_ids, definitions, pauses);
    loop {
        let carrier = retained.earlier_ids.carrier();
        let stored = Stored {
            format: FORMAT,
            runs: carrier.iter().chain(retained.runs.iter().copied()).collect(),
            missed: Vec::new(),
            skipped: Vec::new(),
            schedules: retained.definitions.clone(),
            pauses: pauses.clone(),
            mark: mark.clone(),
            copies: copies.clone(),
        };
        let text = serde_json::to_string(&stored).ok()?;
        if text.len() <= StoredRuns::MAX_BYTES || !retained.shrink() {
            return Some(text);
        }
    }
}

/// Shows that a holder has begun its work and has not released the lock. It is stored with the lock's run records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub(in crate::client::jobs) holder: Holder,
    pub(in crate::client::jobs) info: HolderInfo,
    pub(in crate::client::jobs) token: Option<FencingToken>,
    /// The time of writing, raised if necessary so that it exceeds that of the mark before.
    pub(in crate::client::jobs) written_ms: u64,
    /// How often its holder has written it again after an unconfirmed write. It remains the same mark.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(in crate::client::jobs) rewrites: u32,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl Mark {
    /// True if its holder is one of these, and so has not abandoned the lock.
    pub(crate) fn is_among(&self, holders: &[HeldBy]) -> bool {
        holders.iter().any(|by| by.holder == Some(self.holder) && !by.vacant)
    }

    pub(in crate::client::jobs) fn held_by(self) -> HeldBy {
        HeldBy { info: Some(self.info), token: self.token, ..HeldBy::holder(self.holder) }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::client::jobs::records::retention::{MISSED_KEPT, OLD_FAILURES_KEPT};

    const TEXT: &str = r#"{"format":1,"runs":[{"period":"2026-03-29","attempt":2,"holder":"00000000000000000000000000000007","token":41,"host":"web-1","pid":9,"outcome":"failed","reason":"exit code 3","started_ms":1774749600000,"duration_ms":1500,"period_end_ms":1774828800000}]}"#;

    fn decode(name: &LockName, text: &str) -> Result<Vec<RunRecord>> {
        super::decode(name, text).map(|contents| contents.runs)
    }

    fn encode(runs: &[RunRecord]) -> Option<String> {
        super::encode(&Contents { runs: runs.to_vec(), ..Contents::default() })
    }

    #[test]
    fn merge_keeps_each_period_once_with_its_most_advanced_record() {
        let failed = decode(&LockName::new("job").unwrap(), TEXT).unwrap().remove(0);
        let running = RunRecord { outcome: RunOutcome::Running, ..failed.clone() };
        let retried = RunRecord { attempt: 3, ..running.clone() };
        let earlier = RunRecord { period: "2026-03-28".to_owned(), started_ms: 1, ..failed.clone() };
        let of =
            |runs: &[&RunRecord]| Contents { runs: runs.iter().copied().cloned().collect(), ..Contents::default() };
        for (a, b, merged) in [
            (of(&[&running]), of(&[&failed]), of(&[&failed])),
            (of(&[&failed]), of(&[&earlier, &retried]), of(&[&earlier, &retried])),
        ] {
            assert_eq!(Contents::merge(a.clone(), b.clone()), merged);
            assert_eq!(Contents::merge(b, a), merged);
        }
    }

    #[test]
    fn the_stored_format_is_kept() {
        let runs = decode(&LockName::new("job").unwrap(), TEXT).unwrap();
        assert_eq!((runs[0].outcome, runs[0].duration()), (RunOutcome::Failed, Some(Duration::from_millis(1500))));
        assert_eq!(encode(&runs).unwrap(), TEXT);
    }

    #[test]
    fn a_damaged_or_newer_text_is_an_error() {
        let name = LockName::new("job").unwrap();
        assert!((0..TEXT.len()).all(|cut| decode(&name, &TEXT[..cut]).is_err()));
        let newer = decode(&name, r#"{"format":2,"periods":{}}"#).unwrap_err().to_string();
        assert!(newer.contains("format 2; upgrade"), "{newer}");
    }

    #[test]
    fn the_oldest_runs_are_dropped_to_stay_within_the_limits() {
        let name = LockName::new("job").unwrap();
        let one = decode(&name, TEXT).unwrap().remove(0);
        for (host_bytes, kept) in [(5, RunRecord::KEPT + OLD_FAILURES_KEPT), (10_000, 5)] {
            let run = |attempt| RunRecord { attempt, host: "h".repeat(host_bytes), ..one.clone() };
            let runs: Vec<_> = (0..100).map(run).collect();
            assert_eq!(decode(&name, &encode(&runs).unwrap()).unwrap(), runs[100 - kept..]);
        }
    }

    #[test]
    fn longest_records_make_room_for_all_digests() {
        let name = LockName::new("job").unwrap();
        let one = decode(&name, TEXT).unwrap().remove(0);
        let reason = "\"".repeat(RunRecord::MAX_TEXT_BYTES);
        let run =
            |id| RunRecord { period: format!("{id:0200}"), reason: reason.clone(), period_end_ms: None, ..one.clone() };
        let runs: Vec<_> = (0..1000).map(run).collect();
        let text = encode(&runs).unwrap();
        assert!(text.len() <= StoredRuns::MAX_BYTES, "{} bytes", text.len());
        let kept = super::decode(&name, &text).unwrap();
        assert!(kept.runs.len() < RunRecord::KEPT && kept.runs.last() == runs.last());
        assert!(runs.iter().all(|run| kept.runs.contains(run) || kept.earlier_ids.record_of(&run.period).is_some()));
    }

    #[test]
    fn frequent_schedule_and_missed_runs_evict_no_other_records() {
        let name = LockName::new("job").unwrap();
        let one = decode(&name, TEXT).unwrap().remove(0);
        let run = |schedule: &str, outcome| RunRecord { schedule: Some(schedule.to_owned()), outcome, ..one.clone() };
        let mut runs = vec![run("1d", RunOutcome::Failed), run("5m", RunOutcome::Succeeded)];
        runs.extend((0..100).flat_map(|_| [run("5m", RunOutcome::Failed), run("5m", RunOutcome::Missed)]));
        let text = encode(&runs).unwrap();
        let kept = decode(&name, &text).unwrap();
        assert_eq!((&kept[..2], kept.len()), (&runs[..2], RunRecord::KEPT + OLD_FAILURES_KEPT + MISSED_KEPT));
        assert!(kept.ends_with(&runs[runs.len() - 2 * MISSED_KEPT..]));
    }
}
