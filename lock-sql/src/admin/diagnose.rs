//! The parts of a diagnosis that do not depend on the server.

use lock_core::{Finding, Realm, Result, Severity};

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

/// Returns the `queue` finding. It is never a warning, because tables of earlier releases have no queue.
pub fn queue_finding(is_usable: bool, page: &str) -> Finding {
    if is_usable {
        return Finding::info("queue", "waiters are served in order of arrival");
    }
    let text = format!(
        "the queue table is missing or inaccessible, so waiters of different processes are served in no order; run \
         `leasehold init URL`, and grant the privileges listed in docs/stores/{page}.md"
    );
    Finding::info("queue", text)
}

/// Logs the findings that are warnings or errors.
pub fn log_warnings(store: &'static str, findings: &[Finding]) {
    for finding in findings.iter().filter(|finding| finding.severity > Severity::Info) {
        tracing::warn!(target: "leasehold", store, "{finding}");
    }
}
