//! Selects stores in the service's configuration file. The program states the guarantees it needs, and the
//! file names the store.
//!
//! Run with `cargo run --example profiles --features sqlite`. It uses a temporary directory.

use std::time::Duration;

use leasehold::locking::FencedGuard;
use leasehold::{Config, ErrorKind};
use serde::Deserialize;

const FILE: &str = r#"
    port = 8080

    [locks.reports]
    url = "memory:"
    ttl = "10s"

    [locks.ledger]
    url = "sqlite:PATH"
    purpose = "correctness"

    [locks.wish]
    url = "memory:"
    purpose = "correctness"
"#;

/// The service's settings, including its lock profiles.
#[derive(Deserialize)]
struct Settings {
    port: u16,
    #[serde(flatten)]
    stores: Config,
}

/// Requires a guard with a token, which the compiler checks.
fn book(guard: &FencedGuard) {
    println!("The profile \"ledger\" acquired {:?} with token {}.", guard.name(), guard.token());
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Next to the executable, because `for_correctness` refuses a temporary directory that is in memory.
    let directory = tempfile::tempdir_in(std::env::current_exe()?.with_file_name(""))?;
    let mut path = directory.path().join("locks.db").display().to_string();
    if cfg!(windows) {
        // TOML reads a backslash as an escape, and a disk's durability must be declared on Windows.
        path = path.replace('\\', "/") + "?durable=true";
    }
    let Settings { port, stores } = toml::from_str(&FILE.replace("PATH", &path))?;
    let registry = leasehold::registry();

    let reports = stores.connect(&registry, "reports")?.await?;
    let guard = reports.lock("nightly-report").acquire().await?;
    println!("The service at port {port} holds {:?} for {:?}.", guard.name(), guard.ttl());

    let ledger = stores.connect(&registry, "ledger")?.for_correctness().await?;
    book(&ledger.lock("invoice/42").acquire().await?);

    // A store that is too weak for the profile's purpose is rejected before any lock is acquired.
    let refused = stores.connect(&registry, "wish")?.await.expect_err("the memory store is not durable");
    assert_eq!(refused.kind(), ErrorKind::TooWeak);
    println!("The profile \"wish\" was rejected: {refused}.");
    drop(guard);
    reports.shutdown(Duration::from_secs(10)).await;
    ledger.shutdown(Duration::from_secs(10)).await;
    Ok(())
}
