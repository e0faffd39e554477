//! Processes join the store's queue one after the other, some leave it, and the rest must be served in that order.
//!
//! Each starts only when the store lists the previous one, so this rule does not depend on the speed of the machine.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{Contention, HeldBy, Share, Space};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::workload::Workload;
use crate::app::{App, Patience};
use crate::deployment::{Deployment, Side};
use crate::failure::assert_progress;
use crate::hosts::Hosts;
use crate::scenario::{DEFAULT_TTL, permit_of};
use crate::timeline::RarePath;

pub(super) const WORKLOAD: Workload = Workload {
    name: "queue",
    weight: |scenario| {
        let weight = if scenario.is_real() || scenario.store.is_cas() { 3 } else { 1 };
        if scenario.is_ordered() && !scenario.is_large { weight } else { 0 }
    },
    prepare: |scenario, _| {
        scenario.remove_faults();
        if scenario.is_real() {
            scenario.ttl = DEFAULT_TTL;
        }
    },
    run: |hosts, random| Box::pin(run(hosts, random)),
    runs_alone: true,
    ..Workload::DEFAULT
};

const WAITERS: usize = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The process and the share of each waiter, by its position.
type Queue = Arc<Mutex<BTreeMap<usize, (usize, Share)>>>;

fn name(app: &App) -> &'static str {
    // With this name and a long TTL, no queue entry expires while the machine stalls.
    if app.world.scenario.is_real() { Contention::LONG_ENTRY_MARKER } else { "printer" }
}

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    let scenario = &hosts.world.scenario;
    let space = scenario.shares[0].space();
    let gate = hosts.app(0).await;
    let whole = if space == Space::Permits { permit_of(1) } else { Share::Lock };
    let Some((held, tenure)) = gate.acquire(name(&gate), whole, Patience::Unlimited).await else { return };

    let queue = Queue::default();
    let mut waiters = Vec::new();
    for position in 0..WAITERS {
        let plan = random.one_of(&scenario.hosts);
        let app = hosts.connect(Deployment::Only(Side::First), plan, &mut random).await;
        // The last waiter stays and needs the whole name, so it outlasts every dead entry.
        let share = if position == WAITERS - 1 { whole } else { random.one_of(scenario.shares) };
        locked(&queue).insert(position, (app.process.id, share));
        let task = app.process.spawn(take_turn(app.clone(), queue.clone(), position, share));
        wait_until_listed(&gate, &app, space, &task).await;
        waiters.push((app, task));
    }
    let can_crash = !scenario.is_real() && space == Space::Locks;
    for (position, (app, task)) in waiters.iter().enumerate().take(WAITERS - 1) {
        match random.below(6) {
            0 => task.abort(),
            1 if can_crash => {
                hosts.world.progress().allow_delay(name(app), scenario.recovery_time());
                app.process.note("crashes");
                app.process.crash();
            }
            _ => continue,
        }
        locked(&queue).remove(&position);
    }
    tenure.release(held.release()).await;
    for (app, task) in waiters {
        // It may have been cancelled, and a panic has already been recorded.
        let _ = task.await;
        if app.is_running() {
            app.close().await;
        }
    }
}

async fn wait_until_listed(gate: &App, waiter: &App, space: Space, task: &JoinHandle<()>) {
    let is_waiter = |by: &HeldBy| by.info.as_ref().is_some_and(|info| info.text == waiter.process.name());
    while !task.is_finished() {
        sleep(POLL_INTERVAL).await;
        if gate.call(gate.locks.waiters_in(space, name(gate))).await.is_some_and(|listed| listed.iter().any(is_waiter))
        {
            return waiter.process.note("is listed in the queue");
        }
    }
}

async fn take_turn(app: App, queue: Queue, position: usize, share: Share) {
    let acquired = app.acquire(name(&app), share, Patience::Unlimited).await;
    locked(&queue).remove(&position);
    let Some((held, mut tenure)) = acquired else { return };
    for (_, (process, earlier)) in locked(&queue).range(..position) {
        let conflicts = share.is_exclusive() || earlier.is_exclusive();
        assert_progress!(!conflicts, "p{} as {share:?} overtook p{process} as {earlier:?}", app.process.id);
    }
    app.world.timeline.reach(RarePath::ServedInOrder);
    tenure.work(app.round_trip).await;
    tenure.release(held.release()).await;
}
