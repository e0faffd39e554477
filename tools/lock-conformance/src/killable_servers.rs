//! [`KillableServers`]: deployments whose servers the suite crashes and pauses.

use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Clock, Fault, Faults, LockStore, Registry, async_trait};

use crate::factory::{Deployment, Factory, Failure};
use crate::report::Verdict;
use crate::steps::patient;
use crate::suite::Suite;

/// How to start one kind of server and inject faults into it.
#[derive(Debug)]
pub struct ServerControls<S> {
    /// Starts a server.
    pub start: fn() -> S,
    /// Kills the server and restarts it with its data.
    pub restart: fn(&mut S),
    /// Suspends the server.
    pub pause: fn(&S),
    /// Resumes the server.
    pub resume: fn(&S),
    /// The URL of the deployment with this unique number.
    pub url: fn(&S, u32) -> String,
}

/// Servers that the suite may crash and pause, one for each deployment at a time. A server whose
/// deployment has ended serves the next one.
pub struct KillableServers<S> {
    registry: Registry,
    controls: Arc<ServerControls<S>>,
    idle: Arc<Mutex<Vec<S>>>,
    deployments: Arc<AtomicU32>,
}

struct KillableServer<S: Send + 'static> {
    servers: KillableServers<S>,
    server: tokio::sync::Mutex<Option<S>>,
    url: String,
}

/// Duration of a pause.
const PAUSE: Duration = Duration::from_millis(500);

impl<S: Send + 'static> KillableServers<S> {
    /// Creates a factory whose URLs `registry` opens.
    pub fn new(registry: Registry, controls: ServerControls<S>) -> KillableServers<S> {
        KillableServers { registry, controls: Arc::new(controls), idle: Arc::default(), deployments: Arc::default() }
    }

    /// Runs the cases whose names contain `part`.
    ///
    /// # Panics
    ///
    /// If a case fails, or fewer than `least` pass.
    pub fn expect_passed(&self, part: &str, least: usize) {
        let report = Suite::new(self.clone()).only(part).threads(2).run().unwrap_or_else(|error| panic!("{error}"));
        let passed = report.outcomes().iter().filter(|outcome| matches!(outcome.verdict, Verdict::Passed)).count();
        assert!(report.is_clean() && passed >= least, "{part}: {report}");
    }
}

#[async_trait]
impl<S: Send + 'static> Factory for KillableServers<S> {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        let idle = locked(&self.idle).pop();
        let server = idle.unwrap_or_else(self.controls.start);
        let url = (self.controls.url)(&server, self.deployments.fetch_add(1, Ordering::Relaxed));
        self.registry.init(&patient(&url)?).await?;
        let (servers, server) = (self.clone(), tokio::sync::Mutex::new(Some(server)));
        Ok(Arc::new(KillableServer { servers, server, url }))
    }

    fn ttl(&self) -> Duration {
        Duration::from_millis(1_500)
    }

    fn faults(&self) -> Faults {
        Faults::of(&[Fault::Crash, Fault::Pause])
    }
}

#[async_trait]
impl<S: Send + 'static> Deployment for KillableServer<S> {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(self.servers.registry.open(&patient(&self.url)?, &Clock::system()).await?)
    }

    async fn inflict(&self, fault: Fault) -> Result<(), Failure> {
        let controls = &self.servers.controls;
        let mut server = self.server.lock().await;
        let server = server.as_mut().ok_or("the server was dropped")?;
        match fault {
            Fault::Crash => (controls.restart)(server),
            _ => {
                (controls.pause)(server);
                tokio::time::sleep(PAUSE).await;
                (controls.resume)(server);
            }
        }
        Ok(())
    }
}

impl<S: Send + 'static> Drop for KillableServer<S> {
    fn drop(&mut self) {
        locked(&self.servers.idle).extend(self.server.get_mut().take());
    }
}

impl<S> Clone for KillableServers<S> {
    fn clone(&self) -> KillableServers<S> {
        KillableServers {
            registry: self.registry.clone(),
            controls: self.controls.clone(),
            idle: self.idle.clone(),
            deployments: self.deployments.clone(),
        }
    }
}

impl<S> fmt::Debug for KillableServers<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KillableServers").field("deployments", &self.deployments).finish_non_exhaustive()
    }
}
