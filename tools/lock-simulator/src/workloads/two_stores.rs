//! Callers take turns on one name, while some or all hosts hold it in two stores, as in the middle of a move.

use std::sync::Arc;

use lock_conformance::Random;
use tokio::time::sleep;

use super::callers::take_turns;
use super::workload::{Workload, run_callers};
use crate::deployment::{Deployment, Side};
use crate::hosts::Hosts;

pub(super) const WORKLOAD: Workload = Workload {
    name: "two_stores",
    weight: |scenario| usize::from(!scenario.is_large && !scenario.is_real()),
    prepare: |scenario, random| scenario.add_second_store(random),
    run: |hosts, random| Box::pin(run(hosts, random)),
    runs_alone: true,
    ..Workload::DEFAULT
};

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    let callers = run_callers(hosts.clone(), Random::new(random.next_u64()), 4, take_turns);
    let rollout = async {
        for host in 0..hosts.count() {
            hosts.deploy(host, Deployment::Moving { to: Side::Second }, &mut random).await;
            sleep(random.duration_below(hosts.world.scenario.pace)).await;
        }
    };
    tokio::join!(callers, rollout);
}
