//! Leases that a release passes to the first waiter.
//!
//! A refused request of the first waiter stores an *ask* in the queue, with its number, its TTL, its realm and the highest
//! token that its process has seen. A release that finds a fresh ask writes the waiter's lease instead of deleting its
//! own, and publishes the token in the waiter's inbox.
//!
//! Invariants:
//!
//! 1. A lease is passed only in the realm of the ask, from a counter that exists and has reached every token that the
//!    waiter has seen. Otherwise the waiter's own request notices the new realm, or raises the counter.
//! 2. A notification is sent only after its lease is written. It is read only from the node that owns the lock, which
//!    syncs its log before it answers. Another node of a cluster may have it sooner.
//! 3. A token from a notification is recorded only if it answers the latest request, and is plausible.
//!
//! The release only wakes the waiter if that has no subscription, or if the release has a minimum hold or a tombstone.
//! A store never asks if it has `wait`, `durable=true` or `failover=synchronous`, because a notification could then
//! arrive before its lease is safe.

use std::time::Duration;

use lock_core::kit::FailOver;
use lock_core::{Claim, Contention, Lease, PassedLease, Result, Retention};

use super::Context;
use super::wait::wait;
use crate::layout::queue::PassNotice;

/// Returns true if this store's waiters can be passed a lease.
pub(crate) fn is_possible(cx: &Context) -> bool {
    let config = &cx.config;
    // Only a request can wait for the replicas.
    if config.wait > 0 {
        return false;
    }
    // A declaration covers only acknowledged writes. Such a service may hold back a reply until its write is safe, and
    // still deliver a message at once.
    if config.durable == Some(true) || config.failover == Some(FailOver::Synchronous) {
        return false;
    }
    cx.is_notified()
}

pub(crate) async fn wait_for_lease(cx: &Context, claim: &Claim, held: &Contention) -> Result<Option<PassedLease>> {
    let Some(inbox) = wait(cx, claim, held).await? else { return Ok(None) };
    let Some(text) = inbox.content_for(&String::from(claim.holder())) else { return Ok(None) };
    let Some(notice) = PassNotice::parse(&text) else { return Ok(None) };
    if claim.ask() != Some(notice.ask) {
        return Ok(None);
    }
    let is_after_refusal = held.by.token.as_ref().is_none_or(|refused_by| notice.token > refused_by.number());
    if !is_after_refusal {
        return Ok(None);
    }
    let slot = cx.keys.lock_slot(claim.name());
    let Some(token) = cx.tokens.record_if_plausible(notice.realm_id, slot, notice.token) else { return Ok(None) };
    // Only a quorum needs the retention, and its claims do not ask.
    let lease = Lease::new(claim.ttl(), Some(token), Retention::Since(Duration::ZERO));
    Ok(Some(PassedLease::new(notice.ask, lease)))
}

/// The number in the claim's last notification, on any connection.
///
/// A busy runtime reads its dedicated connection itself. If it stops altogether, its waiter counts as paused.
pub(crate) fn passed_ask(cx: &Context, claim: &Claim) -> Option<u64> {
    let holder = String::from(claim.holder());
    let inboxes = cx.servers.channels(&cx.queue.inbox);
    let contents = inboxes.iter().filter_map(|inbox| inbox.content_for(&holder));
    contents.filter_map(|text| Some(PassNotice::parse(&text)?.ask)).max()
}
