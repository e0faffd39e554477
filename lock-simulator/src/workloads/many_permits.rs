//! Callers take several permits of one semaphore at once, and must not deadlock.

use lock_core::{Offer, Semaphore};

use super::workload::{Caller, Workload, run_callers};
use crate::app::Patience;
use crate::scenario::permit_of;
use crate::tenure::{Ending, Tenure};
use crate::terms::Terms;

pub(super) const WORKLOAD: Workload = Workload {
    name: "many_permits",
    weight: |scenario| usize::from(!scenario.is_large && scenario.offers(Offer::Permits)),
    run: |hosts, random| Box::pin(run_callers(hosts, random, 3, take_permits)),
    ..Workload::DEFAULT
};

const NAME: &str = "cores";
const PERMITS: u32 = 3;

async fn take_permits(mut caller: Caller) {
    let app = caller.app.clone();
    let world = &app.world;
    let share = permit_of(PERMITS);
    while caller.next_round() {
        let count = caller.random.one_of(&[1, 2, 2, PERMITS]);
        let patience = Patience::choose(&world.scenario, &mut caller.random);
        let semaphore = patience.apply(app.locks.semaphore(NAME, PERMITS), Semaphore::wait);
        let invoked = world.now();
        // It waits like a set: for its turn to collect permits, and then for each of them.
        let steps = vec![NAME; 1 + count as usize];
        let Some(permits) = app.wait(&steps, share, patience, semaphore.acquire_many(count)).await else { continue };
        assert_eq!(permits.guards().len(), count as usize, "p{} got another number of permits", app.process.id);
        let mut tenures = Vec::new();
        for permit in permits.guards() {
            let token = permit.token_if_any().unwrap();
            tenures.push(Tenure::begin(world, &app.process, permit, token, share, invoked, Terms::default()));
        }
        tenures[0].work(caller.random.duration_below(world.scenario.pace)).await;
        let endings: Vec<_> = tenures.iter().map(Tenure::ending).collect();
        drop(tenures);
        Ending::check(&endings, permits.release().await.as_ref().err());
    }
}
