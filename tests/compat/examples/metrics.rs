//! Exports lock metrics to Prometheus: holders, waiters, durations and lost leases.
//!
//! Run with `cargo run --example metrics --features metrics`. An optional first argument serves the metrics
//! on port 9184 for that many seconds, and a second one is the store URL.

use std::net::{Ipv4Addr, TcpListener};
use std::time::{Duration, Instant};

use leasehold::Locks;
use leasehold::inspecting::BreakMode;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder};
use tokio::task::JoinSet;

type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

/// Histogram bucket bounds in seconds. The dashboard needs them to show durations.
const BUCKETS: [f64; 13] = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0, 30.0, 300.0];

#[tokio::main]
pub(crate) async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let seconds: u64 = arguments.next().map_or(Ok(0), |seconds| seconds.parse())?;
    let port = if seconds > 0 { 9184 } else { 0 }; // 0 is any free port
    let address = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?.local_addr()?;
    PrometheusBuilder::new()
        .with_http_listener(address)
        .set_buckets_for_metric(Matcher::Prefix("leasehold_".to_owned()), &BUCKETS)?
        .install()?;
    println!("Serving Prometheus metrics at http://{address}/metrics.");

    let locks = leasehold::connect(arguments.next().unwrap_or("memory:".to_owned())).await?;
    let (start, mut rounds) = (Instant::now(), 0);
    while rounds == 0 || start.elapsed().as_secs() < seconds {
        let workers: JoinSet<_> = (0..8).map(|worker| pay_invoices(locks.clone(), worker)).collect();
        let lost = lose_report(&locks).await;
        rounds += u32::from(lost.is_ok());
        // A store outage fails the work in progress, but not the service.
        let outcomes = workers.join_all().await.into_iter().chain([lost]);
        outcomes.filter_map(Result::err).for_each(|error| eprintln!("{error}"));
    }

    let text = reqwest::get(format!("http://{address}/metrics")).await?.text().await?;
    text.lines()
        .filter(|line| line.contains("class=") && !line.contains("_bucket"))
        .for_each(|line| println!("{line}"));
    assert!(text.contains(&format!("class=\"report\",reason=\"not_held\"}} {rounds}\n")), "a loss was not counted");
    assert!(!text.contains("invoice/"), "the name of a lock is a label");
    Ok(())
}

/// Locks one invoice at a time. The class is a metric label; the names are not, because there are too many.
async fn pay_invoices(locks: Locks, worker: u64) -> Result<()> {
    for number in worker..worker + 20 {
        let invoice = locks.lock(format!("invoice/{}", number % 5)).class("invoice").acquire().await?;
        tokio::time::sleep(Duration::from_millis(number)).await;
        invoice.release().await?;
    }
    Ok(())
}

/// Loses a lease, because an operator breaks the lock.
async fn lose_report(locks: &Locks) -> Result<()> {
    let report = locks.lock("nightly").class("report").ttl(Duration::from_secs(3)).acquire().await?;
    let seen = locks.inspect("nightly").await?.pop().ok_or("nobody holds the lock")?;
    locks.break_lock("nightly", &seen, BreakMode::Now).await?;
    report.lost().await;
    Ok(())
}
