//! [`RunRecord`]: the latest attempt to run a job in one period.

use std::fmt;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use crate::types::Holder;
use crate::types::duration_text::saturating_millis;

/// How far the clocks of two hosts may differ before a record counts as coming from the future.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(60);

/// The latest attempt to run a job in one period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunRecord {
    /// The ID of the period.
    pub period: String,
    /// The number of this attempt, from 1. It is 0 for a missed or skipped run.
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
    pub(in crate::client::jobs) started_ms: u64,
    pub(in crate::client::jobs) duration_ms: Option<u64>,
    /// The end of a calendar period, before which the record is never pruned.
    pub(in crate::client::jobs) period_end_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::client::jobs) period_start_ms: Option<u64>,
    /// The job's cron expression or period. It is `None` for [`once_for`](crate::Lock::once_for), and in records
    /// that were stored without it, by version 0.1.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// The IANA name of the schedule's time zone, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// That zone's offset at the end of the period, in seconds east of UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::client::jobs) utc_offset_s: Option<i32>,
    /// True if `schedule` is a period whose run is due at its start, not at any time within it.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(in crate::client::jobs) planned: bool,
    /// True if an operator started the run.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(in crate::client::jobs) manual: bool,
    /// True if this attempt replaced one that had succeeded.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(in crate::client::jobs) repeats_success: bool,
    /// True for a miss that was recorded so late that an earlier run of its period may have lost its record.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(in crate::client::jobs) may_have_run: bool,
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
    /// No host could start it in time. A host that still can replaces this record.
    Missed,
    /// It was left out on purpose, as the [reason](RunRecord::reason) says. A start returns such a record during a
    /// [pause](crate::Locks::pause_job), and for a time that it does not [catch up](crate::Job::catch_up).
    Skipped,
}

impl RunRecord {
    /// The number of records that are kept for each job. An [ID](crate::Lock::once_for) is remembered for longer than
    /// its record.
    ///
    /// Beyond this number, each schedule keeps its newest four older failures, and so do a job's IDs.
    pub const KEPT: usize = 64;

    /// The maximum length of a period's ID, and of a reason, in bytes.
    pub const MAX_TEXT_BYTES: usize = 200;

    /// When the run started, by the clock of its host.
    pub fn started(&self) -> SystemTime {
        from_unix_millis(self.started_ms)
    }

    /// The planned time of the run: the start of its period. It is `None` for [`once_for`](crate::Lock::once_for),
    /// and for periods of whole days that version 0.1.0 recorded.
    pub fn scheduled_time(&self) -> Option<SystemTime> {
        // Only a planned period has an end. An ID that the caller chose may merely look like a time.
        self.period_end_ms?;
        self.period_start_ms().map(from_unix_millis)
    }

    /// How long the run took, if it recorded an outcome.
    pub fn duration(&self) -> Option<Duration> {
        self.duration_ms.map(Duration::from_millis)
    }

    /// A record that names no period, attempt or process yet.
    pub(in crate::client::jobs) fn without_host(outcome: RunOutcome, started_ms: u64) -> RunRecord {
        RunRecord {
            period: String::new(),
            attempt: 0,
            holder: Holder::from_u128(0),
            token: None,
            host: String::new(),
            pid: 0,
            outcome,
            reason: String::new(),
            started_ms,
            duration_ms: None,
            period_end_ms: None,
            period_start_ms: None,
            schedule: None,
            time_zone: None,
            utc_offset_s: None,
            planned: false,
            manual: false,
            repeats_success: false,
            may_have_run: false,
        }
    }

    /// The start of the period. Version 0.1.0 stored it only in the ID, which for whole days has no time zone.
    pub(in crate::client::jobs) fn period_start_ms(&self) -> Option<u64> {
        if self.period_start_ms.is_some() {
            return self.period_start_ms;
        }
        let start: jiff::Timestamp = self.period.parse().ok()?;
        u64::try_from(start.as_millisecond()).ok()
    }

    pub(in crate::client::jobs) fn planned_period(&self) -> Option<Range<SystemTime>> {
        Some(self.scheduled_time()?..from_unix_millis(self.period_end_ms?))
    }

