//! [`World`]: the state that all processes of a run share.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{Clock, Suspender};

use crate::deployment::Side;
use crate::process::Process;
use crate::rules::{Evictions, Progress, QuorumLimits, Safety};
use crate::scenario::Scenario;
use crate::stores::{RealStore, Servers};
use crate::timeline::Timeline;

pub(crate) struct World {
    pub(crate) scenario: Arc<Scenario>,
    pub(crate) timeline: Arc<Timeline>,
    first_servers: Servers,
    second_servers: Option<Servers>,
    pub(crate) clocks: Clocks,
    safety: Mutex<Safety>,
    pub(crate) quorum_limits: Arc<QuorumLimits>,
    progress: Mutex<Progress>,
    evictions: Mutex<Evictions>,
    /// When the last fault of a server stops having an effect.
    troubled_until: Mutex<Option<Duration>>,
    /// When a guard was last dropped after its handle had begun to close. Nothing waits for such a release.
    pub(crate) last_drop_after_close: Mutex<Option<Duration>>,
}

impl World {
    pub(crate) fn new(
        scenario: Arc<Scenario>,
        timeline: Arc<Timeline>,
        real: Option<RealStore>,
        random: &mut Random,
    ) -> World {
        let clocks = Clocks { has_drift: scenario.has_drift, margin: scenario.settings.margin, fast: Mutex::default() };
        let mut servers_of = |kind| Servers::new(scenario.clone(), kind, || clocks.add(random).0);
        let first_servers = match real {
            Some(store) => Servers::real(scenario.clone(), store),
            None => servers_of(scenario.store),
        };
        let second_servers = scenario.second_store.map(servers_of);
        World {
            first_servers,
            second_servers,
            clocks,
            quorum_limits: Arc::new(QuorumLimits::new(timeline.clone())),
            safety: Mutex::default(),
            progress: Mutex::new(Progress::new(scenario.clone(), timeline.clone())),
            evictions: Mutex::default(),
            troubled_until: Mutex::default(),
            last_drop_after_close: Mutex::default(),
            scenario,
            timeline,
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.timeline.now()
    }

    /// The true time of day.
    pub(crate) fn date(&self) -> SystemTime {
        self.timeline.date()
    }

    /// The stores of this run.
    pub(crate) fn sides(&self) -> &'static [Side] {
        if self.second_servers.is_some() { &[Side::First, Side::Second] } else { &[Side::First] }
    }

    pub(crate) fn servers(&self, side: Side) -> &Servers {
        match side {
            Side::First => &self.first_servers,
            Side::Second => self.second_servers.as_ref().expect("the workload must add a second store"),
        }
    }

    pub(crate) fn safety(&self) -> MutexGuard<'_, Safety> {
        locked(&self.safety)
    }

    pub(crate) fn progress(&self) -> MutexGuard<'_, Progress> {
        locked(&self.progress)
    }

    pub(crate) fn evictions(&self) -> MutexGuard<'_, Evictions> {
        locked(&self.evictions)
    }

    /// Notes a fault that affects every process.
    pub(crate) fn trouble_until(&self, end: Duration) {
        let mut troubled_until = locked(&self.troubled_until);
        *troubled_until = troubled_until.max(Some(end));
    }

    /// True if no fault of the process, its links or a server can have had an effect since `time`.
    pub(crate) fn is_healthy_since(&self, process: &Process, time: Duration) -> bool {
        process.is_healthy_since(time) && locked(&self.troubled_until).is_none_or(|end| end < time)
    }

    /// True if no fault since `time` excuses the loss of a lease. A single fault never does.
    pub(crate) fn must_keep_leases(&self, process: &Process, time: Duration) -> bool {
        self.scenario.single_fault.is_some() || self.is_healthy_since(process, time)
    }

    /// The time from which no fault so far has an effect, except on an isolated process.
    pub(crate) fn settled_at(&self) -> Duration {
        self.scenario.settled_at().max(self.timeline.repaired_at())
    }

    /// Cancels a single fault that has not struck yet, and waits until no fault has an effect.
    pub(crate) async fn settle(&self) {
        self.timeline.cancel_single_fault();
        // A late call can delay the repair.
        while self.now() < self.settled_at() {
            self.timeline.sleep_until(self.settled_at()).await;
        }
    }

    /// How far a timer of a few TTLs can be from the true time.
    pub(crate) fn tolerance(&self) -> Duration {
        3 * self.max_drift() + self.scenario.timer_slack()
    }

    /// The most that a clock gains in one TTL. It is also the default margin.
    pub(crate) fn max_drift(&self) -> Duration {
        if self.scenario.has_drift { self.scenario.ttl / 100 } else { Duration::ZERO }
    }
}

/// The clocks of the servers and the processes. With drift, half of them are fast.
pub(crate) struct Clocks {
    has_drift: bool,
    margin: Option<Duration>,
    fast: Mutex<Vec<Suspender>>,
}

impl Clocks {
    pub(crate) fn add(&self, random: &mut Random) -> (Clock, Suspender) {
        let (clock, suspender) = Clock::for_tests();
        if self.has_drift && random.one_in(2) {
            locked(&self.fast).push(suspender.clone());
        }
        match self.margin {
            Some(margin) => (clock.with_margin(margin), suspender),
            None => (clock, suspender),
        }
    }

    /// Advances the fast clocks, forever. At most three steps fall into one TTL, and they add up to less than the
    /// margin.
    pub(crate) async fn drift(&self, ttl: Duration) {
        loop {
            tokio::time::sleep(ttl / 2).await;
            for clock in locked(&self.fast).iter() {
                clock.suspend(ttl / 320);
            }
        }
    }
}
