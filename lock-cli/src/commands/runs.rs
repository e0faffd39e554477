//! Run records: how `run` and `status` show them, and `leasehold clear`.

use std::process::ExitCode;

use leasehold::{Error, ErrorKind, LockName, Locks, RunOutcome, RunRecord};
use serde_json::{Value, json};

use crate::cli::{Clear, StoreArgs};
use crate::failure::{Failure, status};
use crate::{output, store};

/// The number of runs in the text of `status`. Its JSON has all of them.
const SHOWN_RUNS: usize = 7;

/// Deletes the record of one period.
pub(crate) async fn clear(args: Clear, store_args: &StoreArgs) -> Result<ExitCode, Failure> {
    let (name, period) = (store::name(&args.name)?, args.period);
    if !super::locks(store_args).await?.clear_run(&name, &period).await? {
        let text = format!("\"{name}\" has no run for the period {period:?}; `leasehold status` lists its periods");
        return Err(Failure::new(status::NOTHING_DONE, text));
    }
    output::print_notice(&format!("\"{name}\" can run again for {period}"));
    Ok(ExitCode::SUCCESS)
}

/// The runs of a name, the latest first. A user who may only read locks can still see their status.
pub(super) async fn read(locks: &Locks, name: &LockName) -> Result<Vec<RunRecord>, Error> {
    match locks.runs(name).await {
        Err(error) if error.kind() == ErrorKind::Denied => {
            tracing::debug!(%error, "run records are not shown");
            Ok(Vec::new())
        }
        runs => runs,
    }
}

/// The failure of a run whose period was already started.
pub(super) fn skipped(name: &LockName, run: &RunRecord) -> Failure {
    let outcome = match run.outcome {
        RunOutcome::Running => String::new(),
        outcome => format!(", and {outcome}"),
    };
    let (period, host) = (&run.period, &run.host);
    let text = format!("\"{name}\" was already started for {period} on {host} at {}{outcome}", started(run));
    Failure::new(status::NOT_FREE, text)
}

fn started(run: &RunRecord) -> String {
    humantime::format_rfc3339_seconds(run.started()).to_string()
}

pub(super) fn table(runs: &[RunRecord]) -> String {
    let row = |run: &RunRecord| {
        let reason = if run.reason.is_empty() { String::new() } else { format!(": {}", run.reason) };
        let attempt = if run.attempt > 1 { format!(" (attempt {})", run.attempt) } else { String::new() };
        let duration = run.duration().map_or("–".to_owned(), output::format_duration);
        [&run.period, &started(run), &run.host, &duration, &format!("{}{reason}{attempt}", run.outcome)]
            .map(|cell| output::escape(cell))
            .to_vec()
    };
    let head = ["PERIOD", "STARTED", "HOST", "DURATION", "OUTCOME"].map(str::to_owned).to_vec();
    output::table(&std::iter::once(head).chain(runs.iter().take(SHOWN_RUNS).map(row)).collect::<Vec<_>>())
}

/// One run, with the fields that `docs/reference/command.md` lists.
pub(super) fn json(run: &RunRecord) -> Value {
    json!({
        "period": run.period,
        "attempt": run.attempt,
        "outcome": run.outcome,
        "reason": (!run.reason.is_empty()).then_some(&run.reason),
        "started": started(run),
        "duration_ms": run.duration().map(output::millis),
        "host": run.host,
        "pid": run.pid,
        "holder": run.holder,
        "token": run.token,
    })
}
