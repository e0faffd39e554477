//! The conformance suite on MinIO. Clients have exactly the documented privileges.

use std::process::ExitCode;
use std::time::Duration;

use lock_conformance::{ServerControls, SharedServer};
use lock_core::Registry;
use lock_object_store::{FINDING_CODES, S3Driver};
use lock_testkit::{Minio, Server as _};

const POLICY: &str = include_str!("../../docs/deploy/s3-policy.json");

/// The timeouts are long, for a busy machine.
fn url(server: &Minio, number: u32) -> String {
    server.url_with_policy(&format!("app/case{number}"), POLICY)
        + "&durable=true&connect_timeout=30s&response_timeout=30s"
}

fn main() -> ExitCode {
    let controls = ServerControls {
        start: Minio::start,
        restart: Minio::restart,
        pause: Minio::pause,
        resume: Minio::resume,
        url,
    };
    let registry = Registry::new().with(S3Driver);
    lock_conformance::run(SharedServer::new(registry, controls, Duration::from_secs(2), FINDING_CODES))
}
