//! Three hosts start the same nightly job, and it runs once.
//!
//! Run with `cargo run --example cron`.

use std::time::Duration;

use leasehold::locking::MaybeRan;
use leasehold::scheduling::Run;
use leasehold::{Locks, Result, Schedule};

/// What cron starts on each host.
async fn start(locks: &Locks, host: &str) -> Result<()> {
    let schedule = "0 3 * * *".parse::<Schedule>()?.in_time_zone("Europe/Berlin")?;
    let job = locks.lock("nightly-report").on_schedule(schedule);
    match job.run_once(async |run| build_report(host, run).await).await? {
        MaybeRan::Ran(Ok(())) => println!("{host}: done."),
        MaybeRan::Ran(Err(error)) => println!("{host}: failed, and will not be repeated today: {error}"),
        MaybeRan::Skipped => println!("{host}: another host has started today's report."),
    }
    Ok(())
}

async fn build_report(host: &str, run: &Run) -> std::io::Result<()> {
    println!("{host}: building the report for {}.", run.period());
    Ok(())
}

#[tokio::main]
pub(crate) async fn main() -> Result<()> {
    let locks = leasehold::connect("memory:").await?;
    for host in ["berlin", "lagos", "quito"] {
        start(&locks, host).await?;
    }
    for run in locks.runs("nightly-report").await? {
        println!("{}: {} after {:?}", run.period, run.outcome, run.duration().unwrap_or_default());
    }
    // If a release has failed, this retries it. Otherwise the lock would stay held until its TTL ends.
    locks.shutdown(Duration::from_secs(10)).await;
    Ok(())
}
