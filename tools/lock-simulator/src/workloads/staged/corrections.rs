//! A holder changes its lease while messages fail or arrive late. The store must end up agreeing with the guard.

use std::time::Duration;

use lock_core::{Offer, Share};
use tokio::time::sleep;

use super::request::{NAME, Primitive};
use super::stage::{STAGED, Stage, prepare};
use crate::failure::{assert_progress_eq, assert_safe, violate};
use crate::faults::Symptom;
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    name: "corrections",
    weight: |scenario| usize::from(!scenario.is_large && scenario.offers(Offer::Upgrade) && scenario.is_ordered()),
    prepare: |scenario, random| {
        if random.one_in(2) {
            scenario.add_second_store(random);
        }
        prepare(scenario, random);
    },
    run: |hosts, random| Box::pin(Stage::run(hosts, random, run)),
    rare_paths: &[LATE_VALUE],
    ..STAGED
};

const LATE_VALUE: RarePath = RarePath::Named("a late copy replaced a leader's value");

async fn run(mut stage: Stage) {
    publish(&stage).await;
    convert(&mut stage).await;
    stage.check_nothing_is_left(Primitive::Lock).await;
}

/// Makes a call whose messages arrive once more after three further calls.
async fn with_late_copy<T>(stage: &Stage, call: impl Future<Output = T>) -> T {
    let disruption = stage.disrupt(Symptom::LateCopies(copy_delay(stage)));
    let result = call.await;
    disruption.end();
    result
}

fn copy_delay(stage: &Stage) -> Duration {
    3 * stage.scenario.step_time()
}

/// A holder compares its entry with its guard after each third of the TTL.
fn correction_time(stage: &Stage) -> Duration {
    stage.scenario.ttl / 3 + stage.call_time()
}

async fn publish(stage: &Stage) {
    let leader = stage.caller.locks.election(NAME).campaign("starting").await.unwrap();
    let election = stage.rival.locks.election(NAME);
    for value in ["ready", "draining"] {
        with_late_copy(stage, leader.proclaim("outdated")).await.unwrap();
        leader.proclaim(value).await.unwrap();
        sleep(copy_delay(stage)).await;
        if election.leader().await.unwrap().unwrap().value.as_deref() != Some(value.as_bytes()) {
            stage.world.timeline.reach(LATE_VALUE);
        }
        sleep(correction_time(stage)).await;
        let shown = election.leader().await.unwrap().unwrap();
        assert_progress_eq!(shown.value.as_deref(), Some(value.as_bytes()), "a leader's value after a late copy");
    }
    leader.release().await.unwrap();
}

async fn convert(stage: &mut Stage) {
    let other = stage.rival.locks.rw_lock(NAME);
    let reader = stage.caller.locks.rw_lock(NAME).read().await.unwrap();
    stage.caller.audit(&reader, Share::Read);

    // The copy of the refused upgrade finds no other reader, and is granted.
    let second = other.read().await.unwrap();
    let upgrade = reader.try_upgrade();
    // During a move, a holder sees only its share in the old store, and does not notice a copy in the new one.
    let is_moving = stage.scenario.second_store.is_some();
    let upgraded = if is_moving { upgrade.await } else { with_late_copy(stage, upgrade).await };
    let Err(reader) = upgraded.unwrap() else { violate("one of two readers has upgraded".to_owned()) };
    second.release().await.unwrap();
    sleep(copy_delay(stage) + correction_time(stage)).await;
    other.try_read().await.unwrap().expect("a late upgrade still keeps readers out").release().await.unwrap();

    let read_token = reader.token_if_any().cloned();
    let writer = reader.try_upgrade().await.unwrap().expect("the only reader could not upgrade");
    assert_safe!(writer.token_if_any() > read_token.as_ref(), "an upgrade did not raise the token");
    assert_safe!(other.try_read().await.unwrap().is_none(), "a reader was admitted beside an upgraded one");

    // After an error, the lease is released in the background.
    if let Ok(reader) = stage.with_glitches(Symptom::OUTAGES, writer.downgrade()).await {
        assert_safe!(other.try_write().await.unwrap().is_none(), "a downgrade released the lock");
        other.try_read().await.unwrap().expect("a downgrade admitted no reader").release().await.unwrap();
        reader.release().await.unwrap();
    }
}
