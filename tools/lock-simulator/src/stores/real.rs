//! [`RealStore`]: one deployment of a real store, and the faults of its connections.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::{Deployment, Factory, Failure, Random};
use lock_core::kit::locked;
use lock_core::{Error, ErrorKind, Holder, LockName, LockStore, Result, Space};
use lock_testkit::Proxy;
use tokio::time::{Instant, sleep, timeout};

use super::stored_lease::StoredLease;
use crate::process::Process;
use crate::scenario::{HostPlan, Scenario};
use crate::timeline::RarePath;

const CUT: RarePath = RarePath::Named("a connection was cut");
const HELD: RarePath = RarePath::Named("a connection was held");

/// Some servers report whole seconds.
const EXPIRY_RESOLUTION: Duration = Duration::from_secs(1);
/// A listing can miss a holder while others come and go.
const MAX_INSPECTIONS: u32 = 3;
const OPEN_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct RealStore {
    /// A handle without faults.
    pub(crate) inspector: Arc<dyn LockStore>,
    deployment: Arc<dyn Deployment>,
    /// Keeps their proxies' ports in use, so that a crashed client cannot reconnect through a later proxy.
    processes: Mutex<Vec<Arc<Process>>>,
}

impl RealStore {
    pub(crate) async fn deploy(factory: &dyn Factory) -> Result<RealStore, Failure> {
        let deployment = factory.deploy().await?;
        let started = Instant::now();
        loop {
            match deployment.open().await.map_err(opening_error) {
                Ok(inspector) => return Ok(RealStore { inspector, deployment, processes: Mutex::default() }),
                // Many seeds start at once, on a server that has just started too.
                Err(error) if error.is_retryable() && started.elapsed() < OPEN_TIMEOUT => {}
                Err(error) => return Err(error.into()),
            }
            sleep(Duration::from_millis(200)).await;
        }
    }

    pub(super) async fn open(&self, process: &Arc<Process>) -> Result<Arc<dyn LockStore>> {
        locked(&self.processes).push(process.clone());
        self.deployment.open_through(&|port| process.proxies.route(port)).await.map_err(opening_error)
    }

    /// Reads a lease. Its remaining time is an upper bound.
    pub(super) async fn lease(&self, name: &LockName, space: Space, holder: Holder) -> Result<Option<StoredLease>> {
        for _ in 0..MAX_INSPECTIONS {
            if let Some(lease) = StoredLease::find(&self.inspector.inspect(name, space).await?, holder) {
                let remaining = lease.remaining.map(|remaining| remaining + EXPIRY_RESOLUTION);
                return Ok(Some(StoredLease { remaining, ..lease }));
            }
        }
        Ok(None)
    }
}

fn opening_error(failure: Failure) -> Error {
    match failure.downcast() {
        Ok(error) => *error,
        Err(other) => Error::refused(ErrorKind::Unavailable, other.to_string()),
    }
}

/// Cuts or holds the connections between one process and one server, at messages that the seed chooses.
pub(super) struct Disturber {
    pub(super) process: Arc<Process>,
    pub(super) proxy: Arc<Proxy>,
    pub(super) scenario: Arc<Scenario>,
    pub(super) random: Random,
}

impl Disturber {
    pub(super) async fn run(mut self, plan: HostPlan) {
        if plan.is_exposed {
            self.strike_once().await;
        } else if plan.fault_percent > 0 {
            let time = self.scenario.faults_end.saturating_sub(self.process.timeline.now());
            let _ = timeout(time, self.strike_repeatedly(plan.fault_percent)).await;
        }
        self.process.proxies.forward();
    }

    async fn strike_once(&mut self) {
        self.proxy.hold_after(self.random.below(40)).await;
        let hold = self.random.one_of(&[Duration::ZERO, self.scenario.ttl / 16]);
        if self.process.timeline.strikes(0, hold + self.scenario.step_time()) {
            self.strike(hold).await;
        }
    }

    async fn strike_repeatedly(&mut self, percent: u64) {
        loop {
            // A call has several messages, and so has the login after a cut.
            self.proxy.hold_after(self.random.below(500 / percent)).await;
            let scale = self.random.one_of(&[1, 10, 100]);
            let hold = self.random.duration_below(self.scenario.ttl / scale);
            self.strike(hold).await;
            self.process.proxies.forward();
        }
    }

    /// Keeps the proxy holding for this long, and usually cuts its connections then, which loses the held message.
    async fn strike(&mut self, hold: Duration) {
        let timeline = &self.process.timeline;
        let end = timeline.now() + hold;
        self.process.note(format!("has its connections held until {end:.3?}"));
        self.process
            .trouble_until(end.min(self.scenario.faults_end.max(timeline.now())) + self.scenario.recovery_time());
        timeline.sleep_until(end).await;
        if !hold.is_zero() && self.random.one_in(3) {
            return timeline.reach(HELD);
        }
        self.process.note("has its connections cut");
        timeline.reach(CUT);
        self.proxy.cut();
    }
}
