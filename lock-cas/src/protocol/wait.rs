//! Waits for a hint that a record has changed.

use std::time::Duration;

use lock_core::internal::QueuePoll;
use lock_core::kit::locked;
use lock_core::{Claim, LockName, PollInterval, Space};

use super::claim::{ClaimState, Plan};
use super::queue;
use super::records::Records;
use crate::backend::Backend;
use crate::config::CasConfig;
use crate::layout::keys::key;

/// Every write wakes every watcher, so only the first waiter watches, and the one that passes it if it is dead.
const WATCHERS: usize = 2;

/// Decides how a waiter with `position` tickets before it waits for a change of this version.
pub(super) fn plan<V>(config: &CasConfig, poll: &mut QueuePoll, position: usize, version: Option<V>) -> Plan<V> {
    let [shortest, longest] = [Duration::ZERO, Duration::MAX].map(|quiet| config.poll_interval.after(quiet));
    // The lock is idle until the first waiter polls, so waiters start faster than observers.
    let pause = poll.next_pause(position as u32, PollInterval::new(shortest / 5, longest));
    Plan::Await(version.filter(|_| position < WATCHERS), pause.min(queue::max_pause(position)))
}

pub(crate) async fn wait<B: Backend>(records: &Records<B>, claim: &Claim) {
    let (name, space) = (claim.name(), claim.share().space());
    let plan = locked(&ClaimState::<B::Version>::of(claim).waiter).plan.clone();
    match plan {
        None => {}
        Some(Plan::Yield(pause)) => sleep(records, pause).await,
        Some(Plan::Await(version, pause)) => {
            let slot = records.slot(name, space);
            tokio::select! {
                biased;
                () = slot.turn_of(claim.holder()) => {}
                () = changed(records, name, space, version, pause) => {}
            }
        }
    }
}

/// Watches this version, or pauses if that is not possible.
pub(crate) async fn changed<B: Backend>(
    records: &Records<B>,
    name: &LockName,
    space: Space,
    version: Option<B::Version>,
    pause: Duration,
) {
    if let Some(version) = version.filter(|_| records.config.is_notified)
        && records.client.watch(key(name, space), version).await
    {
        return;
    }
    sleep(records, pause).await;
}

async fn sleep<B: Backend>(records: &Records<B>, pause: Duration) {
    records.clock.sleep_until(records.clock.now().after(pause)).await;
}
