//! What really ran, and how that compares with the plan and with the reported health.
//!
//! These rules are rough, and every version breaks some. They only say which of two different results is worse.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use crate::report::Report;

/// The start of the first cycle: Monday, 5 October 2026, in UTC.
pub(super) fn origin() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_791_158_400)
}

struct Execution {
    planned: SystemTime,
    started: SystemTime,
    has_failed: bool,
}

pub(super) struct Ledger {
    cycle: Duration,
    /// The instant at which the time of day was the origin.
    created: Instant,
    executions: Vec<Execution>,
    /// The cycles in which a schedule with two planned times was in force.
    double_cycles: Vec<u64>,
    pub(super) is_failing: bool,
    pub(super) is_paused: bool,
    /// The end of the last time in which nothing started the job.
    pub(super) down_until: Option<SystemTime>,
    pub(super) report: Report,
}

impl Ledger {
    pub(super) fn new(cycle: Duration) -> Ledger {
        Ledger {
            cycle,
            created: Instant::now(),
            executions: Vec::new(),
            double_cycles: Vec::new(),
            is_failing: false,
            is_paused: false,
            down_until: None,
            report: Report::default(),
        }
    }

    pub(super) fn now(&self) -> SystemTime {
        origin() + self.created.elapsed()
    }

    fn cycle_of(&self, time: SystemTime) -> u64 {
        time.duration_since(origin()).unwrap_or_default().as_secs() / self.cycle.as_secs()
    }

    pub(super) fn note(&mut self, text: &str) {
        self.report.trace.push(format!("cycle {}: {text}", self.cycle_of(self.now())));
    }

    pub(super) fn expect_two_runs(&mut self) {
        self.double_cycles.push(self.cycle_of(self.now()));
    }

    /// The job's work.
    pub(super) fn execute(&mut self, period: &str, planned: Option<SystemTime>) -> Result<(), &'static str> {
        let planned = planned.expect("the job has a schedule");
        self.executions.push(Execution { planned, started: self.now(), has_failed: self.is_failing });
        self.report.count("All", "runs_in_pause", u64::from(self.is_paused));
        self.note(&format!("  ran {period}"));
        if self.is_failing { Err("the work failed") } else { Ok(()) }
    }

    /// A job needs attention from a failure or a downtime until its next success.
    pub(super) fn judge_health(&mut self, step: &str, is_healthy: bool) {
        let needs_attention = match self.executions.last() {
            Some(last) => last.has_failed || self.down_until.is_some_and(|end| last.started < end),
            None => self.down_until.is_some(),
        };
        self.report.count(step, "false_health", u64::from(is_healthy && needs_attention));
        self.report.count(step, "false_alarm", u64::from(!is_healthy && !needs_attention));
    }

    pub(super) fn judge_runs(&mut self) {
        for cycle in 0..=self.cycle_of(self.now()) {
            let expected: u64 = if self.double_cycles.contains(&cycle) { 2 } else { 1 };
            let runs = self.executions.iter().filter(|run| self.cycle_of(run.planned) == cycle).count() as u64;
            let group = format!("Cycle{cycle}");
            self.report.count(&group, "extra_runs", runs.saturating_sub(expected));
            self.report.count(&group, "lost_runs", expected.saturating_sub(runs));
        }
    }
}
