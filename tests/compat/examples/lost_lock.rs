//! Work is cancelled when its lease is lost, here because an operator breaks the lock.
//!
//! Run with `cargo run --example lost_lock`.

use std::time::Duration;

use leasehold::ErrorKind;
use leasehold::inspecting::BreakMode;
use leasehold::locking::LossReason;

/// Endless work that can be cancelled at each await.
async fn import(rows: &mut u32) {
    loop {
        tokio::time::sleep(Duration::from_millis(5)).await;
        *rows += 1;
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let locks = leasehold::connect("memory:").holder_info("importer").await?;
    let guard = locks.lock("import").ttl(Duration::from_secs(3)).acquire().await?;

    let operator = async {
        let seen = locks.inspect("import").await?.pop().expect("it is held");
        println!("The operator sees {seen}, and breaks the lock.");
        locks.break_lock("import", &seen, BreakMode::Revoke).await
    };
    let mut rows = 0;
    let (stopped, broken) = tokio::join!(guard.while_held(import(&mut rows)), operator);
    assert!(broken?.is_some(), "it was held");
    assert_eq!(stopped, Err(LossReason::NotHeld)); // detected by the next renewal
    println!("The import was stopped after {rows} rows.");

    let release = guard.release().await.expect_err("a lost lease cannot be released");
    assert_eq!(release.kind(), ErrorKind::Lost);
    println!("The release reports the loss too: {release}.");
    Ok(())
}
