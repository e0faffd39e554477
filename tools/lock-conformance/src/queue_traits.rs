//! [`QueueTraits`]: the properties of a store's queue that its guarantees do not state.

use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, Expiry, LockStore, Offer, Result, Share, WaitStyle};
use tokio::time::timeout;

use crate::steps::name;

const PROBE_TTL: Duration = Duration::from_secs(40);

/// How a store's queue behaves. All are false for a store without a queue.
#[derive(Clone, Copy, Default)]
pub(crate) struct QueueTraits {
    /// No session owns an entry.
    pub(crate) has_leased_entries: bool,
    /// Those entries have no heartbeat. One is removed when it leaves a free lock untaken.
    pub(crate) has_tickets: bool,
    /// A refusal says when a waiter is the obstacle. Stores written before that field existed cannot.
    pub(crate) describes_waiters: bool,
}

impl QueueTraits {
    /// Queues some waiters and inspects the responses. A failed call counts as false.
    pub(crate) async fn probe(store: &dyn LockStore, limit: Duration) -> QueueTraits {
        let guarantees = store.guarantees();
        if guarantees.waiting != WaitStyle::Queued {
            return QueueTraits::default();
        }
        let describes_waiters = matches!(timeout(limit, describes_waiters(store)).await, Ok(Ok(true)));
        let may_be_leased = describes_waiters || matches!(guarantees.expiry, Some(Expiry::Ttl(_)));
        let retry_after = match timeout(limit, queue_behind_holder(store, "probe", Share::Lock)).await {
            Ok(Ok((_, Attempt::Held(held)))) if may_be_leased && held.has_leased_entry => Some(held.retry_after),
            _ => None,
        };
        QueueTraits {
            has_leased_entries: retry_after.is_some(),
            // A first waiter with such a long retry interval could not keep a short lease alive.
            has_tickets: describes_waiters && retry_after.is_some_and(|time| time > Contention::ENTRY_TTL / 2),
            describes_waiters,
        }
    }
}

/// Returns the holder, and the answer to the first waiter.
async fn queue_behind_holder(store: &dyn LockStore, lock: &str, share: Share) -> Result<(Claim, Attempt)> {
    let holder = Claim::new(name(lock), PROBE_TTL).with_share(share);
    store.request(&holder).await?;
    Ok((holder, store.request(&Claim::queueing(name(lock), PROBE_TTL)).await?))
}

/// Readers are preferred, because on some stores the first waiter of a released lock is already its holder.
async fn describes_waiters(store: &dyn LockStore) -> Result<bool> {
    let share = if store.guarantees().offers.contains(Offer::Read.into()) { Share::Read } else { Share::Lock };
    let (holder, _) = queue_behind_holder(store, Contention::LONG_ENTRY_MARKER, share).await?;
    if share == Share::Lock {
        store.release(&holder, Duration::ZERO).await?;
    }
    let newcomer = Claim::new(holder.name().clone(), PROBE_TTL).with_share(share);
    Ok(matches!(store.request(&newcomer).await?, Attempt::Held(held) if held.by.waiting))
}
