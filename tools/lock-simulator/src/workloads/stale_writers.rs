//! Writers keep working after their maximum hold time, while readers take over. Only the fence protects the readers.

use lock_core::{Offer, Share};

use super::workload::{Caller, Workload, run_once};
use crate::app::Patience;
use crate::terms::Terms;

pub(super) const WORKLOAD: Workload = Workload {
    name: "stale_writers",
    weight: |scenario| usize::from(!scenario.is_large && scenario.offers(Offer::Read)),
    run: |hosts, mut random| Box::pin(async move { run_once(&hosts, &mut random, 2, write_or_read).await }),
    ..Workload::DEFAULT
};

const NAME: &str = "prices";

async fn write_or_read(mut caller: Caller) {
    let app = caller.app.clone();
    let work_time = app.world.scenario.ttl / 2;
    while caller.next_round() {
        if caller.random.one_in(2) {
            let Some((held, mut tenure)) = app.acquire(NAME, Share::Read, Patience::Unlimited).await else { continue };
            tenure.work(work_time).await;
            tenure.release(held.release()).await;
        } else {
            let limit = work_time / 4;
            let invoked = app.world.now();
            let acquire = app.locks.lock(NAME).at_most(limit).acquire();
            let Some(guard) = app.wait(NAME, Share::Lock, Patience::Unlimited, acquire).await else { continue };
            let mut tenure = app.tenure_with(&guard, invoked, Terms { at_most: Some(limit), ..Terms::default() });
            tenure.work(work_time).await;
            tenure.release(guard.release()).await;
        }
    }
}
