//! The conformance suite, on a backend with every optional feature and on one with none.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue should panic")]

#[allow(dead_code, reason = "the suite makes its own lost and late calls")]
mod memory;

use std::io;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::{Deployment, Factory, Failure, Random, async_trait};
use lock_core::LockStore;
use tokio::runtime::{Builder, Runtime};

use self::memory::{Memory, WriteFault};

struct Backends {
    is_full_featured: bool,
}

#[async_trait]
impl Factory for Backends {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        let memory = Memory::new(self.is_full_featured);
        memory.state().random_faults = self.is_full_featured.then(|| (Random::new(1), &[WriteFault::Duplicated][..]));
        Ok(Arc::new(memory))
    }

    fn ttl(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        &["conditional-writes", "clock", "realm"]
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
impl Deployment for Memory {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(Arc::new(Memory::open(self).await?))
    }
}

fn main() -> ExitCode {
    let backends = [("duplicating", true), ("minimal", false)].into_iter();
    lock_conformance::run_each(
        backends.map(|(name, is_full_featured)| (name, Arc::new(Backends { is_full_featured }) as Arc<dyn Factory>)),
    )
}
