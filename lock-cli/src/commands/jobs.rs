//! `leasehold jobs`: lists scheduled jobs, and checks that their runs took place.

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;

use leasehold::scheduling::{JobState, JobStatus};
use leasehold::{ErrorKind, LockName, RunRecord, Schedule};
use serde_json::{Value, json};

use super::runs;
use crate::cli::{Jobs, StoreArgs};
use crate::failure::{Failure, status};
use crate::{output, store};

const HEADER: [&str; 6] = ["NAME", "SCHEDULE", "STATE", "LAST OUTCOME", "LAST SUCCESS", "NEXT RUN"];

/// Shows one line per schedule of each job.
pub(crate) async fn run(args: Jobs, store_args: &StoreArgs) -> Result<ExitCode, Failure> {
    let named = args.names.iter().map(|name| store::name(name)).collect::<Result<Vec<_>, _>>()?;
    let (locks, store) = (super::locks(store_args).await?, store::describe(&store::chosen(store_args)?));
    let names = if named.is_empty() { locks.jobs().await? } else { named };
    let (mut jobs, mut problems) = (Vec::new(), Vec::new());
    for name in &names {
        match locks.job_status(name, args.grace).await {
            Ok(statuses) if statuses.is_empty() => {
                problems
                    .push(format!("\"{name}\" has no run records in {store}; `leasehold jobs` lists the known jobs"));
            }
            Ok(statuses) => jobs.extend(statuses.into_iter().map(|status| (name, status))),
            // One damaged record must not hide the other jobs.
            Err(error) if error.kind() == ErrorKind::Protocol => problems.push(error.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
    if args.json {
        output::print(&jobs.iter().map(|(name, job)| to_json(name, job)).collect::<Value>().to_string())?;
    } else if !args.check {
        print_table(jobs.iter().map(|(name, job)| row(name, job)).collect())?;
    }
    if names.is_empty() {
        let text = format!("no job has run records in {store}");
        // To a monitor, an empty store is the wrong one, or one that has lost its data.
        if args.check { problems.push(text) } else { output::print_advice(&text) }
    }
    if args.check {
        problems.extend(jobs.iter().filter_map(|(name, job)| problem(name, job)));
    }
    problems.iter().for_each(|problem| output::print_warning(problem));
    Ok(if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(status::CHECK_FAILED) })
}

fn print_table(rows: Vec<Vec<String>>) -> Result<(), Failure> {
    if rows.is_empty() || !io::stdout().is_terminal() {
        return rows.iter().try_for_each(|row| output::print(&row.join("\t")));
    }
    output::print(&output::table(&[vec![HEADER.map(str::to_owned).to_vec()], rows].concat()))
}

fn row(name: &LockName, job: &JobStatus) -> Vec<String> {
    let zone = job.schedule.as_ref().and_then(Schedule::time_zone);
    let time = |time: Option<_>| time.map_or("–".to_owned(), |time| output::format_time(time, zone.as_deref()));
    let schedule = match (&job.schedule, &zone) {
        (Some(schedule), Some(zone)) => format!("{schedule} {zone}"),
        (Some(schedule), None) => schedule.to_string(),
        (None, _) => "–".to_owned(),
    };
    let (state, success) =
        (if job.state.is_healthy() { "ok".to_owned() } else { job.state.to_string() }, job.last_success());
    let cells = [name.to_string(), schedule, state, runs::outcome(&job.runs[0])];
    let times = [time(success.map(RunRecord::started)), time(job.next_run)];
    cells.iter().chain(&times).map(|cell| output::escape(cell)).collect()
}

/// Why a job fails the check.
fn problem(name: &LockName, job: &JobStatus) -> Option<String> {
    let period = &job.period;
    let run = job.runs.iter().find(|run| run.period == *period).unwrap_or(&job.runs[0]);
    let text = match (job.state, &job.schedule) {
        (state, _) if state.is_healthy() => return None,
        (JobState::Failed, _) => format!("the run for {period} on {} is recorded as {}", run.host, runs::outcome(run)),
        (JobState::Blocked, _) => {
            format!(
                "the run for {period} has not started, because an earlier run still holds the lock; see `leasehold status`"
            )
        }
        (_, Some(schedule)) => format!(
            "the run for {period} was missed; if this schedule is no longer used, run `leasehold clear` with the job's \
             name and --schedule '{schedule}'"
        ),
        (_, None) => format!("the run for the period {period} was missed"),
    };
    Some(format!("\"{name}\": {text}"))
}

/// One schedule, with the fields that `docs/reference/command.md` lists.
pub(super) fn to_json(name: &LockName, job: &JobStatus) -> Value {
    json!({
        "name": name.as_str(),
        "schedule": job.schedule.as_ref().map(Schedule::to_string),
        "time_zone": job.schedule.as_ref().and_then(Schedule::time_zone),
        "ok": job.state.is_healthy(),
        "state": job.state.to_string(),
        "period": job.period,
        "last_run": runs::json(&job.runs[0]),
        "last_success": job.last_success().map(runs::json),
        "next_run": job.next_run.map(runs::format_utc),
    })
}
