//! Three hosts start the same nightly job, and it runs once.
//!
//! Run with `cargo run --example cron`.

use leasehold::{Locks, Period, Result, Run};

/// What cron starts on each host.
async fn start(locks: &Locks, host: &str) -> Result<()> {
    let job = locks.lock("nightly-report").once_per(Period::DAY.in_time_zone("Europe/Berlin")?);
    match job.run(async |run| build_report(host, run).await).await? {
        Some(Ok(())) => println!("{host}: done."),
        Some(Err(error)) => println!("{host}: failed, and will not be repeated today: {error}"),
        None => println!("{host}: another host has started today's report."),
    }
    Ok(())
}

async fn build_report(host: &str, run: &Run) -> std::io::Result<()> {
    println!("{host}: building the report for {}.", run.period());
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let locks = leasehold::connect("memory:").await?;
    for host in ["berlin", "lagos", "quito"] {
        start(&locks, host).await?;
    }
    for run in locks.runs("nightly-report").await? {
        println!("{}: {} after {:?}", run.period, run.outcome, run.duration().unwrap_or_default());
    }
    Ok(())
}
