//! The conformance suite on Azurite.

use std::process::ExitCode;
use std::time::Duration;

use lock_conformance::{ServerControls, SharedServer};
use lock_core::Registry;
use lock_object_store::azure::{AzureDriver, FINDING_CODES};
use lock_testkit::{Azurite, Server as _};

/// The timeouts are long, for a busy machine.
fn url(server: &Azurite, number: u32) -> String {
    server.url(&format!("app/case{number}")) + "&durable=true&connect_timeout=30s&response_timeout=30s"
}

fn main() -> ExitCode {
    let controls = ServerControls {
        start: Azurite::start,
        // A clean restart, because the emulator does not survive a crash.
        restart: Azurite::restart,
        pause: Azurite::pause,
        resume: Azurite::resume,
        url,
    };
    let registry = Registry::new().with(AzureDriver);
    lock_conformance::run(SharedServer::new(registry, controls, Duration::from_secs(2), FINDING_CODES))
}
