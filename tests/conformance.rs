//! Runs the conformance suite on the store of `examples/custom_backend.rs`.

#[allow(dead_code, reason = "the suite does not call the example's `main`")]
#[path = "../examples/custom_backend.rs"]
mod custom_backend;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use leasehold::store::LockStore;
use lock_conformance::{Deployment, Factory, Failure, async_trait};
use tempfile::TempDir;

struct Directories;

/// The data of one case.
struct Data(TempDir);

#[async_trait]
impl Factory for Directories {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        Ok(Arc::new(Data(tempfile::tempdir()?)))
    }

    fn ttl(&self) -> Duration {
        Duration::from_secs(1)
    }
}

#[async_trait]
impl Deployment for Data {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        let store = custom_backend::open(self.0.path()).await?;
        Ok(Arc::new(store))
    }
}

fn main() -> ExitCode {
    lock_conformance::run(Directories)
}
