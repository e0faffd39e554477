//! A scan as JSON.

use leasehold::HeldBy;
use serde_json::{Value, json};

use super::monitor::{Monitor, State};
use super::scan::{HeldName, Job, Scan};
use crate::{output, secrets};

const MAX_LIST_ROWS: usize = 1_000;
const MAX_LIST_WAITERS: usize = 100;
/// For locks and for jobs.
const MAX_PAGE_ROWS: usize = 200;
/// For the holders and for the waiters of a name.
const MAX_PAGE_CLAIMS: usize = 5;
const MAX_PAGE_NOTICES: usize = 10;
const MAX_PAGE_VALUE_CHARS: usize = 200;

/// The output of `list --json PREFIX`, and its number of rows before the limit.
pub(super) fn list(scan: &Scan, prefix: &str) -> (Value, usize) {
    let locks = scan.locks.iter().filter(|lock| lock.name.shown.starts_with(prefix));
    let rows = locks.flat_map(|lock| lock.holders.iter().map(move |by| (lock, by)));
    let shown = rows.clone().take(MAX_LIST_ROWS).map(|(lock, by)| {
        let waiters = lock.waiters.as_deref().map(|waiters| &waiters[..waiters.len().min(MAX_LIST_WAITERS)]);
        let mut row = output::json_of(&lock.name.stored, Some(by));
        row["waiters"] = output::json_of_waiters(&lock.name.stored, waiters);
        row
    });
    (shown.collect(), rows.count())
}

/// Everything that the page shows. Only the page reads it, so its shape may change.
pub(super) fn page(monitor: &Monitor, state: &State, filter: &str) -> Value {
    json!({
        "store": monitor.store,
        "interval_ms": output::millis(monitor.interval),
        "scans": state.scans,
        "error": state.scan().err(),
        "age_ms": state.last_scan.as_ref().map(|scan| output::millis(scan.started.elapsed())),
        "scan": state.last_scan.as_ref().map(|scan| page_scan(scan, filter)),
    })
}

fn page_scan(scan: &Scan, filter: &str) -> Value {
    let mut locks: Vec<_> = scan.locks.iter().filter(|lock| lock.name.matches(filter)).collect();
    locks.sort_by_key(|lock| lock.queue_length() == 0);
    let mut jobs: Vec<_> = scan.jobs.iter().flatten().filter(|job| job.name.matches(filter)).collect();
    jobs.sort_by_key(|job| job.status.state.is_healthy());
    let unhealthy = scan.jobs.iter().flatten().filter(|job| !job.status.state.is_healthy());
    let longest = scan.longest_holds().first().map(|(name, time)| json!({ "name": name, "ms": output::millis(*time) }));
    let job_notices = scan.job_notices.iter().take(MAX_PAGE_NOTICES).map(|notice| secrets::in_message(notice));
    json!({
        "time": humantime::format_rfc3339_millis(scan.time).to_string(),
        "duration_ms": output::millis(scan.duration),
        "held": scan.held(),
        "waiters": scan.waiters(),
        "unread_queues": scan.unread_queues(),
        "longest_hold": longest,
        "has_estimated_ages": scan.locks.iter().any(|lock| !lock.seen_for.is_empty()),
        "matching_locks": locks.len(),
        "locks": locks.into_iter().take(MAX_PAGE_ROWS).map(page_lock).collect::<Value>(),
        "queue_notice": scan.queue_notice.as_deref().map(secrets::in_message),
        "all_jobs": scan.jobs.as_ref().map(Vec::len),
        "unhealthy_jobs": unhealthy.count(),
        "matching_jobs": jobs.len(),
        "jobs": jobs.into_iter().take(MAX_PAGE_ROWS).map(page_job).collect::<Value>(),
        "job_notices": job_notices.collect::<Value>(),
        "doctor": scan.doctor.as_ref().ok(),
        "doctor_notice": scan.doctor.as_ref().err(),
    })
}

fn page_lock(lock: &HeldName) -> Value {
    let claim = |by: &HeldBy| {
        let mut claim = output::json_of(&lock.name.stored, Some(by));
        // People read this value, so it is redacted and cut.
        if let Value::String(value) = &mut claim["value"] {
            *value = secrets::in_result(value).chars().take(MAX_PAGE_VALUE_CHARS).collect();
        }
        // JavaScript would round a large number.
        claim["token"] = by.token.as_ref().map(|token| token.number().to_string()).into();
        claim["seen_for_ms"] = by.holder.and_then(|id| lock.seen_for.get(&id)).copied().map(output::millis).into();
        claim
    };
    let first = |claims: &[HeldBy]| claims.iter().take(MAX_PAGE_CLAIMS).map(&claim).collect::<Value>();
    json!({
        "name": lock.name.shown,
        "holders": first(&lock.holders),
        "all_holders": lock.holders.len(),
        "waiters": lock.waiters.as_deref().map(first),
        "all_waiters": lock.queue_length(),
    })
}

fn page_job(job: &Job) -> Value {
    let mut row = job.json.clone();
    row["runs"] = job.runs.clone().into();
    row
}
