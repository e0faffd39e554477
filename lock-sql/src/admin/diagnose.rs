//! The guarantees of lease rows, and the parts of a diagnosis that do not depend on the server.

use std::time::Duration;

use lock_core::{
    ClockKind, DEFAULT_CALL_TIMEOUT, Effect, Error, ErrorExt as _, Expiry, Fault, Faults, Finding, Guarantees, Offers,
    Realm, Result, Severity, WaitStyle,
};

/// The guarantees on a server that syncs every commit, and that no lagging server can replace.
///
/// Leases expire by the server's wall clock, so a clock step, which can also follow a pause, ends or prolongs them.
/// Tokens are not affected.
pub const AT_BEST: Guarantees = Guarantees::NONE
    .records_survive(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver]))
    .tokens_survive(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver, Fault::ClockStep, Fault::Pause]))
    .expiry(Expiry::Ttl(ClockKind::Wall))
    .waiting(WaitStyle::Queued)
    .offers(Offers::ALL)
    .run_records(true)
    .holder_times(true);

/// Limits the first request of a diagnosis, including its wait for a connection.
///
/// The store's timeouts do not cover that wait, and on a silent server each earlier caller would time out first.
pub async fn begin_diagnosis<T>(
    connect_timeout: Duration,
    response_timeout: Duration,
    request: impl Future<Output = T>,
) -> Result<T> {
    let limit = connect_timeout.saturating_add(response_timeout).max(DEFAULT_CALL_TIMEOUT);
    tokio::time::timeout(limit, request).await.map_err(|_| Error::no_answer("diagnosing", limit, Effect::None))
}

/// Adds the `realm` finding, and sorts the findings by `codes`. `read` is the outcome of reading the tables; an error
/// replaces the `table` finding.
pub fn complete_diagnosis(
    mut findings: Vec<Finding>,
    codes: &[&str],
    read: Result<Realm>,
    known: &Realm,
) -> Vec<Finding> {
    match read {
        Ok(now) if now == *known => findings.push(Finding::info("realm", now.to_string())),
        Ok(now) => {
            let text = format!(
                "the store has realm {now}, but this process expects {known}: the data was replaced, or a new realm \
                 was started; new tokens are not comparable with earlier ones"
            );
            findings.push(Finding::error("realm", text));
        }
        Err(error) => {
            findings.retain(|finding| finding.code != "table");
            findings.push(Finding::error("table", error.to_string()));
            findings.push(Finding::error("realm", format!("unknown; this process expects {known}")));
        }
    }
    findings.sort_by_key(|finding| codes.iter().position(|code| *code == finding.code));
    findings
}

/// Returns the `queue` finding.
pub fn queue_finding(is_usable: bool) -> Finding {
    if is_usable {
        return Finding::info("queue", "waiters are served in order of arrival");
    }
    let text = "the queue table is missing or inaccessible, so waiters of different processes are served in no order; \
                run `leasehold init URL`, and grant the privileges select, insert, update and delete on the table \
                that ends in _queue";
    Finding::warning("queue", text)
}

/// Logs the findings that are warnings or errors.
pub fn log_warnings(store: &'static str, findings: &[Finding]) {
    for finding in findings.iter().filter(|finding| finding.severity > Severity::Info) {
        tracing::warn!(target: "leasehold", store, "{finding}");
    }
}
