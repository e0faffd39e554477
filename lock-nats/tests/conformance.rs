//! The conformance suite on one server, or in the full tier on three.

use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use lock_conformance::{ServerControls, SharedServer};
use lock_core::{Driver as _, Registry};
use lock_nats::{FINDING_CODES, NatsDriver};
use lock_testkit::{Nats, Server as _};
use tokio::runtime::Runtime;

fn start() -> Nats {
    Nats::start(if lock_testkit::is_full_tier() { 3 } else { 1 })
}

/// Creates a bucket with `init`, whose writes take the shorter path. The timeouts are long, for a busy machine.
fn url(servers: &Nats, number: u32) -> String {
    let url = servers.url(&format!("case{number}")) + "&connect_timeout=30s&response_timeout=30s";
    let parsed = url.parse().expect("a URL");
    let init = move || Runtime::new().expect("a runtime").block_on(NatsDriver.init(&parsed));
    // The caller's thread may already be in a runtime.
    thread::spawn(init).join().expect("no panic").expect("a new bucket");
    url
}

fn main() -> ExitCode {
    let controls = ServerControls { start, restart: Nats::restart, pause: Nats::pause, resume: Nats::resume, url };
    let registry = Registry::new().with(NatsDriver);
    lock_conformance::run(SharedServer::new(registry, controls, Duration::from_secs(2), FINDING_CODES))
}
