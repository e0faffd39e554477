//! The conformance suite on MinIO. Clients have exactly the documented privileges.

use std::process::ExitCode;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, RwLock};
use std::time::Duration;

use lock_conformance::{Deployment, Factory, Failure, async_trait};
use lock_core::{Clock, Driver as _, Fault, Faults, LockStore, Registry};
use lock_object_store::S3Driver;
use lock_testkit::{Minio, Server as _};

const POLICY: &str = include_str!("../../docs/deploy/s3-policy.json");

#[derive(Default)]
struct Servers {
    /// For the cases that do not disturb it.
    shared: OnceLock<Arc<RwLock<Minio>>>,
    cases: AtomicU32,
}

struct Case {
    server: Arc<RwLock<Minio>>,
    url: String,
}

fn start() -> Arc<RwLock<Minio>> {
    Arc::new(RwLock::new(Minio::start()))
}

impl Servers {
    fn case(&self, server: Arc<RwLock<Minio>>) -> Arc<dyn Deployment> {
        let name = format!("app/case{}", self.cases.fetch_add(1, Ordering::Relaxed));
        let url = server.read().expect("a usable server").url_with_policy(&name, POLICY);
        // The timeouts are long, for a busy machine.
        Arc::new(Case { server, url: url + "&durable=true&connect_timeout=30s&response_timeout=30s" })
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
        lock_object_store::FINDING_CODES
    }

    fn faults(&self) -> Faults {
        Fault::Crash.into()
    }
}

#[async_trait]
impl Deployment for Case {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(S3Driver.open(&self.url.parse()?, &Registry::new(), &Clock::system()).await?)
    }

    async fn inflict(&self, _crash: Fault) -> Result<(), Failure> {
        let server = self.server.clone();
        Ok(tokio::task::spawn_blocking(move || server.write().expect("a usable server").restart()).await?)
    }
}

fn main() -> ExitCode {
    lock_conformance::run(Servers::default())
}
