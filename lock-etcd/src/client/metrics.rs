//! [`LogSyncs`]: detects from a member's metrics whether it syncs its log.

use lock_core::kit::ask_plainly;

/// The counters from a member's metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogSyncs {
    applied: u64,
    syncs: u64,
}

/// The number of applied writes which ensures that at least one was also logged between the two readings.
const MIN_WRITES: u64 = 2;

impl LogSyncs {
    /// Reads the counters of the member at this URL. Returns `None` if they are not available without TLS.
    pub(crate) async fn read(endpoint: &str) -> Option<LogSyncs> {
        let server = endpoint.strip_prefix("http://")?;
        let request = format!("GET /metrics HTTP/1.0\r\nHost: {server}\r\n\r\n");
        LogSyncs::parse(&ask_plainly(server, &request).await.ok()?)
    }

    fn parse(metrics: &str) -> Option<LogSyncs> {
        let counter = |name: &str| {
            let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
            // Large values use exponent notation.
            value.trim().parse::<f64>().ok().map(|value| value as u64)
        };
        let applied = counter("etcd_server_proposals_applied_total")?;
        Some(LogSyncs { applied, syncs: counter("etcd_disk_wal_fsync_duration_seconds_count")? })
    }

    /// Compares the counters from before and after a few writes. Returns `None` if they are inconclusive.
    pub(crate) fn is_synced(before: Option<LogSyncs>, after: Option<LogSyncs>) -> Option<bool> {
        let (before, after) = before.zip(after)?;
        let has_synced = after.syncs != before.syncs;
        (has_synced || after.applied.saturating_sub(before.applied) >= MIN_WRITES).then_some(has_synced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_without_syncs_are_detected() {
        let at = |applied, syncs| Some(LogSyncs { applied, syncs });
        let observed = [at(12, 3), at(11, 2), None, at(12, 2)].map(|after| LogSyncs::is_synced(at(10, 2), after));
        assert_eq!(observed, [Some(true), None, None, Some(false)]);
    }

    #[test]
    fn counters_are_parsed_from_metrics() {
        let metrics = "# TYPE etcd_server_proposals_applied_total gauge\netcd_server_proposals_applied_total 1.5e+06\n\
                       etcd_disk_wal_fsync_duration_seconds_count 7\n";
        assert_eq!(LogSyncs::parse(metrics), Some(LogSyncs { applied: 1_500_000, syncs: 7 }));
        assert_eq!(LogSyncs::parse("HTTP/1.0 404 Not Found\r\n\r\n"), None);
    }
}
