//! Runs one test on each store in a list of URLs, with injected faults.
//!
//! `cargo run --example compare_stores --features test-util,sqlite -- memory:test sqlite:target/locks.db`

use std::time::Duration;

use leasehold::testing::{Call, Disturbance, Faulty};
use leasehold::{Clock, Locks, Result};

const DELAY: Duration = Duration::from_millis(50);
/// A request that arrives after its release holds the lock until the lease expires, so a short TTL keeps the test quick.
const TTL: Duration = Duration::from_secs(3);

/// The test: despite the fault, a second client is excluded during the work and gets the lock afterwards.
async fn export_excludes_others(url: &str, call: Call, fault: Disturbance) -> Result<()> {
    let store = Faulty::new(leasehold::registry().open(&url.parse()?, &Clock::system()).await?);
    let (ours, theirs) = (Locks::builder_of(store.clone()).ttl(TTL).build(), leasehold::connect(url).await?);
    let rival = theirs.lock("compare/export").wait(Duration::from_secs(60));

    store.script(call, [fault]);
    let intruder = ours.lock("compare/export").run(async |_guard| rival.try_acquire().await).await??;
    assert!(intruder.is_none(), "two holders");

    store.late_calls_end().await;
    rival.acquire().await?.release().await?;
    ours.close().await;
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
                println!("{}: passed with {fault:?} on {call:?}", url.parse::<leasehold::StoreUrl>()?);
            }
        }
    }
    Ok(())
}
