//! [`Table`]: the results of one store, for the terminal.

use std::fmt;
use std::time::Duration;

use super::workloads::{LOCK, Shape, Workload};
use crate::contender::Reason;
use crate::store::Client;
use crate::turns::{Turn, median};

const COLUMNS: usize = 9;
const HEADINGS: [&str; COLUMNS] =
    ["workload", "shape", "client", "distance", "result", "× plain lock", "round trips", "failed", "unfinished"];
/// The first columns have text, and the others numbers.
const TEXT_COLUMNS: usize = 3;

#[derive(Default)]
pub(super) struct Table {
    pub(super) lines: Vec<Line>,
}

pub(super) struct Line {
    pub(super) workload: Workload,
    pub(super) client: Client,
    pub(super) round_trip: Option<Duration>,
    pub(super) turns: Result<Vec<Turn>, Reason>,
}

impl Line {
    fn median(&self, figure: &str) -> Option<f64> {
        median(self.turns.as_ref().ok()?, figure)
    }

    /// The sum of all turns, because a median would hide a failure.
    fn total(&self, figure: &str) -> Option<f64> {
        let counts = self.turns.as_ref().ok()?.iter().filter_map(|turn| turn.get(figure));
        Some(counts.fold(0.0, |sum, count| sum + count))
    }

    fn result(&self) -> String {
        if let Some(millis) = self.median("ms") {
            format!("{millis:.1} ms")
        } else if let Some(rate) = self.median("rate") {
            format!("{rate:.0}/s")
        } else if let Some(limit) = self.median("over_seconds") {
            format!("over {limit} s")
        } else {
            "not measured".to_owned()
        }
    }
}

impl Table {
    /// The line's time as a multiple of the same client's plain lock, in the same shape and at the same distance.
    fn ratio(&self, line: &Line) -> Option<f64> {
        let plain = self.lines.iter().find(|other| {
            other.workload.feature.name == LOCK.name
                && other.workload.shape == line.workload.shape
                && other.client.name == line.client.name
                && other.round_trip == line.round_trip
        })?;
        Some(line.median("ms")? / plain.median("ms")?)
    }

    fn cells(&self, line: &Line) -> [String; COLUMNS] {
        let whole = |number: Option<f64>| number.map(|number| format!("{number:.0}")).unwrap_or_default();
        // A rate has no end, so it leaves no call unfinished.
        let is_busy = matches!(line.workload.shape, Shape::Busy { .. });
        [
            line.workload.feature.title.replace('`', ""),
            line.workload.shape.name().to_owned(),
            line.client.name.to_owned(),
            line.round_trip.map(|time| format!("{} ms", time.as_millis())).unwrap_or_default(),
            line.result(),
            self.ratio(line).map(|ratio| format!("{ratio:.1}")).unwrap_or_default(),
            whole(line.median("round_trips")),
            whole(line.total("failed")),
            if is_busy { String::new() } else { whole(line.total("unfinished")) },
        ]
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = vec![HEADINGS.map(str::to_owned)];
        rows.extend(self.lines.iter().map(|line| self.cells(line)));
        let widths: [usize; COLUMNS] =
            std::array::from_fn(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
        for row in &rows {
            let mut text = String::new();
            for (column, (cell, width)) in row.iter().zip(widths).enumerate() {
                text += &if column < TEXT_COLUMNS { format!("{cell:<width$}  ") } else { format!("{cell:>width$}  ") };
            }
            writeln!(f, "{}", text.trim_end())?;
        }
        Ok(())
    }
}
