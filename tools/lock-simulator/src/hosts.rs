//! [`Hosts`]: the current process of each host.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{Clock, Locks, Result};
use tokio::sync::Notify;

use crate::app::App;
use crate::deployment::{Deployment, Side, connect_moving};
use crate::failure::{assert_progress, assert_timely};
use crate::process::Process;
use crate::scenario::{DEFAULT_TTL, HostPlan};
use crate::world::World;

pub(crate) struct Hosts {
    pub(crate) world: Arc<World>,
    hosts: Mutex<Vec<Host>>,
    started: Notify,
    process_count: AtomicUsize,
}

#[derive(Clone)]
struct Host {
    /// `None` while its process is down or still connecting.
    app: Option<App>,
    /// What its next process connects to.
    deployment: Deployment,
    /// How far its time of day is ahead of the true one.
    clock_error_millis: i64,
}

impl Host {
    fn set_clock(&self) {
        let Some(app) = &self.app else { return };
        let error = Duration::from_millis(self.clock_error_millis.unsigned_abs());
        let date = app.world.date();
        app.clock.set_wall_time(if self.clock_error_millis < 0 { date - error } else { date + error });
    }
}

impl Hosts {
    pub(crate) fn new(world: Arc<World>) -> Hosts {
        let host = Host { app: None, deployment: Deployment::Only(Side::First), clock_error_millis: 0 };
        let hosts = Mutex::new(vec![host; world.scenario.hosts.len()]);
        Hosts { world, hosts, started: Notify::new(), process_count: AtomicUsize::new(0) }
    }

    pub(crate) fn count(&self) -> usize {
        self.world.scenario.hosts.len()
    }

    /// Starts a process on a host that has none.
    pub(crate) async fn start(&self, host: usize, random: &mut Random) {
        let deployment = locked(&self.hosts)[host].deployment;
        let app = self.connect(deployment, self.world.scenario.hosts[host], random).await;
        let mut hosts = locked(&self.hosts);
        hosts[host].app = Some(app);
        hosts[host].set_clock();
        self.started.notify_waiters();
    }

    /// Crashes the host's process, and returns false if it has none.
    pub(crate) fn crash(&self, host: usize) -> bool {
        let Some(app) = self.take(host) else { return false };
        app.process.note("crashes");
        app.process.crash();
        true
    }

    /// Changes the host's deployment, and returns when it has a process with the new one.
    pub(crate) async fn deploy(&self, host: usize, deployment: Deployment, random: &mut Random) {
        locked(&self.hosts)[host].deployment = deployment;
        // A process that was already connecting still has the previous deployment.
        let app = self.app(host).await;
        if app.deployment != deployment {
            self.take(host);
            app.close().await;
            drop(app);
            self.start(host, random).await;
        }
    }

    /// Steps the time of day of the host's current and later processes. A negative error makes it late.
    pub(crate) fn set_clock_error(&self, host: usize, millis: i64) {
        self.world.timeline.note(None, format!("the clock of host {host} is now wrong by {millis} ms"));
        let mut hosts = locked(&self.hosts);
        hosts[host].clock_error_millis = millis;
        hosts[host].set_clock();
    }

    /// Creates a process that belongs to no host, and connects it. That is retried for as long as there are faults.
    pub(crate) async fn connect(&self, deployment: Deployment, plan: HostPlan, random: &mut Random) -> App {
        let world = &self.world;
        let process =
            Process::new(self.process_count.fetch_add(1, Ordering::Relaxed), deployment, world.timeline.clone());
        process.note(format!("starts as {deployment:?}, {:?} from the store", plan.latency));
        let (clock, suspender) = world.clocks.add(random);
        suspender.set_wall_time(world.date());
        // A real store measures its sessions on the system's clock, with the default margin.
        let clock = if world.scenario.is_real() { Clock::system() } else { clock };
        let locks = loop {
            let started = world.now();
            match self.open(&process, deployment, plan, &clock, random).await {
                Ok(locks) => break locks,
                Err(error) => {
                    assert_progress!(error.is_retryable(), "the store could not be opened: {error}");
                    assert_timely!(started < world.settled_at(), "the store could not be opened: {error}");
                }
            }
            tokio::time::sleep(world.scenario.ttl / 10).await;
        };
        App { world: world.clone(), process, locks, deployment, round_trip: 2 * plan.latency, clock: suspender }
    }

    async fn open(
        &self,
        process: &Arc<Process>,
        deployment: Deployment,
        plan: HostPlan,
        clock: &Clock,
        random: &mut Random,
    ) -> Result<Locks> {
        let world = &self.world;
        let ttl = world.scenario.ttl_of(process.id);
        let settings = world.scenario.settings;
        // The two builders have the same methods, but no common trait.
        macro_rules! configure {
            ($builder:expr) => {{
                let mut builder = $builder.clock(clock.clone()).holder_info(process.name());
                if ttl != DEFAULT_TTL {
                    builder = builder.ttl(ttl);
                }
                if let Some(limit) = settings.call_timeout {
                    builder = builder.call_timeout(limit);
                }
                if let Some(limit) = settings.wait {
                    builder = builder.wait(limit);
                }
                builder
            }};
        }
        match deployment {
            Deployment::Only(side) => {
                let store = world.servers(side).open(process, plan, clock, &world.quorum_limits, random).await?;
                Ok(configure!(Locks::builder_of(store)).build())
            }
            Deployment::Moving { to } => {
                let old = world.servers(to.other()).open(process, plan, clock, &world.quorum_limits, random).await?;
                let new = world.servers(to).open(process, plan, clock, &world.quorum_limits, random).await?;
                configure!(connect_moving(old, new)).await
            }
        }
    }

    pub(crate) fn current(&self, host: usize) -> Option<App> {
        locked(&self.hosts)[host].app.clone()
    }

    /// Removes the host's process, so that no workload starts on it any more.
    pub(crate) fn take(&self, host: usize) -> Option<App> {
        locked(&self.hosts)[host].app.take()
    }

    /// Waits until the host has a process.
    pub(crate) async fn app(&self, host: usize) -> App {
        loop {
            let started = self.started.notified();
            if let Some(app) = self.current(host) {
                return app;
            }
            started.await;
        }
    }
}
