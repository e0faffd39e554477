//! Runs one test on each store in a list of URLs, with injected faults.
//!
//! `cargo run --example compare_stores --features test-util,sqlite -- memory:test sqlite:target/locks.db`

use std::time::Duration;

use leasehold::Result;
use leasehold::connecting::StoreUrl;
use leasehold::testing::{Call, Disturbance};

const DELAY: Duration = Duration::from_millis(50);
/// A request that arrives after its release holds the lock until the lease expires, so a short TTL keeps the test quick.
const TTL: Duration = Duration::from_secs(3);

/// The test: despite the fault, a second client is excluded during the work and gets the lock afterwards.
async fn export_excludes_others(url: &str, call: Call, fault: Disturbance) -> Result<()> {
    let (ours, faults) = leasehold::connect(url).ttl(TTL).faulty().await?;
    let theirs = leasehold::connect(url).await?;
    let rival = theirs.lock("compare/export").wait(Duration::from_secs(60));

    faults.script(call, [fault]);
    let intruder = ours.lock("compare/export").run(async |_guard| rival.try_acquire().await).await??;
    assert!(intruder.is_none(), "two holders");

    faults.late_calls_end().await;
    rival.acquire().await?.release().await?;
    ours.shutdown(Duration::from_secs(5)).await;
    Ok(())
}

#[tokio::main] // in your project: #[tokio::test]
pub(crate) async fn main() -> Result<()> {
    let mut urls: Vec<String> = std::env::args().skip(1).collect();
    if urls.is_empty() {
        urls = vec!["memory:one".into(), "memory:two".into()];
    }
    for url in &urls {
        for call in [Call::Request, Call::Release] {
            for fault in [Disturbance::Fail, Disturbance::FailApplied, Disturbance::ApplyLate(DELAY)] {
                export_excludes_others(url, call, fault).await?;
                println!("{}: passed with {fault:?} on {call:?}", url.parse::<StoreUrl>()?);
            }
        }
    }
    Ok(())
}
