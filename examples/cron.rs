//! Three hosts start the same nightly job at about the same time, and it runs once.
//!
//! Run with `cargo run --example cron`.

use std::time::Duration;

use leasehold::{Locks, Result};

const HOUR: Duration = Duration::from_secs(3600);

/// What cron starts on each host; true if the job ran here.
async fn start(locks: &Locks, host: &str) -> Result<bool> {
    // Longer than the clocks of the hosts differ, and over before the next night.
    let lock = locks.lock("nightly-report").hold_at_least(HOUR);
    let ran = lock.try_run(async |_guard| println!("{host}: building the report.")).await?.is_some();
    if !ran {
        println!("{host}: another host is running the job or has run it.");
    }
    Ok(ran) // the store keeps the name blocked, and this process may end
}

// Time is paused, so that the next night comes at once. A real program has a plain `#[tokio::main]`.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<()> {
    let locks = leasehold::connect("memory:").await?;
    for _night in 0..2 {
        let mut runs = 0;
        for host in ["berlin", "lagos", "quito"] {
            runs += u32::from(start(&locks, host).await?);
        }
        assert_eq!(runs, 1);
        tokio::time::sleep(24 * HOUR).await;
    }
    Ok(())
}
