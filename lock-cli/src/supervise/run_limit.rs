//! [`RunLimit`]: how long a command may run.

use std::time::Duration;

use super::deadline_file::OuterDeadline;
use super::stop_policy::StopPolicy;

/// The deadlines of a command: that of its own lease, and that of the enclosing `leasehold run`.
#[derive(Debug)]
pub(super) struct RunLimit {
    pub(super) deadline: u64,
    pub(super) outer: Option<OuterDeadline>,
}

impl RunLimit {
    /// When to send SIGTERM.
    pub(super) fn term_at(&self, policy: StopPolicy) -> u64 {
        let outer = self.outer.as_ref().map_or(u64::MAX, |outer| outer.until().saturating_sub(outer.lead()));
        self.deadline.saturating_sub(nanos(policy.grace.max(policy.lead))).min(outer)
    }

    /// The latest time for SIGKILL.
    pub(super) fn kill_at(&self, policy: StopPolicy) -> u64 {
        self.deadline.saturating_sub(nanos(policy.lead)).min(self.outer())
    }

    /// The deadline of the enclosing `leasehold run`.
    pub(super) fn outer(&self) -> u64 {
        self.outer.as_ref().map_or(u64::MAX, OuterDeadline::until)
    }
}

/// Nanoseconds of a duration, saturating.
pub(super) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
