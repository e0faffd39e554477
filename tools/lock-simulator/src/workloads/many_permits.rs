//! Callers take several permits of one semaphore at once, and must not deadlock.

use std::sync::atomic::Ordering;

use lock_core::{Offer, Semaphore};

use super::workload::{Caller, Workload, run_callers};
use crate::app::Patience;
use crate::failure::assert_safe_eq;
use crate::rules::Demand;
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

async fn take_permits(mut caller: Caller) {
    let app = caller.app.clone();
    let world = &app.world;
    let size = world.scenario.semaphore_size;
    let share = permit_of(size);
    while caller.next_round() {
        if !world.scenario.is_real() && caller.random.one_in(4) {
            // A waiter that states a smaller size makes a collector give up the permits that it has.
            let Some((held, tenure)) = app.acquire(NAME, permit_of(1), Patience::Unlimited).await else { continue };
            tenure.release(held.release()).await;
        }
        let count = caller.random.one_of(&[1, 2, 2, size / 2, size / 2, size]);
        let patience = Patience::choose(&world.scenario, &mut caller.random);
        let semaphore = patience.apply(app.locks.semaphore(NAME, size), Semaphore::wait);
        let invoked = world.now();
        let waiting = app.begin_wait(&[NAME], share, Demand::Permits(count), patience);
        let Some(permits) = waiting.run(semaphore.acquire_many(count)).await else { continue };
        assert_safe_eq!(permits.guards().len(), count as usize, "p{} got another number of permits", app.process.id);
        let mut tenures = Vec::new();
        for permit in permits.guards() {
            let token = permit.token_if_any().unwrap();
            tenures.push(Tenure::begin(world, &app.process, permit, token, share, invoked, Terms::default()));
        }
        app.process.held_permits.fetch_add(count, Ordering::Relaxed);
        tenures[0].work(caller.random.duration_below(world.scenario.pace)).await;
        app.process.held_permits.fetch_sub(count, Ordering::Relaxed);
        let endings: Vec<_> = tenures.iter().map(Tenure::ending).collect();
        drop(tenures);
        // Each permit retries its release separately.
        for _ in 0..count {
            app.process.note_withdrawal();
        }
        Ending::check(&endings, permits.release().await.as_ref().err());
    }
}
