//! Warnings about records which show that hosts disagree about the time or the schedule.

use std::time::{Duration, SystemTime};

use crate::client::jobs::calendar::Schedule;
use crate::client::jobs::records::identity::RunId;
use crate::client::jobs::records::record::RunRecord;
use crate::client::jobs::schedules::advice::{grace_to_keep, missed_after_option};
use crate::client::jobs::schedules::definition::Definitions;
use crate::support::input::likely_mistake::MISTAKE_TARGET;
use crate::types::LockName;
use crate::types::duration_text::format_duration;

/// The bounds of how long after a run another host of the same scheduler may start. Cron plans whole minutes, and
/// timers are often delayed at random by up to an hour.
const MIN_START_SPREAD: Duration = Duration::from_secs(45);
const MAX_START_SPREAD: Duration = Duration::from_mins(90);

/// A skip after an edit needs no action. But the same skip costs a second line on the name its run.
const ONE_SCHEDULE: &str = "a name has one schedule, so if these are two jobs, give each its own name, and a shared lock \
                            with --also or Job::also";

/// Warns of a start that `run` made unnecessary, if it came so much later that its scheduler must plan other times.
pub(in crate::client::jobs) fn warn_of_unplanned_start(
    name: &LockName,
    id: &RunId,
    started_at: SystemTime,
    run: &RunRecord,
) {
    let RunId::Planned(schedule, interval) = id else { return };
    // A scheduler that plans twice as many runs starts after half of the period.
    let spread = (interval.length() / 5 * 2).clamp(MIN_START_SPREAD, MAX_START_SPREAD);
    let run_began = interval.start.max(run.started());
    let lateness = started_at.duration_since(run_began).unwrap_or_default();
    if lateness <= spread || !run.was_started() {
        return;
    }
    let lateness = format_duration(Duration::from_secs(lateness.as_secs()));
    tracing::warn!(
        target: MISTAKE_TARGET,
        may_not_exclude = true,
        "\"{name}\" is skipped, because '{schedule}' plans no run now; the last one began {lateness} ago. Check this host's \
         clock and the times in its scheduler, or repeat that run with --at {} --again",
        interval.id
    );
}

pub(in crate::client::jobs) fn warn_of_other_zone(name: &LockName, id: &RunId, runs: &[RunRecord]) {
    let RunId::Planned(schedule, _) = id else { return };
    let Some(run) = id.find_other_zone(runs) else { return };
    let ours = schedule.time_zone().unwrap_or("(unnamed)".into());
    let theirs = run.time_zone.as_deref().unwrap_or("(unnamed)");
    tracing::warn!(
        target: MISTAKE_TARGET,
        may_not_exclude = true,
        "\"{name}\" last ran on {} in the time zone {theirs}, but this host uses {ours}; set the same time zone on every host",
        run.host
    );
}

pub(in crate::client::jobs) fn warn_of_future_run(name: &LockName, runs: &[RunRecord], now: SystemTime) {
    let Some(run) = runs.iter().rfind(|run| run.is_from_future(now)) else { return };
    // The text has no times, so that the command prints it once however many such runs follow.
    tracing::warn!(
        target: MISTAKE_TARGET,
        may_not_exclude = true,
        "\"{name}\" has a run on {} that began in the future, so runs may be skipped or repeated; check the clock there \
         and on this host, and see `leasehold jobs --check`",
        run.host
    );
}

pub(in crate::client::jobs) fn warn_of_replaced_schedule(name: &LockName, id: &RunId, definitions: &Definitions) {
    let RunId::Planned(schedule, _) = id else { return };
    let limit = missed_after_option(grace_to_keep(definitions, schedule));
    tracing::warn!(
        target: MISTAKE_TARGET,
        may_not_exclude = true,
        "\"{name}\" is skipped, because its schedule '{schedule}' was replaced; update this host, or undo the change \
         with `leasehold jobs declare NAME --schedule '{schedule}' --replaces NEW{limit}`"
    );
}

pub(super) fn warn_of_edit(name: &LockName, id: &RunId) {
    let period = id.text();
    tracing::warn!(
        target: MISTAKE_TARGET,
        may_not_exclude = true,
        "\"{name}\" skips its run for {period}, because that has taken place on another schedule; {ONE_SCHEDULE}; to run \
         this time anyway, use --at {period} --again"
    );
}

pub(super) fn warn_of_no_catch_up(name: &LockName, id: &RunId, is_edit: bool) {
    let period = id.text();
    let second_line = if is_edit { format!("; {ONE_SCHEDULE}") } else { String::new() };
    tracing::warn!(
        target: MISTAKE_TARGET,
        may_not_exclude = true,
        "\"{name}\" did not have this schedule in this store at {period}, so that run is not caught up; it may have run \
         elsewhere; if it has not, and should run now, use --at {period} in place of --repeat and --catch-up{second_line}"
    );
}

pub(in crate::client::jobs) fn warn_of_unknown_schedule(name: &LockName, schedule: &Schedule) {
    tracing::warn!(
        target: MISTAKE_TARGET,
        may_not_exclude = true,
        "\"{name}\" has no schedule '{schedule}', so this run may repeat the work of another; `leasehold jobs` lists the \
         known names and schedules"
    );
}
