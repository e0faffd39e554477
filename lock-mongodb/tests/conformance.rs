//! The conformance suite on one server, or in the full tier on three.

use std::process::ExitCode;
use std::time::Duration;

use lock_conformance::{ServerControls, SharedServer};
use lock_core::Registry;
use lock_mongodb::{FINDING_CODES, MongoDbDriver};
use lock_testkit::{MongoDb, Server as _};

fn start() -> MongoDb {
    MongoDb::start(if lock_testkit::is_full_tier() { 3 } else { 1 })
}

/// The timeouts are long, for a busy machine.
fn url(servers: &MongoDb, number: u32) -> String {
    format!("{}?collection=case{number}&connect_timeout=30s&response_timeout=30s", servers.url("app"))
}

fn main() -> ExitCode {
    let controls =
        ServerControls { start, restart: MongoDb::restart, pause: MongoDb::pause, resume: MongoDb::resume, url };
    let registry = Registry::new().with(MongoDbDriver);
    // This also scales the time limit of a case. Three members sync each write, and elect for 10 s after each crash.
    let ttl = Duration::from_secs(if lock_testkit::is_full_tier() { 6 } else { 3 });
    lock_conformance::run(SharedServer::new(registry, controls, ttl, FINDING_CODES))
}
