//! Runs the suite on quorums of three and five memory stores. Like real members, they have no queue.

use std::io;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::{Deployment, Factory, Failure, async_trait};
use lock_core::{LockStore, MemoryStore, Quorum};
use tokio::runtime::{Builder, Runtime};

struct Of(usize);
struct Members(Vec<MemoryStore>);

#[async_trait]
impl Factory for Of {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        Ok(Arc::new(Members((0..self.0).map(|_| MemoryStore::new().without_queue()).collect())))
    }

    fn ttl(&self) -> Duration {
        Duration::from_millis(400)
    }

    /// Paused time. The full tier uses threads and the real clock instead, to find races.
    fn runtime(&self) -> io::Result<Runtime> {
        if lock_testkit::is_full_tier() {
            Builder::new_multi_thread().worker_threads(2).enable_all().build()
        } else {
            Builder::new_current_thread().enable_all().start_paused(true).build()
        }
    }
}

#[async_trait]
impl Deployment for Members {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        let members = self.0.iter().map(|store| Arc::new(store.clone()) as Arc<dyn LockStore>);
        Ok(Arc::new(Quorum::open(members).await?))
    }
}

fn main() -> ExitCode {
    let mut deployments = vec![("three", Arc::new(Of(3)) as Arc<dyn Factory>)];
    if lock_testkit::is_full_tier() {
        deployments.push(("five", Arc::new(Of(5))));
    }
    lock_conformance::run_each(deployments)
}
