//! [`SharedServer`]: deployments on one server, for a store that is opened by URL.

use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Clock, Fault, Faults, LockStore, Registry, async_trait};

use crate::factory::{Deployment, Factory, Failure};
use crate::killable_servers::ServerControls;

/// A [`Factory`] for a server that is slow to start. All cases share one, but each crash case gets a dedicated server.
pub struct SharedServer<S> {
    registry: Registry,
    controls: ServerControls<S>,
    ttl: Duration,
    finding_codes: &'static [&'static str],
    shared: OnceLock<S>,
    deployments: AtomicU32,
}

struct Case<S> {
    registry: Registry,
    url: String,
    restart: fn(&mut S),
    /// `None` on the shared server.
    dedicated: Option<Arc<Mutex<S>>>,
}

impl<S> SharedServer<S> {
    /// Creates a factory whose URLs `registry` opens, with this [`Factory::ttl`] and these
    /// [`Factory::finding_codes`].
    pub fn new(
        registry: Registry,
        controls: ServerControls<S>,
        ttl: Duration,
        finding_codes: &'static [&'static str],
    ) -> SharedServer<S> {
        SharedServer { registry, controls, ttl, finding_codes, shared: OnceLock::new(), deployments: AtomicU32::new(0) }
    }

    fn case(&self, server: &S) -> Case<S> {
        let url = (self.controls.url)(server, self.deployments.fetch_add(1, Ordering::Relaxed));
        Case { registry: self.registry.clone(), url, restart: self.controls.restart, dedicated: None }
    }
}

#[async_trait]
impl<S: Send + Sync + 'static> Factory for SharedServer<S> {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        Ok(Arc::new(self.case(self.shared.get_or_init(self.controls.start))))
    }

    async fn deploy_for(&self, _crash: Fault) -> Result<Arc<dyn Deployment>, Failure> {
        let server = (self.controls.start)();
        let case = self.case(&server);
        Ok(Arc::new(Case { dedicated: Some(Arc::new(Mutex::new(server))), ..case }))
    }

    fn ttl(&self) -> Duration {
        self.ttl
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        self.finding_codes
    }

    fn faults(&self) -> Faults {
        Fault::Crash.into()
    }
}

#[async_trait]
impl<S: Send + 'static> Deployment for Case<S> {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(self.registry.open(&self.url.parse()?, &Clock::system()).await?)
    }

    async fn inflict(&self, _crash: Fault) -> Result<(), Failure> {
        let (server, restart) = (self.dedicated.clone().ok_or("the shared server must not crash")?, self.restart);
        Ok(tokio::task::spawn_blocking(move || restart(&mut locked(&server))).await?)
    }
}

impl<S> fmt::Debug for SharedServer<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedServer").field("deployments", &self.deployments).finish_non_exhaustive()
    }
}
