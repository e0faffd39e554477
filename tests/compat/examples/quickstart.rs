//! Acquires and releases a lock while a second client competes for it.
//!
//! Run with `cargo run --example quickstart`. To use another store, pass its URL, such as
//! `sqlite:/tmp/locks.db` with `--features sqlite`.

use std::time::Duration;

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = std::env::args().nth(1).unwrap_or("memory:".to_owned());
    let locks = leasehold::connect(&url).holder_info("quickstart").await?;

    let report = locks.lock("nightly-report").ttl(Duration::from_secs(10));
    let guard = report.acquire().await?;
    println!(
        "Acquired {:?}; the lease is valid for {:?} and is renewed in the background.",
        guard.name(),
        guard.remaining()
    );

    // `try_acquire` never waits, and a held lock is not an error.
    assert!(report.try_acquire().await?.is_none(), "two holders at once");
    let by = locks.inspect("nightly-report").await?.pop().expect("it is held");
    println!("A second attempt failed: the lock is held by {by}.");

    // The wait limit is optional. The waiter gets the lock when it is released.
    let waiter = tokio::spawn(report.clone().wait(Duration::from_secs(10)).acquire());

    let pages = guard.while_held(build_report()).await?;
    println!("Built a report of {pages} pages while holding the lock.");
    guard.release().await?; // Ok: it was held until now

    let guard = waiter.await??;
    println!("The waiter now holds {:?} with token {:?}.", guard.name(), guard.token_if_any());
    Ok(()) // drops the guard, which releases the lock before the program exits
}

async fn build_report() -> u32 {
    tokio::time::sleep(Duration::from_millis(50)).await;
    12
}
