//! Every host repeats one job, while an operator declares, pauses and edits it and runs it by hand, and a clock is wrong.
//! The name may also have a stored second schedule. Once everything has settled, one [`Ending`] follows.
//!
//! A monitor asks for the job's health four times per period. [`Ledger`] has the rules.
//!
//! No attempt starts twice, beyond the limit, during a pause or on a replaced schedule. No loop catches up a time from
//! before its schedule existed. Its health shows what ran, and every alarm has a cause. Once the faults have stopped,
//! every planned time runs, a blocked one is recorded as missed, and each schedule is caught up after downtime. One
//! host's clock steps by up to 70 minutes.
//!
//! A run may be repeated after its success if its process was not healthy. A failed repeat by hand may raise an alarm
//! after a success. A late write may bring back a cleared record.

mod ending;
mod fleet;
mod health;
mod ledger;
mod stored_lines;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use self::fleet::{EVENTFUL_PERIODS, Ending, Fleet, Order};
use self::ledger::{Ledger, Settings};
use super::workload::Workload;
use crate::hosts::Hosts;

pub(super) const WORKLOAD: Workload = Workload {
    name: "jobs",
    // A quorum keeps no run records.
    weight: |scenario| usize::from(!scenario.is_large && !scenario.store.is_quorum()),
    prepare: |scenario, random| {
        // The workload sets the clock errors itself.
        scenario.has_drift = false;
        scenario.spread_faults(6 * scenario.ttl, random);
    },
    run: |hosts, random| Box::pin(run(hosts, random)),
    rare_paths: ledger::RARE_PATHS,
    runs_alone: true,
};

const LARGE_CLOCK_ERROR: Duration = Duration::from_mins(70);

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    let world = hosts.world.clone();
    let period = 3 * world.scenario.ttl;
    let clock_errors = [Duration::ZERO, Duration::ZERO, period / 10, period * 3 / 2, LARGE_CLOCK_ERROR];
    let settings = Settings {
        period,
        edited_period: 4 * world.scenario.ttl,
        second_period: random.one_in(3).then_some(5 * world.scenario.ttl),
        catches_up: random.one_in(2),
        attempts: random.one_of(&[1, 2, 3]),
        clock_error: random.one_of(&clock_errors),
    };
    let calm_from = world.scenario.settled_at().max(EVENTFUL_PERIODS * period);
    let fleet = Arc::new(Fleet {
        hosts: hosts.clone(),
        settings,
        edit_at: random.one_in(2).then(|| period + random.duration_below(3 * period)),
        calm_from,
        ending: Ending::choose(world.scenario.store, &mut random),
        order: Mutex::new(Order::Repeat),
        order_changed: Notify::new(),
        ledger: Mutex::new(Ledger::new(world.clone(), settings)),
        random: Mutex::new(Random::new(random.next_u64())),
    });

    fleet.store_lines(&mut random).await;
    let mut tasks = JoinSet::new();
    for host in 0..hosts.count() {
        tasks.spawn(fleet.clone().run_host(host));
    }
    tasks.spawn(fleet.clone().disturb_clock(Random::new(random.next_u64())));
    tasks.spawn(fleet.clone().operate(Random::new(random.next_u64())));
    tasks.spawn(fleet.clone().monitor(Random::new(random.next_u64())));
    tasks.spawn(fleet.clone().declare(Random::new(random.next_u64())));
    tasks.spawn(fleet.clone().finish(Random::new(random.next_u64())));
    tasks.join_all().await;
}
