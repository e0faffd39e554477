//! When a refused claim should try again, and waiting until then.

use std::time::Duration;

use lock_core::{Claim, Contention, HeldBy, Result};

use super::Context;
use super::claim::state;
use super::holders::Holders;
use crate::client::SeenKey;
use crate::layout::record::{Hold, hold_in};

/// The agent that runs a blocking query may hang. Queued waiters poll more often.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The end of a lock-delay notifies nobody.
const DELAY_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The contention with these holders.
pub(super) async fn held(holders: &Holders<'_>) -> Result<Contention> {
    let keys = holders.keys();
    let by = match keys.first() {
        Some(pair) => holders.describe(pair).await?,
        None => HeldBy::default(),
    };
    let retry_after = keys.into_iter().filter_map(hold_in).map(Hold::retry_after).fold(POLL_INTERVAL, Duration::min);
    Ok(Contention::new(by, retry_after).with_version(holders.main.modify_index))
}

/// The contention with a lock-delay, during which nobody holds the name.
pub(super) fn delayed() -> Contention {
    let mut by = HeldBy::default();
    by.vacant = true;
    Contention::new(by, DELAY_POLL_INTERVAL)
}

pub(crate) async fn wait(cx: &Context, claim: &Claim, held: &Contention) -> Result<()> {
    if held.version == 0 {
        // There is no key to watch, such as during a lock-delay or far back in the queue.
        return std::future::pending().await;
    }
    let follows = state(claim).follows.clone();
    let (key, _permit) = match follows {
        None => (cx.keys.main_key(claim.name(), claim.share().space()), None),
        Some(follows) => {
            let Ok(permit) = cx.followers.try_acquire() else {
                tokio::time::sleep(follows.pause).await;
                return Ok(());
            };
            (follows.key, Some(permit))
        }
    };
    let seen = SeenKey { key, modify_index: held.version, query_index: held.version };
    cx.client.wait_for_change(seen, held.retry_after).await
}
