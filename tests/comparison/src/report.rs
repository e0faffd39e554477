//! The result of one scenario.

use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Default)]
pub(crate) struct Report {
    /// Values by `GROUP.MEASURE`. A missing count is zero, and a missing time was not measured.
    pub(crate) measures: BTreeMap<String, u64>,
    /// What happened, for a reader. It is not compared.
    pub(crate) trace: Vec<String>,
}

impl Report {
    /// Adds to a count.
    pub(crate) fn count(&mut self, group: &str, measure: &str, count: u64) {
        if count > 0 {
            *self.measures.entry(format!("{group}.{measure}")).or_default() += count;
        }
    }

    /// Records a time, unless the measure already has a longer one.
    pub(crate) fn time(&mut self, group: &str, measure: &str, time: Duration) {
        let longest = self.measures.entry(format!("{group}.{measure}_ms")).or_default();
        *longest = (*longest).max(time.as_millis() as u64);
    }
}
