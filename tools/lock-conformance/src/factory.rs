//! [`Factory`] and [`Deployment`]: the store under test.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use lock_core::{Fault, Faults, LockStore};
use tokio::runtime::{Builder, Runtime};

/// The reason why a case failed, or why a deployment could not be created.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Creates deployments of the store under test.
#[async_trait]
pub trait Factory: Send + Sync + 'static {
    /// Creates a deployment with dedicated data: a directory, a database, or a key prefix that no other case uses.
    /// Cases run concurrently, use the same names, and start new realms.
    ///
    /// # Errors
    ///
    /// Any error fails the case.
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure>;

    /// Creates a deployment on which `fault` will be [inflicted](Deployment::inflict). It must share nothing with other
    /// deployments that the fault would disturb.
    ///
    /// # Errors
    ///
    /// Any error fails the case.
    async fn deploy_for(&self, _fault: Fault) -> Result<Arc<dyn Deployment>, Failure> {
        self.deploy().await
    }

    /// The shortest TTL that makes sense for this store: long compared to one call to it, and short
    /// enough to wait for. All times of the suite are multiples of it.
    fn ttl(&self) -> Duration;

    /// The finding codes that the store documents, or none to skip the comparison. The diagnosis of a healthy store
    /// must have exactly these.
    fn finding_codes(&self) -> &'static [&'static str] {
        &[]
    }

    /// The faults that its deployments can [inflict](Deployment::inflict). Cases for other faults
    /// do not apply.
    fn faults(&self) -> Faults {
        Faults::NONE
    }

    /// Whether its deployments can [end sessions](Deployment::end_sessions).
    fn ends_sessions(&self) -> bool {
        false
    }

    /// Builds the runtime of one case. The default has two worker threads and the real clock.
    ///
    /// A store that uses neither I/O nor other threads can run in paused time, where no case waits for a TTL. This
    /// needs tokio's `test-util` feature. One thread finds fewer races, so run the suite with the default too.
    ///
    /// ```
    /// # use tokio::runtime::{Builder, Runtime};
    /// # struct Memory;
    /// # impl Memory {
    /// fn runtime(&self) -> std::io::Result<Runtime> {
    ///     Builder::new_current_thread().enable_all().start_paused(true).build()
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Any error fails the case.
    fn runtime(&self) -> std::io::Result<Runtime> {
        Builder::new_multi_thread().worker_threads(2).enable_all().build()
    }
}

/// One deployment of the store under test. Dropping it removes its temporary resources.
#[async_trait]
pub trait Deployment: Send + Sync + 'static {
    /// Opens a handle on the data of this deployment, as another process would. Handles may be
    /// dropped and opened again while the deployment lives.
    ///
    /// # Errors
    ///
    /// Any error fails the case.
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure>;

    /// Like [`open`](Deployment::open), but connects through proxies, with which `lock-simulator` cuts and holds
    /// connections. `proxy` takes the port of a server on 127.0.0.1, and returns the port to use instead.
    ///
    /// The default connects directly. The simulator then disturbs only whole calls.
    ///
    /// # Errors
    ///
    /// As for [`open`](Deployment::open).
    async fn open_through(&self, _proxy: &(dyn Fn(u16) -> u16 + Sync)) -> Result<Arc<dyn LockStore>, Failure> {
        self.open().await
    }

    /// Inflicts `fault` and waits until the store can be used again. Handles that were opened
    /// before may be broken.
    ///
    /// # Errors
    ///
    /// Any error fails the case.
    async fn inflict(&self, fault: Fault) -> Result<(), Failure> {
        Err(format!("this deployment cannot inflict the fault: {fault}").into())
    }

    /// Ends every session at the server, as if its heartbeats had stopped. The handles must detect this before their
    /// deadlines.
    ///
    /// # Errors
    ///
    /// Any error fails the case.
    async fn end_sessions(&self) -> Result<(), Failure> {
        Err("this deployment cannot end sessions".into())
    }

    /// The cluster's election term, for a store that replaces its sessions after an election. Such a store may find
    /// only that its locks are gone, and not that their session [was ended](Deployment::end_sessions). The case that
    /// tells the two apart is repeated if the term has changed. The default is `None`, which excuses nothing.
    ///
    /// # Errors
    ///
    /// Any error fails the case.
    async fn election_term(&self) -> Result<Option<u64>, Failure> {
        Ok(None)
    }
}
