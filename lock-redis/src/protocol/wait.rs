//! Waiting for a release.

use std::time::Duration;

use lock_core::{Claim, Contention, Result};

use super::Context;
use super::claim::state;

/// The retry interval of a waiter that cannot be notified.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn wait(cx: &Context, claim: &Claim, held: &Contention) -> Result<()> {
    if !cx.is_notified() {
        return std::future::pending().await;
    }
    let key = cx.keys.of_claim(claim);
    let node = cx.client()?.node(cx.keys.slot(&key)).await?;
    let (channel, was_subscribed) = node.subscribe(&key).await?;
    state(claim).channel = Some(channel.clone());
    // A new subscription returns at once, because it may have missed a release since the request.
    if was_subscribed {
        channel.changed_since(held.version).await;
    }
    Ok(())
}
