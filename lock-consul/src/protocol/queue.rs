//! Reading and joining the queue for permits.
//!
//! A handle has one entry per semaphore, because the core orders its waiters and lets only the first one ask again.

use std::time::Duration;

use lock_core::{Claim, Contention, Result, Space};

use super::Context;
use super::claim::{Place, state};
use super::holders::Holders;
use crate::client::CallKind;
use crate::layout::queue::{Entry, Queue};

/// A waiter asks at least this often, to refresh its entry and to notice the end of a holder's session.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Reads a semaphore's queue in the same transaction as its document.
pub(super) async fn read<'a>(cx: &'a Context, claim: &'a Claim) -> Result<(Holders<'a>, Queue)> {
    let (name, prefix) = (claim.name(), cx.keys.queue_prefix(claim.name()));
    let (document, entries) = cx.client.read_with_tree(&cx.keys.semaphore_key(name), &prefix).await?;
    let queue = Queue::parse(entries, claim.queues().then(|| prefix + &cx.id));
    let holders = Holders::of(cx, CallKind::Request, name, Space::Permits, document).await?;
    Ok((holders.without_ended_holds().await?, queue))
}

/// Creates or refreshes the entry of a refused claim, if it waits, and tells it what to wait for.
pub(super) async fn join(cx: &Context, claim: &Claim, queue: &Queue, mut held: Contention) -> Contention {
    // Nobody can go before its predecessor, so a release needs to wake only the first waiter.
    let predecessor = queue.ahead().last().map(|(pair, _)| pair);
    state(claim).predecessor = predecessor.map(|pair| pair.key.clone());
    held.version = predecessor.map_or(held.version, |pair| pair.modify_index);
    held.retry_after = held.retry_after.min(RETRY_INTERVAL).min(queue.next_lapse().unwrap_or(Duration::MAX));
    let is_fresh = queue.is_own_fresh() && state(claim).place.is_some();
    let Some(key) = queue.own.as_ref().filter(|_| !is_fresh) else { return held };
    let ops = [Entry::write(key, claim.share().limit())];
    match cx.client.transact(CallKind::Request, "joining a queue", &ops, true).await {
        Ok(outcome) => {
            let entry = outcome.ok().and_then(|mut pairs| pairs.pop());
            state(claim).place.get_or_insert_with(|| Place::new(cx)).entry = entry;
        }
        Err(error) => tracing::debug!(%error, "waiting for a permit without a place in the queue"),
    }
    held
}
