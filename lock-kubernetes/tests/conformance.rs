//! The conformance suite on kube-apiserver. Clients have exactly the documented privileges.

use std::process::ExitCode;
use std::time::Duration;

use lock_conformance::{ServerControls, SharedServer};
use lock_core::Registry;
use lock_kubernetes::{FINDING_CODES, KubernetesDriver};
use lock_testkit::{Kubernetes, Server as _};

const ROLE: &str = include_str!("../../docs/deploy/kubernetes-role.yaml");

/// The timeouts are long, for a busy machine.
fn url(server: &Kubernetes, number: u32) -> String {
    server.deploy(&format!("case{number}"), ROLE).0 + "&response_timeout=30s"
}

fn main() -> ExitCode {
    let controls = ServerControls {
        start: Kubernetes::start,
        restart: Kubernetes::restart,
        pause: Kubernetes::pause,
        resume: Kubernetes::resume,
        url,
    };
    let registry = Registry::new().with(KubernetesDriver);
    lock_conformance::run(SharedServer::new(registry, controls, Duration::from_secs(2), FINDING_CODES))
}
