//! [`RunRecord`], and the stored text that lists a job's recent runs.
//!
//! The text is JSON: `{"format":1,"runs":[…]}`, with the runs in the order in which they started.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use crate::contract::StoredRuns;
use crate::words::{Error, Holder, LockName, Result};

const FORMAT: u32 = 1;

/// The latest attempt to run a job in one period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunRecord {
    /// The ID of the period.
    pub period: String,
    /// The number of this attempt, from 1.
    pub attempt: u32,
    /// The holder of the job's lock.
    pub holder: Holder,
    /// The number of its fencing token.
    pub token: Option<u64>,
    /// The host that ran the job.
    pub host: String,
    /// The process ID on that host.
    pub pid: u32,
    /// How the run ended.
    pub outcome: RunOutcome,
    /// Why it failed, if a reason was given.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    pub(super) started_ms: u64,
    pub(super) duration_ms: Option<u64>,
    /// The end of a calendar period, before which the record is never pruned.
    pub(super) period_end_ms: Option<u64>,
}

/// The state of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RunOutcome {
    /// It has started and has no outcome yet.
    Running,
    /// The work succeeded.
    Succeeded,
    /// The work failed or was stopped.
    Failed,
    /// Its holder no longer has the lock and recorded no outcome, as after a crash.
    Abandoned,
}

impl RunRecord {
    /// The number of periods that are remembered for each job: those that were started last.
    pub const KEPT: usize = 64;

    /// The maximum length of a period's ID, and of a reason, in bytes.
    pub const MAX_TEXT_BYTES: usize = 200;

    /// When the run started, by the clock of its host.
    pub fn started(&self) -> SystemTime {
        // A damaged record must not overflow, or leave the range that can be printed.
        UNIX_EPOCH + Duration::from_millis(self.started_ms.min(253_402_300_799_000))
    }

    /// How long the run took, if it recorded an outcome.
    pub fn duration(&self) -> Option<Duration> {
        self.duration_ms.map(Duration::from_millis)
    }

    /// True if both describe one attempt, whatever its outcome.
    pub(super) fn is(&self, other: &RunRecord) -> bool {
        (&self.period, self.attempt, self.holder, self.started_ms)
            == (&other.period, other.attempt, other.holder, other.started_ms)
    }

    /// The end of the run or of its period, whichever is later.
    pub(super) fn last_use_ms(&self) -> u64 {
        self.started_ms.saturating_add(self.duration_ms.unwrap_or(0)).max(self.period_end_ms.unwrap_or(0))
    }
}

impl fmt::Display for RunOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            RunOutcome::Running => "running",
            RunOutcome::Succeeded => "succeeded",
            RunOutcome::Failed => "failed",
            RunOutcome::Abandoned => "abandoned",
        })
    }
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

pub(super) fn unix_millis(time: SystemTime) -> u64 {
    millis(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

#[derive(Serialize, Deserialize)]
struct Stored<R> {
    format: u32,
    runs: R,
}

/// Parses the text of the job `name`. A text that cannot be read never counts as "not run yet".
pub(super) fn decode(name: &LockName, text: &str) -> Result<Vec<RunRecord>> {
    #[derive(Deserialize)]
    struct Version {
        format: u32,
    }
    let why = match serde_json::from_str(text) {
        Ok(Version { format }) if format != FORMAT => format!("they have format {format}; upgrade leasehold"),
        _ => match serde_json::from_str(text) {
            Ok(Stored { runs, .. }) => return Ok(runs),
            Err(error) => format!("{error}; delete them in the store"),
        },
    };
    Err(Error::unexpected_reply(format!("cannot read the run records of \"{name}\": {why}")))
}

/// Encodes the most recent runs that fit; `None` if there are none.
pub(super) fn encode(runs: &[RunRecord]) -> Option<String> {
    let text = |from| serde_json::to_string(&Stored { format: FORMAT, runs: &runs[from..] }).ok();
    let texts = (runs.len().saturating_sub(RunRecord::KEPT)..runs.len()).filter_map(text);
    texts.into_iter().find(|text| text.len() <= StoredRuns::MAX_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = r#"{"format":1,"runs":[{"period":"2026-03-29","attempt":2,"holder":"00000000000000000000000000000007","token":41,"host":"web-1","pid":9,"outcome":"failed","reason":"exit code 3","started_ms":1774749600000,"duration_ms":1500,"period_end_ms":1774828800000}]}"#;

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
        for (host_bytes, kept) in [(5, RunRecord::KEPT), (10_000, 5)] {
            let run = |attempt| RunRecord { attempt, host: "h".repeat(host_bytes), ..one.clone() };
            let runs: Vec<_> = (0..100).map(run).collect();
            assert_eq!(decode(&name, &encode(&runs).unwrap()).unwrap(), runs[100 - kept..]);
        }
    }
}
