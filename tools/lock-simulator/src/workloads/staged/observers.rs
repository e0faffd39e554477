//! An observer keeps the last leader through disruptions, and shows the current one soon after each.

use std::time::Duration;

use lock_core::{HeldBy, Offer};
use tokio::time::sleep;

use super::request::NAME;
use super::stage::{DENIAL_LIMIT, STAGED, Stage, within};
use crate::failure::assert_progress;
use crate::faults::Symptom;
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    name: "observers",
    weight: |scenario| usize::from(!scenario.is_large && scenario.offers(Offer::Publish) && scenario.is_ordered()),
    run: |hosts, random| Box::pin(Stage::run(hosts, random, run)),
    rare_paths: &[GAVE_UP],
    ..STAGED
};

const GAVE_UP: RarePath = RarePath::Named("a refusal of access ended an observer");

/// An observer looks again after this long, even without a notification.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

fn shows(leader: &Option<HeldBy>, value: u8) -> bool {
    leader.as_ref().is_some_and(|by| by.value.as_deref() == Some(&[value][..]))
}

async fn run(mut stage: Stage) {
    let leader = stage.rival.locks.election(NAME).campaign([0]).await.unwrap();
    let mut observer = stage.caller.locks.election(NAME).observe().await.unwrap();
    let symptom = Symptom::choose(&mut stage.random);
    let notice_time = POLL_INTERVAL + stage.call_time();
    for value in 1..=2 {
        let disruption = stage.disrupt(symptom);
        sleep(DENIAL_LIMIT * 2 / 3).await;
        leader.proclaim([value]).await.unwrap();
        assert_progress!(shows(&observer.borrow(), value - 1), "an observer forgot the leader during {symptom:?}");
        disruption.end();
        stage.world.settle().await;
        sleep(notice_time).await;
        assert_progress!(shows(&observer.borrow_and_update(), value), "an observer is out of date after {symptom:?}");
    }

    if symptom.is_denial() {
        let disruption = stage.disrupt(symptom);
        let limit = DENIAL_LIMIT + 2 * (notice_time + stage.scenario.call_timeout());
        assert_progress!(
            within(limit, "ending an observer", observer.changed()).await.is_err(),
            "an observer saw a change"
        );
        disruption.end();
        stage.world.timeline.reach(GAVE_UP);
    }
    leader.release().await.unwrap();
    sleep(notice_time).await;
    assert_progress!(observer.borrow().is_none(), "an observer still shows a leader that has resigned");
}