    /// True if both describe one attempt, whatever its outcome.
    pub(in crate::client::jobs) fn is(&self, other: &RunRecord) -> bool {
        self.period == other.period
            && self.attempt == other.attempt
            && self.holder == other.holder
            && self.started_ms == other.started_ms
    }

    /// False for a missed or skipped run.
    pub(in crate::client::jobs) fn was_started(&self) -> bool {
        !matches!(self.outcome, RunOutcome::Missed | RunOutcome::Skipped)
    }

    /// True for the run of an ID that the caller chose.
    pub(in crate::client::jobs) fn has_given_id(&self) -> bool {
        self.period_end_ms.is_none()
    }

    /// True if an operator started the run, or its period was over by then.
    pub(in crate::client::jobs) fn is_out_of_turn(&self) -> bool {
        self.manual || self.period_end_ms.is_some_and(|end_ms| end_ms <= self.started_ms)
    }

    /// True if this attempt succeeded, or repeats one that did.
    pub(in crate::client::jobs) fn has_succeeded(&self) -> bool {
        self.outcome == RunOutcome::Succeeded || self.repeats_success
    }

    /// True if a job with this limit makes no further attempt in the period.
    pub(in crate::client::jobs) fn is_final(&self, max_attempts: u32) -> bool {
        self.has_succeeded() || self.outcome == RunOutcome::Skipped || self.attempt >= max_attempts
    }

    /// False for a record that only a wrong clock can explain.
    pub(in crate::client::jobs) fn is_past(&self, now: SystemTime) -> bool {
        !self.is_from_future(now) && !self.is_planned_in_future(now)
    }

    pub(in crate::client::jobs) fn is_from_future(&self, now: SystemTime) -> bool {
        self.started().duration_since(now).is_ok_and(|lead| lead > MAX_CLOCK_DIFFERENCE)
    }

    /// A clock that is corrected while a start waits leaves such a record, although its start time is right.
    pub(in crate::client::jobs) fn is_planned_in_future(&self, now: SystemTime) -> bool {
        self.scheduled_time().is_some_and(|planned| planned > now + MAX_CLOCK_DIFFERENCE)
    }

    /// The end of the run, or its start if it recorded none.
    pub(in crate::client::jobs) fn ended_ms(&self) -> u64 {
        self.started_ms.saturating_add(self.duration_ms.unwrap_or(0))
    }

    /// The end of the run or of its period, whichever is later.
    pub(in crate::client::jobs) fn last_use_ms(&self) -> u64 {
        self.ended_ms().max(self.period_end_ms.unwrap_or(0))
    }
}

impl fmt::Display for RunOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            RunOutcome::Running => "running",
            RunOutcome::Succeeded => "succeeded",
            RunOutcome::Failed => "failed",
            RunOutcome::Abandoned => "abandoned",
            RunOutcome::Missed => "missed",
            RunOutcome::Skipped => "skipped",
        })
    }
}

/// Returns true for a record that stands for an ID of which only the digest is left. It has no host or start time.
pub fn is_from_digest(run: &RunRecord) -> bool {
    run.has_given_id() && run.was_started() && run.holder == Holder::from_u128(0) && run.host.is_empty()
}

pub(in crate::client::jobs) fn is_false(flag: &bool) -> bool {
    !flag
}

/// Cuts a reason to [`RunRecord::MAX_TEXT_BYTES`].
pub(in crate::client::jobs) fn shorten(reason: &str) -> String {
    cut(reason, RunRecord::MAX_TEXT_BYTES).to_owned()
}

/// The whole characters in the first `max_bytes` of `text`.
pub(super) fn cut(text: &str, max_bytes: usize) -> &str {
    &text[..text.floor_char_boundary(max_bytes)]
}

pub(in crate::client::jobs) fn unix_millis(time: SystemTime) -> u64 {
    saturating_millis(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

pub(in crate::client::jobs) fn from_unix_millis(millis: u64) -> SystemTime {
    // A damaged record must not overflow, or leave the range that can be printed.
    UNIX_EPOCH + Duration::from_millis(millis.min(253_402_300_799_000))
}
