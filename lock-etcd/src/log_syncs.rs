//! [`LogSyncs`]: whether a member syncs its log, by its own counters.

use lock_core::Finding;
use lock_core::kit::ask_plainly;

/// The counters of a member, as its metrics tell them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogSyncs {
    applied: u64,
    syncs: u64,
}

const CODE: &str = "sync";

/// Number of writes of which one at least was written while the member was looked at, and not only
/// applied then.
const MIN_WRITES: u64 = 2;

impl LogSyncs {
    /// The counters of the member at this URL; `None` if it does not tell them without TLS.
    pub(crate) async fn read(endpoint: &str) -> Option<LogSyncs> {
        let server = endpoint.strip_prefix("http://")?;
        let question = format!("GET /metrics HTTP/1.0\r\nHost: {server}\r\n\r\n");
        LogSyncs::parse(&ask_plainly(server, &question).await.ok()?)
    }

    fn parse(metrics: &str) -> Option<LogSyncs> {
        let counter = |name: &str| {
            let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
            // Great ones have an exponent.
            value.trim().parse::<f64>().ok().map(|value| value as u64)
        };
        let applied = counter("etcd_server_proposals_applied_total")?;
        Some(LogSyncs { applied, syncs: counter("etcd_disk_wal_fsync_duration_seconds_count")? })
    }

    /// The finding `sync`, by the counters before and after a few writes.
    pub(crate) fn finding(before: Option<LogSyncs>, after: Option<LogSyncs>) -> Finding {
        let (Some(before), Some(after)) = (before, after) else {
            return Finding::info(CODE, "unknown: metrics are read only without TLS");
        };
        if after.syncs != before.syncs {
            return Finding::info(CODE, "the log is synced to disk");
        }
        if after.applied.saturating_sub(before.applied) < MIN_WRITES {
            return Finding::info(CODE, "unknown: no writes occurred during the check");
        }
        let text = "the log is not synced to disk, so a power loss can lose locks and tokens; remove --unsafe-no-fsync";
        Finding::error(CODE, text)
    }
}

#[cfg(test)]
mod tests {
    use lock_core::Severity;

    use super::*;

    #[test]
    fn a_member_that_writes_and_does_not_sync_is_an_error() {
        let at = |applied, syncs| Some(LogSyncs { applied, syncs });
        let severity = |after| LogSyncs::finding(at(10, 2), after).severity;
        assert_eq!([severity(at(12, 3)), severity(at(11, 2)), severity(None)], [Severity::Info; 3]);
        assert_eq!(severity(at(12, 2)), Severity::Error);
    }

    #[test]
    fn its_counters_are_read_from_its_metrics() {
        let metrics = "# TYPE etcd_server_proposals_applied_total gauge\netcd_server_proposals_applied_total 1.5e+06\n\
                       etcd_disk_wal_fsync_duration_seconds_count 7\n";
        assert_eq!(LogSyncs::parse(metrics), Some(LogSyncs { applied: 1_500_000, syncs: 7 }));
        assert_eq!(LogSyncs::parse("HTTP/1.0 404 Not Found\r\n\r\n"), None);
    }
}
