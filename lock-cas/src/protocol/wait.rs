//! Waits for a hint that a name's records have changed.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use lock_core::internal::QueuePoll;
use lock_core::kit::locked;
use lock_core::{Claim, LockName, PollInterval, Space};

use super::claim::{ClaimState, Plan, Versions};
use super::queue;
use super::records::Records;
use crate::backend::Backend;
use crate::config::CasConfig;

/// Every write wakes every watcher, so only the first waiter watches, and the one that passes it if it is dead.
const WATCHERS: usize = 2;

/// Bounds the rate of polls on a server that answers at once.
const MIN_PAUSE: Duration = Duration::from_millis(5);

/// The pause before an early read. The lock is idle until the first waiter polls, so it is shorter than an observer's.
pub(super) fn short_pause(config: &CasConfig) -> Duration {
    config.poll_interval.after(Duration::ZERO) / 5
}

/// Decides how a waiter with `position` tickets before it waits for a change of these versions.
pub(super) fn plan<B: Backend>(
    records: &Records<B>,
    poll: &mut QueuePoll,
    position: usize,
    versions: Versions<B::Version>,
) -> Plan<B::Version> {
    let short_pause = short_pause(&records.config);
    // A waiter sleeps at least this long per ticket ahead, so it must be less than a turn, which takes three round trips.
    let shortest = records.client.latency().max(MIN_PAUSE).min(short_pause);
    let interval = PollInterval::new(shortest, records.config.poll_interval.after(Duration::MAX));
    // A waiter that slept longer could miss a call of its ticket.
    let pause = poll.next_pause(position as u32, interval).min(queue::max_pause(position));
    // A watch needs a new connection, which costs more than the polls of a short wait.
    let watches = position < WATCHERS && pause >= short_pause;
    let watched = if watches { versions } else { Versions { holders: None, queue: None } };
    Plan::Await { watched, pause }
}

/// Waits as the claim's last refusal has planned.
pub(crate) async fn wait<B: Backend>(records: &Records<B>, claim: &Claim) {
    let name = claim.name();
    let space = claim.share().space();
    let plan = locked(&ClaimState::<B::Version>::of(claim).waiter).plan.clone();
    match plan {
        None => {}
        Some(Plan::Yield(pause)) => sleep(records, pause).await,
        Some(Plan::Await { watched, pause }) => {
            let slot = records.slot(name, space);
            tokio::select! {
                biased;
                () = slot.turn_of(claim.holder()) => {}
                () = changed(records, name, space, watched, pause) => {}
            }
        }
    }
}

/// Watches these versions, or pauses if that is not possible.
pub(crate) async fn changed<B: Backend>(
    records: &Records<B>,
    name: &LockName,
    space: Space,
    versions: Versions<B::Version>,
    pause: Duration,
) {
    if records.config.is_notified
        && let Some(version) = versions.holders
    {
        let slot = records.slot(name, space);
        let holders = pin!(records.client.watch(slot.holders.key.clone(), version));
        let has_changed = match versions.queue {
            Some(version) => {
                let queue = pin!(records.client.watch(slot.queue.key.clone(), version));
                match select(holders, queue).await {
                    Either::Left((has_changed, _)) | Either::Right((has_changed, _)) => has_changed,
                }
            }
            None => holders.await,
        };
        if has_changed {
            return;
        }
    }
    sleep(records, pause).await;
}

async fn sleep<B: Backend>(records: &Records<B>, pause: Duration) {
    records.clock.sleep_until(records.clock.now().after(pause)).await;
}
