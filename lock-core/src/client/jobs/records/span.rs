//! [`Span`]: a stored range of time.

use serde::{Deserialize, Serialize};

use super::record;
use crate::client::jobs::calendar::Interval;

/// A range of Unix milliseconds that excludes its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::client::jobs) struct Span {
    pub(in crate::client::jobs) from_ms: u64,
    pub(in crate::client::jobs) until_ms: u64,
}

impl Span {
    /// When the run of `interval` is due: at its planned time, or without one at any time of the period.
    pub(in crate::client::jobs) fn due(interval: &Interval, has_planned_time: bool) -> Span {
        let from_ms = record::unix_millis(interval.start);
        let until_ms = if has_planned_time { from_ms + 1 } else { record::unix_millis(interval.end) };
        Span { from_ms, until_ms }
    }

    pub(in crate::client::jobs) fn contains(self, time_ms: u64) -> bool {
        (self.from_ms..self.until_ms).contains(&time_ms)
    }

    /// The smallest span that includes both.
    pub(in crate::client::jobs) fn including(self, other: Span) -> Span {
        Span { from_ms: self.from_ms.min(other.from_ms), until_ms: self.until_ms.max(other.until_ms) }
    }

    /// True if the spans overlap, or one begins where the other ends.
    pub(in crate::client::jobs) fn touches(self, other: Span) -> bool {
        self.from_ms <= other.until_ms && other.from_ms <= self.until_ms
    }

    /// Adds this span to an ascending list, as one span with those that it touches.
    pub(in crate::client::jobs) fn join_into(self, spans: &mut Vec<Span>) {
        if self.from_ms >= self.until_ms {
            return;
        }
        let joined = spans.extract_if(.., |other| other.touches(self)).fold(self, Span::including);
        let position = spans.partition_point(|other| *other < joined);
        spans.insert(position, joined);
    }

    /// If `spans` together cover all of this span, returns the one that covers its start.
    pub(in crate::client::jobs) fn covered_by(self, spans: &[Span]) -> Option<Span> {
        let span_at = |time_ms| spans.iter().copied().find(|span| span.contains(time_ms));
        let first = span_at(self.from_ms)?;
        let mut covered_ms = first.until_ms;
        while covered_ms < self.until_ms {
            covered_ms = span_at(covered_ms)?.until_ms;
        }
        Some(first)
    }
}
