//! Runs the suite on the memory store: with per-lease TTLs, with sessions, and without a queue.

use std::io;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::{Deployment, Factory, Failure, async_trait};
use lock_core::{Clock, Expiry, LockStore, MemoryStore};
use tokio::runtime::{Builder, Runtime};

/// Makes the store of a deployment.
struct Memory(fn() -> MemoryStore);
struct Data(MemoryStore);

#[async_trait]
impl Factory for Memory {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        Ok(Arc::new(Data(self.0())))
    }

    fn ttl(&self) -> Duration {
        Duration::from_millis(300)
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        MemoryStore::FINDING_CODES
    }

    fn ends_sessions(&self) -> bool {
        matches!(self.0().guarantees().expiry, Some(Expiry::Session(_)))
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
impl Deployment for Data {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(Arc::new(self.0.clone()))
    }

    async fn end_sessions(&self) -> Result<(), Failure> {
        self.0.end_sessions();
        Ok(())
    }
}

fn main() -> ExitCode {
    let configurations: [(_, fn() -> MemoryStore); 3] = [
        ("leases", MemoryStore::new),
        ("sessions", || MemoryStore::with_sessions(Clock::system())),
        ("polled", || MemoryStore::new().without_queue()),
    ];
    lock_conformance::run_each(configurations.map(|(name, store)| (name, Arc::new(Memory(store)) as Arc<dyn Factory>)))
}
