//! [`Permit`]: limits the calls that one runtime has in flight.

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::{ConcurrencyLimit, ConcurrencyPermit};
use lock_core::{Error, ErrorKind, Result};
use tokio::time::Instant;

use super::connect::{CallKind, MAX_IN_FLIGHT};
use super::member::{MAX_IN_FLIGHT_PER_QUEUE, RuntimeState};

/// Permission for one call in flight, or for several consecutive ones.
pub(crate) struct Permit {
    pub(super) runtime: Arc<RuntimeState>,
    pub(super) kind: CallKind,
    /// When the caller began to wait.
    pub(super) since: Instant,
    slot: Option<ConcurrencyPermit>,
    queue_slot: Option<ConcurrencyPermit>,
}

#[derive(Clone, Copy)]
pub(super) struct SlotTimeouts {
    /// How long a caller waits for all its slots together.
    pub(super) wait: Duration,
    /// How long it may keep one.
    pub(super) hold: Duration,
}

impl Permit {
    /// A permit that does not count towards any limit yet.
    pub(super) fn without_slots(runtime: Arc<RuntimeState>, kind: CallKind) -> Permit {
        Permit { runtime, kind, since: Instant::now(), slot: None, queue_slot: None }
    }

    /// Waits for a slot among the calls of its kind.
    pub(super) async fn take_slot(&mut self, timeouts: SlotTimeouts, action: &str) -> Result<()> {
        let limit = self.runtime.limit(self.kind);
        self.slot = Some(self.wait_for(limit, MAX_IN_FLIGHT, timeouts, action).await?);
        Ok(())
    }

    /// Waits for a slot among the requests for the queue with this key range.
    pub(super) async fn take_queue_slot(&mut self, range: &[u8], timeouts: SlotTimeouts, action: &str) -> Result<()> {
        let limit = self.runtime.queue_limit(range);
        self.queue_slot = Some(self.wait_for(limit, MAX_IN_FLIGHT_PER_QUEUE, timeouts, action).await?);
        Ok(())
    }

    /// Waits for room in a limit of `size` calls.
    async fn wait_for(
        &self,
        limit: &ConcurrencyLimit,
        size: usize,
        timeouts: SlotTimeouts,
        action: &str,
    ) -> Result<ConcurrencyPermit> {
        if let Some(slot) = limit.try_acquire() {
            return Ok(slot);
        }
        let time_left = timeouts.wait.saturating_sub(self.since.elapsed());
        // Boxed, to keep the future small.
        if let Some(slot) = Box::pin(limit.acquire(time_left, timeouts.hold)).await {
            return Ok(slot);
        }
        let text = format!(
            "{action} was not sent to etcd within {:?}: this process has {size} calls in flight and others queued",
            timeouts.wait
        );
        Err(Error::refused(ErrorKind::Unavailable, text))
    }
}
