//! Points out that a `--once-per` job's stored time zone gives a start another period than its host's would.
//!
//! A job keeps the zone of its first host, so that all hosts agree. But that may have been a trial on a laptop, or a
//! container in UTC, while cron now starts the job by another zone.

use std::time::{Duration, SystemTime};

use leasehold::locking::LockName;
use leasehold::scheduling::RunRecord;
use leasehold::{Period, Schedule};

use crate::cli::Once;
use crate::output::{self, Mistake};

const HOUR: Duration = Duration::from_secs(3600);

/// The periods of a job, if they begin at other times on this host.
struct Disagreement {
    local: Period,
    is_job_in_utc: bool,
    /// Names both zones, and the remedy.
    hint: String,
}

impl Disagreement {
    /// Returns `None` if the start that found or wrote `run` has nothing to say about zones.
    fn of(once: &Once, run: &RunRecord, started: SystemTime) -> Option<Disagreement> {
        if once.time_zone.is_some() || once.at.is_some() {
            return None;
        }
        let period = once.once_per.clone()?;
        let local = period.clone().in_time_zone("local").ok()?;
        let on_host = Schedule::from(local.clone());
        let zone = on_host.time_zone().unwrap_or_else(|| "local".to_owned());

        if run.time_zone.as_deref().is_some_and(|zone| zone.ends_with("UTC")) {
            if Schedule::from(period).next_after(started).ok()? == on_host.next_after(started).ok()? {
                return None;
            }
            let hint = format!(
                "periods are in UTC, but this host's time zone is {zone}; pass --time-zone {zone} or use --schedule"
            );
            return Some(Disagreement { local, is_job_in_utc: true, hint });
        }

        // An hour has another ID in each zone, and a date begins at another time. Neither makes it another period.
        let began = run.scheduled_time()?;
        let begins_together = on_host.next_after(began - Duration::from_millis(1)).ok()? == began;
        if begins_together || local.id_at(started).ok()? == run.period {
            return None;
        }
        // If each host passed its own zone, a date could run once in each.
        let stored = run.time_zone.as_deref().unwrap_or("the zone of its first host");
        let hint = format!(
            "periods are in {stored}, but this host's time zone is {zone}; pass the same --time-zone on every host"
        );
        Some(Disagreement { local, is_job_in_utc: false, hint })
    }
}

/// Warns even with `--quiet` if this host's zone would have given `run` another period.
pub(super) fn warn_of_run(name: &LockName, once: &Once, run: &RunRecord, started: SystemTime) {
    let Some(Disagreement { is_job_in_utc, hint, .. }) = Disagreement::of(once, run, started) else { return };
    // UTC was once the default on every host. Such a job works, and the advice would make its ID jump by a day.
    if !is_job_in_utc {
        output::print_mistake(&Mistake::MayNotExclude(format!("\"{name}\" runs for {}: {hint}", run.period)));
    }
}

/// Returns what to add to the message of a start that `run` made unnecessary. If this host's period has no run, it warns
/// even with `--quiet` instead.
pub(super) fn hint_for_skip(name: &LockName, once: &Once, run: &RunRecord, started: SystemTime) -> Option<String> {
    let Disagreement { local, is_job_in_utc, hint } = Disagreement::of(once, run, started)?;
    // An hourly line runs each period in its first hour. It loses no run, and would warn at every start until the next.
    let is_hourly = !is_job_in_utc && run.scheduled_time().is_some_and(|began| run.started() < began + HOUR);
    if is_hourly || local.id_at(run.started()).ok()? == local.id_at(started).ok()? {
        return Some(format!("; {hint}"));
    }
    output::print_mistake(&Mistake::MayNotExclude(format!("\"{name}\" skips a run: {hint}")));
    None
}
