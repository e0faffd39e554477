//! Candidates campaign, publish a value, serve a term and resign. An observer must see each value.

use std::time::Duration;

use lock_core::{Election, HeldBy, Offer, Result, Share};
use tokio::time::sleep;

use super::workload::{Caller, Workload, run_callers};
use crate::app::{App, Patience};
use crate::failure::{assert_progress_eq, assert_timely};
use crate::timeline::RarePath;

pub(super) const WORKLOAD: Workload = Workload {
    name: "elections",
    weight: |scenario| usize::from(!scenario.is_large && scenario.offers(Offer::Publish)),
    run: |hosts, random| Box::pin(run_callers(hosts, random, 3, campaign)),
    rare_paths: &[OBSERVED],
    ..Workload::DEFAULT
};

const OBSERVED: RarePath = RarePath::Named("an observer saw a new value");

const NAME: &str = "leader";
/// An observer looks again after two seconds, even without a notification.
const OBSERVATION_LIMIT: Duration = Duration::from_secs(3);

async fn campaign(mut caller: Caller) {
    let app = caller.app.clone();
    let pace = app.world.scenario.pace;
    // Each candidate has another value.
    app.world.progress().note_mixed_options(NAME, Share::Lock);
    sleep(caller.random.duration_below(pace)).await;
    while caller.next_round() {
        let patience = Patience::choose(&app.world.scenario, &mut caller.random);
        let election = patience.apply(app.locks.election(NAME), Election::wait);
        let value = caller.random.next_u64().to_be_bytes();
        let invoked = app.world.now();
        let Some(leader) = app.wait(NAME, Share::Lock, patience, election.campaign(value)).await else { continue };
        let mut tenure = app.tenure(&leader, invoked);
        let is_settled = invoked >= app.world.scenario.settled_at();
        if is_settled
            && let Some(shown) = app.call(election.leader()).await
            && leader.is_valid()
        {
            let shown = shown.and_then(|by| by.value);
            assert_progress_eq!(shown.as_deref(), Some(&value[..]), "the leader is not shown with its own value");
        }
        if caller.random.one_in(2) {
            let value = caller.random.next_u64().to_be_bytes();
            if is_settled {
                observe(&app, &value, leader.proclaim(value)).await;
            } else {
                // A fault may make it fail.
                let _ = leader.proclaim(value).await;
            }
        }
        tenure.work(caller.random.duration_below(pace)).await;
        tenure.release(leader.release()).await;
    }
}

/// Checks that an observer which starts before `proclaim` sees the new value.
async fn observe(app: &App, value: &[u8], proclaim: impl Future<Output = Result<()>>) {
    let started = app.world.now();
    let Some(mut observer) = app.call(app.locks.election(NAME).observe()).await else { return };
    let Some(()) = app.call(proclaim).await else { return };
    let has_value = |by: &Option<HeldBy>| by.as_ref().is_some_and(|by| by.value.as_deref() == Some(value));
    let seen = tokio::time::timeout(OBSERVATION_LIMIT, observer.wait_for(has_value)).await;
    let had_fault = !app.world.is_healthy_since(&app.process, started);
    assert_timely!(matches!(seen, Ok(Ok(_))) || had_fault, "p{} did not observe its own value", app.process.id);
    app.world.timeline.reach(OBSERVED);
}
