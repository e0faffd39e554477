//! The conformance suite on kube-apiserver. Clients have exactly the documented privileges.

use std::process::ExitCode;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, RwLock};
use std::time::Duration;

use lock_conformance::{Deployment, Factory, Failure, async_trait};
use lock_core::{Clock, Driver as _, Fault, Faults, LockStore, Registry};
use lock_kubernetes::KubernetesDriver;
use lock_testkit::{Kubernetes, Server as _};

const ROLE: &str = include_str!("../../docs/deploy/kubernetes-role.yaml");

#[derive(Default)]
struct Servers {
    /// For the cases that do not disturb it.
    shared: OnceLock<Arc<RwLock<Kubernetes>>>,
    cases: AtomicU32,
}

struct Case {
    server: Arc<RwLock<Kubernetes>>,
    url: String,
}

fn start() -> Arc<RwLock<Kubernetes>> {
    Arc::new(RwLock::new(Kubernetes::start()))
}

impl Servers {
    fn case(&self, server: Arc<RwLock<Kubernetes>>) -> Arc<dyn Deployment> {
        let name = format!("case{}", self.cases.fetch_add(1, Ordering::Relaxed));
        let (url, _) = server.read().expect("a usable server").deploy(&name, ROLE);
        // The timeouts are long, for a busy machine.
        Arc::new(Case { server, url: url + "&response_timeout=30s" })
    }
}

#[async_trait]
impl Factory for Servers {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        Ok(self.case(self.shared.get_or_init(start).clone()))
    }

    async fn deploy_for(&self, _fault: Fault) -> Result<Arc<dyn Deployment>, Failure> {
        Ok(self.case(start()))
    }

    fn ttl(&self) -> Duration {
        Duration::from_secs(2)
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        lock_kubernetes::FINDING_CODES
    }

    fn faults(&self) -> Faults {
        Fault::Crash.into()
    }
}

#[async_trait]
impl Deployment for Case {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(KubernetesDriver.open(&self.url.parse()?, &Registry::new(), &Clock::system()).await?)
    }

    async fn inflict(&self, _crash: Fault) -> Result<(), Failure> {
        let server = self.server.clone();
        Ok(tokio::task::spawn_blocking(move || server.write().expect("a usable server").restart()).await?)
    }
}

fn main() -> ExitCode {
    lock_conformance::run(Servers::default())
}
