//! Waiting for a release, or for a claim's turn in the queue.
//!
//! Each store has a random *inbox*, a channel to which it subscribes once per connection. A release, withdrawal,
//! downgrade or break publishes `@<holder>` there for the first waiter, and for those that now fit. A sharer that is
//! granted from the queue wakes the next four that fit. A missed wake-up costs at most the time until the waiter's next
//! request.
//!
//! A release is also published on the name's channel, for observers and for waiters that lack the queue's privileges. A
//! queued waiter subscribes to that channel only if it is first and has not seen the holder arrive from the queue. The
//! holder may then be a client that does not know the queue.
//!
//! Waiters poll instead if any connection of the store cannot receive pushes. They also poll on a server with full
//! memory that refuses subscriptions, as Redis 8.8 does. Observers poll much less often than waiters, because no
//! handover depends on them.
//!
//! A waiting writer also leaves a *mark*, for readers that ignore the queue, but only while it is first. A mark from
//! further back would block the sharers that the writer waits behind. The members of a quorum never queue, and rely on
//! marks alone.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join;
use lock_core::{Claim, Contention, PollInterval, Result};

use super::Context;
use super::claim::{Position, state};
use crate::client::watch::Channel;

/// The longest retry interval of a first waiter that cannot be notified.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest one, for the first waiter in a queue that moves.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Returns the inbox on the lock's node, if the claim has listened to it.
pub(crate) async fn wait(cx: &Context, claim: &Claim, held: &Contention) -> Result<Option<Arc<Channel>>> {
    if !cx.is_notified() {
        return std::future::pending().await;
    }
    let key = cx.keys.of_claim(claim);
    let node = cx.client()?.node(cx.keys.slot(&key)).await?;
    // A subscription that is newer than the request counts as a change, since it may have missed a message.
    let releases = async {
        let channel = node.subscribe(&key).await?;
        state(claim).channel = Some(channel.clone());
        Result::Ok(channel)
    };
    if !held.has_leased_entry {
        releases.await?.changed_since(held.version).await;
        return Ok(None);
    }
    let holder = String::from(claim.holder());
    let position = state(claim).position;
    if position == Position::First {
        // The holder may not know the queue, and then announces its release only on the name's channel.
        let (releases, inbox) = try_join(releases, node.subscribe(&cx.queue.inbox)).await?;
        tokio::select! {
            () = releases.changed_since(held.version) => {}
            () = inbox.addressed_since(&holder, held.version) => {}
        }
        return Ok(Some(inbox));
    }
    let inbox = node.subscribe_instead_of(&cx.queue.inbox, &key).await?;
    inbox.addressed_since(&holder, held.version).await;
    Ok(Some(inbox))
}

/// The polling interval of a waiter with `rank` entries ahead.
pub(super) fn poll_interval(claim: &Claim, rank: u32) -> Duration {
    state(claim).poll.next_pause(rank, PollInterval::new(MIN_POLL_INTERVAL, POLL_INTERVAL))
}
