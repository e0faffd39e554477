//! The documented metric names and labels, as Prometheus reads them.

use leasehold::Fence;
use leasehold::locking::LossReason;
use leasehold::testing::{Call, Disturbance, TestStore};
use metrics_exporter_prometheus::PrometheusBuilder;

const SERIES: &str = r#"
leasehold_acquisitions_total{store="memory",class="reports"}
leasehold_breaks_total{store="memory"}
leasehold_contentions_total{store="memory",class="reports"}
leasehold_fence_refusals_total
leasehold_hold_seconds_count{store="memory",class="reports"}
leasehold_leases_held{store="memory",class="reports"}
leasehold_losses_total{store="memory",class="reports",reason="expired"}
leasehold_losses_total{store="memory",class="reports",reason="not_held"}
leasehold_losses_total{store="memory",class="reports",reason="session_ended"}
leasehold_outages_total{store="memory"}
leasehold_remaining_validity_seconds_count{store="memory",class="reports"}
leasehold_retries_total{store="memory"}
leasehold_store_call_seconds_count{store="memory",verb="request",outcome="ok"}
leasehold_store_call_seconds_count{store="memory",verb="request",outcome="error"}
leasehold_store_call_seconds_count{store="memory",verb="request",outcome="no_answer"}
leasehold_store_call_seconds_count{store="memory",verb="renew",outcome="ok"}
leasehold_store_call_seconds_count{store="memory",verb="release",outcome="ok"}
leasehold_store_call_seconds_count{store="memory",verb="inspect",outcome="ok"}
leasehold_wait_seconds_count{store="memory",class="reports"}
leasehold_waiters{store="memory",class="reports"}
"#;

#[tokio::test(start_paused = true)]
async fn every_documented_series_is_exported() -> Result<(), Box<dyn std::error::Error>> {
    let prometheus = PrometheusBuilder::new().install_recorder()?;
    let (store, _fence) = (TestStore::new(), Fence::in_memory());
    let locks = store.locks();
    let lock = locks.lock("report").class("reports");

    store.script(Call::Request, [Disturbance::Fail, Disturbance::Hang]);
    let guard = lock.acquire().await?;
    guard.renew().await?;
    locks.inspect("report").await?;
    guard.release().await?;
    let guard = lock.acquire().await?;
    store.always(Call::Renew, Disturbance::Fail);
    assert_eq!(guard.lost().await, LossReason::Expired);

    let text = prometheus.render();
    let exported: Vec<_> = text.lines().filter_map(|line| line.split(' ').next()).collect();
    let missing: Vec<_> = SERIES.split_whitespace().filter(|series| !exported.contains(series)).collect();
    assert!(missing.is_empty(), "{missing:#?} are missing from\n{text}");
    Ok(())
}
