//! The conformance suite's [`Client`]: it tries, cancels, converts, renews by hand, takes fixed leases and acts on
//! stale state. It does not report its waits, so only the rules of safety and of the end of a run apply.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::contention::{Client, Held, Observation, Witness};
use lock_conformance::{Random, async_trait};
use lock_core::kit::locked;
use lock_core::{LockName, Share, Validity};

use super::workload::{Caller, Workload, run_once};
use crate::app::App;
use crate::audit::Audit;
use crate::timeline::RarePath;

pub(super) const WORKLOAD: Workload = Workload {
    name: "contenders",
    weight: |scenario| if scenario.is_large { 1 } else { 5 },
    run: |hosts, mut random| {
        let rounds = if hosts.world.scenario.is_large { 24 } else { 6 };
        Box::pin(async move { run_once(&hosts, &mut random, rounds, contend).await })
    },
    rare_paths: &[DOWNGRADED, UPGRADED],
    ..Workload::DEFAULT
};

const DOWNGRADED: RarePath = RarePath::Named("a writer downgraded");
const UPGRADED: RarePath = RarePath::Named("a reader upgraded");

const NAME: &str = "job";

async fn contend(mut caller: Caller) {
    let app = caller.app.clone();
    let scenario = &app.world.scenario;
    app.world.progress().name_is_used(&LockName::new(NAME).unwrap(), scenario.shares[0]);
    let witness = Arc::new(Reporter { app: app.clone(), last_lease: Mutex::default() });
    let mut client = Client {
        witness: witness.clone(),
        locks: app.locks.clone(),
        random: Random::new(caller.random.next_u64()),
        names: &[NAME],
        shares: scenario.shares,
        pace: scenario.pace,
    };
    while caller.next_round() {
        // The limit on calls counts from the last event. Each round can begin a new wait, whose first polls are quick.
        app.process.note("begins a round");
        tokio::select! {
            biased;
            // The client does not expect a closed handle, so it is cancelled first.
            () = app.process.closing() => {
                if let Some(audit) = &*locked(&witness.last_lease) {
                    app.world.safety().note_drop(audit.holder(), app.world.now());
                }
            }
            () = client.run(1) => {}
        }
    }
}

/// Passes what one client observes to the rules.
struct Reporter {
    app: App,
    last_lease: Mutex<Option<Arc<Audit>>>,
}

#[async_trait]
impl Witness for Reporter {
    fn time(&self) -> Duration {
        self.app.world.now()
    }

    fn note(&self, observation: &Observation) {
        let world = &self.app.world;
        let lease = &observation.lease;
        let state = if lease.released.is_some() { "releases" } else { "holds" };
        self.app.process.note(format!("{state} {NAME} as {:?} with token {}", lease.share, lease.token));
        if observation.conversions > 0 {
            world.timeline.reach(if lease.was_downgraded { DOWNGRADED } else { UPGRADED });
        }
        world.safety().note_lease(observation);
    }

    fn note_share(&self, guard: &Validity, share: Share) {
        let mut last_lease = locked(&self.last_lease);
        match &*last_lease {
            Some(audit) if audit.holder() == guard.holder() => audit.note_share(share),
            _ => *last_lease = Some(self.app.audit(guard, share)),
        }
    }

    /// Checks the guard, reads, sometimes stalls for long, and writes or reads again.
    async fn access(&self, held: &Held, share: Share, random: &mut Random) {
        if !held.is_valid() {
            return;
        }
        let world = &self.app.world;
        let pace = world.scenario.pace;
        let token = held.token();
        let seen = world.safety().read(held, share, &token);
        let stalls = random.one_in(3);
        tokio::time::sleep(random.duration_below(if stalls { 3 * pace } else { pace / 20 })).await;
        // A stalled task does not notice that time has passed, and continues.
        if stalls || held.is_valid() {
            world.safety().finish(held, share, &token, seen);
        }
    }
}

impl fmt::Debug for Reporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reporter").finish_non_exhaustive()
    }
}
