//! The conformance suite rejects a backend that reports a record's modification time as the server's clock.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use lock_cas::{Backend, CasConfig, CasStore, Read, Stamp, Update};
use lock_conformance::{Deployment, Factory, Failure, Suite};
use lock_core::{Clock, LockStore, Result, async_trait};
use tokio::runtime::{Builder, Runtime};

use crate::memory::Memory;

#[derive(Clone, Debug)]
struct StoredDates {
    memory: Memory,
    modified: Arc<Mutex<HashMap<String, SystemTime>>>,
}

#[async_trait]
impl Backend for StoredDates {
    type Version = u64;

    async fn read(&self, key: &str) -> Result<Read<u64>> {
        let mut read = self.memory.read(key).await?;
        read.stamp.date = self.modified.lock().unwrap().get(key).copied();
        Ok(read)
    }

    async fn write(&self, key: &str, before: Option<&u64>, update: &Update) -> Result<Option<(u64, Stamp)>> {
        let mut written = self.memory.write(key, before, update).await?;
        if let Some((_, stamp)) = &mut written {
            self.modified.lock().unwrap().insert(key.to_owned(), stamp.date.take().unwrap());
        }
        Ok(written)
    }

    async fn keys(&self) -> Result<Vec<String>> {
        self.memory.keys().await
    }
}

#[async_trait]
impl Deployment for StoredDates {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(Arc::new(CasStore::open(self.clone(), CasConfig::new("test"), &Clock::system()).await?))
    }
}

struct Backends;

#[async_trait]
impl Factory for Backends {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        Ok(Arc::new(StoredDates { memory: Memory::new(true), modified: Arc::default() }))
    }

    fn ttl(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn runtime(&self) -> io::Result<Runtime> {
        Builder::new_current_thread().enable_all().start_paused(true).build()
    }
}

#[test]
fn conformance_suite_rejects_a_stored_date() {
    let report = Suite::new(Backends).only("expiry::lease_of_an_idle_name").run().unwrap();
    assert_eq!(report.failed().len(), 1, "{report:?}");
    assert!(format!("{report:?}").contains("granted"), "{report:?}");
}
