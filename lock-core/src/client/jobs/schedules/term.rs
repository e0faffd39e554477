//! [`Term`]: the time for which a schedule was in force, in one zone.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use crate::client::jobs::calendar::{Interval, Schedule, StoredZone};
use crate::client::jobs::records::record;
use crate::client::jobs::records::span::Span;

/// How long after its planned time a run may start, unless half of its period is less.
const DEFAULT_GRACE: Duration = Duration::from_mins(5);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::client::jobs) struct Term {
    /// [`Term::OPEN_END`] while it lasts. It comes first, so that it orders the terms.
    pub(in crate::client::jobs) until_ms: u64,
    pub(in crate::client::jobs) since_ms: u64,
    pub(in crate::client::jobs) text: String,
    pub(in crate::client::jobs) zone: StoredZone,
    pub(in crate::client::jobs) has_planned_times: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::client::jobs) grace_ms: Option<u64>,
    /// The original time of the run at `since_ms`, if the change that began this term moved that run into the past.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::client::jobs) moved_from_ms: Option<u64>,
    /// True if it began because a host had another time zone, and no operator has declared that.
    #[serde(default, skip_serializing_if = "record::is_false")]
    pub(in crate::client::jobs) has_undeclared_zone: bool,
    /// True if its failures and misses no longer count. Its runs still do.
    pub(in crate::client::jobs) is_retired: bool,
}

impl Term {
    pub(in crate::client::jobs) const OPEN_END: u64 = u64::MAX;

    /// Returns `None` if the text is damaged.
    pub(in crate::client::jobs) fn schedule(&self) -> Option<Schedule> {
        let schedule: Schedule = self.text.parse().ok()?;
        Some(schedule.in_stored_zone(&self.zone))
    }

    fn span(&self) -> Span {
        Span { from_ms: self.since_ms, until_ms: self.until_ms }
    }

    /// True if both are copies of one term, which several successors can have.
    pub(in crate::client::jobs) fn is(&self, other: &Term) -> bool {
        self.span() == other.span() && self.text == other.text
    }

    pub(in crate::client::jobs) fn has_ended(&self) -> bool {
        self.until_ms != Term::OPEN_END
    }

    pub(in crate::client::jobs) fn contains(&self, time: SystemTime) -> bool {
        self.span().contains(record::unix_millis(time))
    }

    /// When the run of `interval` was planned before any change moved it into the past.
    pub(in crate::client::jobs) fn original_time_ms(&self, interval: &Interval) -> u64 {
        let planned_ms = record::unix_millis(interval.start);
        if planned_ms == self.since_ms { self.moved_from_ms.unwrap_or(planned_ms) } else { planned_ms }
    }

    /// The time from which a run that has not started counts as missed.
    pub(in crate::client::jobs) fn deadline(&self, interval: &Interval, monitor_grace: Option<Duration>) -> SystemTime {
        if !self.has_planned_times {
            return interval.end;
        }
        if let Some(grace_ms) = self.grace_ms {
            return record::from_unix_millis(record::unix_millis(interval.start).saturating_add(grace_ms));
        }
        // The default leaves half of each period in which a monitor can see the miss.
        let grace = monitor_grace.unwrap_or(DEFAULT_GRACE.min(interval.length() / 2));
        // A monitor has one grace for all jobs, which must not delay the alert of a frequent one.
        interval.start + grace.min(interval.length())
    }
}

/// What a schedule continues, once it has replaced another, changed its zone or returned from retirement.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::client::jobs) struct Lineage {
    /// The start of the current term.
    pub(in crate::client::jobs) since_ms: u64,
    /// As [`Term::moved_from_ms`], for the current term.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::client::jobs) moved_from_ms: Option<u64>,
    /// As [`Term::has_undeclared_zone`], for the current term.
    #[serde(default, skip_serializing_if = "record::is_false")]
    pub(in crate::client::jobs) has_undeclared_zone: bool,
    /// The terms that have ended, the oldest first.
    pub(in crate::client::jobs) terms: Vec<Term>,
}

impl Lineage {
    pub(in crate::client::jobs) fn new(since_ms: u64, terms: Vec<Term>) -> Lineage {
        Lineage { since_ms, moved_from_ms: None, has_undeclared_zone: false, terms }
    }

    pub(in crate::client::jobs) fn add(&mut self, terms: Vec<Term>) {
        for term in terms {
            match self.terms.iter_mut().find(|known| known.is(&term)) {
                Some(known) => known.is_retired &= term.is_retired,
                None => self.terms.push(term),
            }
        }
        self.terms.sort();
    }
}
