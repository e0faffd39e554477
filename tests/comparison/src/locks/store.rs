//! The store of a scenario, and its faults.

use std::cell::OnceCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use leasehold::Locks;
use leasehold::store::{Clock, HeldBy, Space};
use leasehold::testing::{Call, Disturbance, Random, TestStore};
use lock_cas::{CasConfig, CasStore};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

use super::cas::Server;
use super::primitive::NAMES;
use super::scenario::{Health, Scenario, StoreKind};

pub(super) const LONG_OUTAGE: Duration = Duration::from_secs(60);
/// About as long as a restart or a failover.
const SHORT_OUTAGE: Duration = Duration::from_secs(4);
const CALLS: [Call; 4] = [Call::Request, Call::Renew, Call::Release, Call::Publish];

enum Backing {
    Test(TestStore),
    Cas(Server),
}

pub(super) struct Store {
    scenario: Scenario,
    backing: Backing,
    /// A handle whose inspections take no time and never fail.
    inspector: Locks,
    outage: OnceCell<Range<Instant>>,
}

impl Store {
    pub(super) async fn new(scenario: Scenario, seed: u64) -> Rc<Store> {
        let (inspector, backing) = if scenario.store == StoreKind::Test {
            let store = TestStore::new();
            (store.builder().build(), Backing::Test(store))
        } else {
            let server = Server::new(Random::new(seed));
            (open_cas(server.direct(), scenario.store, "inspector").await, Backing::Cas(server))
        };
        Rc::new(Store { scenario, backing, inspector, outage: OnceCell::new() })
    }

    /// Opens a handle. Call this before `start`, so that connecting takes no time.
    pub(super) async fn connect(&self, process: &str) -> Locks {
        match &self.backing {
            Backing::Test(store) => store.builder().holder_info(process).build(),
            Backing::Cas(server) => open_cas(server.clone(), self.scenario.store, process).await,
        }
    }

    /// Applies the latency, and the faults that are present from the start.
    pub(super) fn start(self: &Rc<Self>, mut random: Random) {
        let one_way = self.scenario.pace().round_trip / 2;
        let is_slow = self.scenario.health == Health::Slow;
        let jitter = if is_slow { one_way * 9 } else { one_way / 4 };
        self.set_outage(None);
        match &self.backing {
            Backing::Test(store) if is_slow => {
                // Only a script can vary the delay. This one outlasts the load.
                for call in CALLS {
                    store.script(
                        call,
                        (0..2000).map(|_| Disturbance::DelayBoth(one_way + random.duration_below(jitter))),
                    );
                }
            }
            Backing::Test(_) => {}
            Backing::Cas(server) => server.state().latency = Some(one_way..one_way + jitter),
        }
        if self.scenario.health == Health::Silent {
            self.begin_outage(Disturbance::Hang, LONG_OUTAGE);
        }
    }

    /// Starts the other faults. Tying them to a grant makes them hit a holder in every version.
    pub(super) fn on_first_grant(self: &Rc<Self>) {
        match self.scenario.health {
            Health::Healthy | Health::Slow | Health::Silent => {}
            Health::Stalling => self.begin_outage(Disturbance::Hang, SHORT_OUTAGE),
            Health::Refusing => self.begin_outage(Disturbance::Fail, SHORT_OUTAGE),
            Health::LostReply => match &self.backing {
                Backing::Test(store) => store.script(Call::Request, [Disturbance::LoseReply]),
                Backing::Cas(server) => server.state().loses_next_reply = true,
            },
        }
    }

    fn begin_outage(self: &Rc<Self>, fault: Disturbance, length: Duration) {
        let now = Instant::now();
        self.outage.set(now..now + length).expect("a scenario has one outage");
        self.set_outage(Some(fault));
        let store = self.clone();
        spawn_local(async move {
            sleep(length).await;
            store.set_outage(None);
        });
    }

    fn set_outage(&self, fault: Option<Disturbance>) {
        match &self.backing {
            Backing::Test(store) => {
                let healthy = Disturbance::DelayBoth(self.scenario.pace().round_trip / 2);
                for call in CALLS {
                    store.always(call, fault.unwrap_or(healthy));
                }
            }
            Backing::Cas(server) => server.state().outage = fault,
        }
    }

    pub(super) fn outage(&self) -> Option<&Range<Instant>> {
        self.outage.get()
    }

    pub(super) fn calls(&self) -> u64 {
        match &self.backing {
            Backing::Test(store) => CALLS.iter().map(|&call| store.calls(call) as u64).sum(),
            Backing::Cas(server) => server.state().calls,
        }
    }

    /// The leases that the store has now.
    pub(super) async fn leases(&self) -> Vec<HeldBy> {
        let mut leases = Vec::new();
        for name in NAMES {
            for space in [Space::Locks, Space::Permits] {
                leases.extend(self.inspector.inspect_in(space, name).await.expect("the inspector has no faults"));
            }
        }
        leases.retain(|lease| !lease.vacant && !lease.waiting);
        leases
    }
}

async fn open_cas(server: Server, kind: StoreKind, process: &str) -> Locks {
    let mut config = CasConfig::new("comparison");
    config.is_notified = kind == StoreKind::Cas;
    config.probes_writes = false;
    let (clock, _) = Clock::for_tests();
    let store = CasStore::open(server, config, &clock).await.expect("no fault has begun");
    Locks::builder(store).clock(clock).holder_info(process).build()
}
