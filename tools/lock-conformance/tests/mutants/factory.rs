//! [`Mutants`] and [`SessionMutants`]: factories of stores with one flaw, which run in paused time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::{Deployment, Factory, Failure, async_trait};
use lock_core::{LockStore, MemoryStore};
use tokio::runtime::{Builder, Runtime};

use super::flaw::Flaw;
use super::mutant::Mutant;
use super::session_flaw::SessionFlaw;
use super::sessions::Sessions;

/// Deploys the memory store with one flaw.
pub(crate) struct Mutants(pub(crate) Flaw);
struct Data(Mutant);

#[async_trait]
impl Factory for Mutants {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        Ok(Arc::new(Data(Mutant::new(self.0))))
    }

    fn ttl(&self) -> Duration {
        Duration::from_millis(300)
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        MemoryStore::FINDING_CODES
    }

    fn runtime(&self) -> io::Result<Runtime> {
        Builder::new_current_thread().enable_all().start_paused(true).build()
    }
}

#[async_trait]
impl Deployment for Data {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(Arc::new(self.0.open()))
    }
}

/// Deploys the session store with one flaw.
pub(crate) struct SessionMutants(pub(crate) SessionFlaw);
struct SessionData(Sessions);

#[async_trait]
impl Factory for SessionMutants {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        Ok(Arc::new(SessionData(Sessions::new(self.0))))
    }

    fn ttl(&self) -> Duration {
        Duration::from_millis(600)
    }

    fn runtime(&self) -> io::Result<Runtime> {
        Builder::new_current_thread().enable_all().start_paused(true).build()
    }
}

#[async_trait]
impl Deployment for SessionData {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(Arc::new(self.0.open()))
    }
}
