//! The conformance suite on one server, or in the full tier on three.

use std::process::ExitCode;
use std::time::Duration;

use lock_conformance::{ServerControls, SharedServer};
use lock_core::Registry;
use lock_nats::{FINDING_CODES, NatsDriver};
use lock_testkit::{Nats, Server as _};

fn start() -> Nats {
    Nats::start(if lock_testkit::is_full_tier() { 3 } else { 1 })
}

/// The timeouts are long, for a busy machine.
fn url(servers: &Nats, number: u32) -> String {
    servers.create_bucket(&format!("case{number}")) + "&connect_timeout=30s&response_timeout=30s"
}

fn main() -> ExitCode {
    let controls = ServerControls { start, restart: Nats::restart, pause: Nats::pause, resume: Nats::resume, url };
    let registry = Registry::new().with(NatsDriver);
    lock_conformance::run(SharedServer::new(registry, controls, Duration::from_secs(2), FINDING_CODES))
}
