//! [`Dropped`]: the times of a schedule whose runs have lost their records.
//!
//! A job that runs in every period has one range. Suppose that it covers March, and that January and February are then
//! backfilled. 1 January begins a second range, which grows until it joins the first. The days in the gap have not run,
//! so they can still start.
//!
//! The stored form is one span with a list of gaps. Losing a gap can refuse a period that never ran, but cannot
//! repeat one.

use serde::{Deserialize, Serialize};

use super::span::Span;

/// Beyond this number, the nearest ranges are merged.
const RANGES_KEPT: usize = 16;

/// Ascending ranges, with a gap between each two.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(in crate::client::jobs) struct Dropped(Vec<Span>);

impl Dropped {
    pub(in crate::client::jobs) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The first range that overlaps this period.
    pub(in crate::client::jobs) fn range_in(&self, period: Span) -> Option<Span> {
        self.0.iter().copied().find(|range| range.from_ms < period.until_ms && period.from_ms < range.until_ms)
    }

    pub(in crate::client::jobs) fn end_ms(&self) -> Option<u64> {
        self.0.last().map(|range| range.until_ms)
    }

    /// Adds a period. The `recorded` periods have run too, but keep their records, as old failures do.
    pub(super) fn add(&mut self, period: Span, recorded: &[Span], paused: &[Span]) {
        period.join_into(&mut self.0);
        if self.0.len() > RANGES_KEPT {
            // Closing such a gap refuses no period that never ran.
            self.close_smallest_gap(|gap| gap.covered_by(recorded).is_some());
        }
        if self.0.len() > RANGES_KEPT {
            // Closing such a gap hides no miss. Otherwise nightly pauses would displace a shorter outage.
            self.close_smallest_gap(|gap| !gap.touches(period) && is_paused(*gap, period, paused));
        }
        if self.0.len() > RANGES_KEPT {
            // A backfill continues on one side of this period, so those two gaps stay open.
            self.close_smallest_gap(|gap| !gap.touches(period));
        }
    }

    pub(in crate::client::jobs) fn merge(&mut self, other: &Dropped) {
        for range in &other.0 {
            range.join_into(&mut self.0);
        }
        while self.0.len() > RANGES_KEPT {
            self.close_smallest_gap(|_| true);
        }
    }

    /// Removes all times from `end_ms` on.
    pub(super) fn truncate(&mut self, end_ms: u64) {
        self.0.retain(|range| range.from_ms < end_ms);
        if let Some(last) = self.0.last_mut() {
            last.until_ms = last.until_ms.min(end_ms);
        }
    }

    /// Leaves one range. Returns false if there was no gap.
    pub(super) fn close_gaps(&mut self) -> bool {
        let [first, .., last] = self.0[..] else { return false };
        self.0 = vec![first.including(last)];
        true
    }

    /// Of equal gaps, the oldest is closed.
    fn close_smallest_gap(&mut self, may_close: impl Fn(&Span) -> bool) {
        let smallest = self.gaps().filter(may_close).min_by_key(|gap| gap.until_ms - gap.from_ms);
        if let Some(gap) = smallest {
            gap.join_into(&mut self.0);
        }
    }

    fn gaps(&self) -> impl Iterator<Item = Span> {
        self.0.windows(2).map(|pair| Span { from_ms: pair[0].until_ms, until_ms: pair[1].from_ms })
    }
}

/// True if the job was paused at each start in `gap`. A pause may end during the last period, which is taken to be as
/// long as `period`.
fn is_paused(gap: Span, period: Span, paused: &[Span]) -> bool {
    let last_start_ms = gap.until_ms.saturating_sub(period.until_ms.saturating_sub(period.from_ms)).max(gap.from_ms);
    Span { from_ms: gap.from_ms, until_ms: last_start_ms + 1 }.covered_by(paused).is_some()
}

#[derive(Serialize, Deserialize)]
struct Stored {
    from_ms: u64,
    until_ms: u64,
    /// The start and end of each gap.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    gaps: Vec<[u64; 2]>,
}

impl From<Stored> for Dropped {
    fn from(stored: Stored) -> Dropped {
        let mut ranges = Vec::new();
        let mut from_ms = stored.from_ms;
        for [gap_from_ms, gap_until_ms] in stored.gaps {
            Span { from_ms, until_ms: gap_from_ms }.join_into(&mut ranges);
            from_ms = gap_until_ms;
        }
        Span { from_ms, until_ms: stored.until_ms }.join_into(&mut ranges);
        Dropped(ranges)
    }
}

impl From<Dropped> for Stored {
    fn from(dropped: Dropped) -> Stored {
        Stored {
            from_ms: dropped.0.first().map_or(0, |range| range.from_ms),
            until_ms: dropped.end_ms().unwrap_or(0),
            gaps: dropped.gaps().map(|gap| [gap.from_ms, gap.until_ms]).collect(),
        }
    }
}
