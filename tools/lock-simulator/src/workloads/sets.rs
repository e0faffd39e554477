//! Callers take all or any of overlapping sets of names, and must not deadlock.

use lock_core::{AllOf, AnyOf, MultiGuard, Share};
use tokio::time::sleep;

use super::workload::{Caller, Workload, run_callers};
use crate::app::Patience;
use crate::rules::Demand;
use crate::tenure::{Ending, Tenure};

pub(super) const WORKLOAD: Workload = Workload {
    name: "sets",
    weight: |scenario| usize::from(!scenario.is_large),
    run: |hosts, random| Box::pin(run_callers(hosts, random, 4, take_sets)),
    ..Workload::DEFAULT
};

/// The workload `callers` uses "stock" too.
const SETS: &[&[&str]] = &[
    &["orders", "stock"],
    &["stock", "orders"],
    &["stock", "users"],
    &["users", "orders"],
    &["users", "stock", "orders"],
];

async fn take_sets(mut caller: Caller) {
    let app = caller.app.clone();
    let pace = app.world.scenario.pace;
    // A deadlock needs callers that start together.
    if caller.random.one_in(3) {
        sleep(caller.random.duration_below(pace)).await;
    }
    while caller.next_round() {
        let names = caller.random.one_of(SETS);
        let patience = Patience::choose(&app.world.scenario, &mut caller.random);
        let invoked = app.world.now();
        let acquired = if caller.random.one_in(3) {
            let any = patience.apply(app.locks.any_of(names), AnyOf::wait);
            let waiting = app.begin_wait(names, Share::Lock, Demand::Any, patience);
            waiting.run(any.acquire()).await.map(|guard| MultiGuard::join([guard]))
        } else {
            let all = patience.apply(app.locks.all(names), AllOf::wait);
            app.begin_wait(names, Share::Lock, Demand::All, patience).run(all.acquire()).await
        };
        let Some(set) = acquired else { continue };
        let mut tenures = app.tenures(set.guards(), invoked);
        for tenure in &mut tenures {
            tenure.work(caller.random.duration_below(pace / 2)).await;
        }
        if caller.random.one_in(6) {
            // A nested acquire must end at its limit, unless the lock has been lost.
            app.acquire(set.guards()[0].name().as_str(), Share::Lock, Patience::Limit(pace / 4)).await;
        }
        let endings: Vec<_> = tenures.iter().map(Tenure::ending).collect();
        drop(tenures);
        if caller.random.one_in(2) {
            Ending::check(&endings, set.release().await.as_ref().err());
        }
    }
}
