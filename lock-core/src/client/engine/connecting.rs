//! How calls wait for a store that has not connected yet.

use std::time::Duration;

use super::request::{AcquireRequest, WaitLimit};
use super::shared::Engine;
use crate::support::observe::Verb;
use crate::support::retry::Retry;
use crate::support::runtime;
use crate::types::Result;

/// How long a call waits for an attempt to connect during an outage. An attempt at a silent server takes over ten
/// seconds, whereas a connected store's own timeouts usually end a call after about one.
const MAX_ATTEMPT_WAIT: Duration = Duration::from_secs(1);

impl Engine {
    /// Returns at once if the store is connected. Otherwise it briefly awaits one attempt, which continues without it.
    pub(crate) async fn connected(&self) -> Result<()> {
        let Some(deferred) = self.store.unconnected() else { return Ok(()) };
        // A server that has refused the last attempt answers. If it is slow, a short wait would report each further
        // refusal as a timeout.
        let is_outage = deferred.last_error().is_retryable();
        let limit = if is_outage { self.call_timeout.min(MAX_ATTEMPT_WAIT) } else { self.call_timeout };
        // Boxed, so that it does not enlarge the future of every call.
        let attempt = Box::pin(async {
            // Measured like a request, so that the alerts on failing calls also see this outage.
            let timer = self.meter.call(Verb::Request);
            let answer = tokio::time::timeout(limit, deferred.connect()).await.ok();
            timer.ended(answer.as_ref());
            answer
        });
        match runtime::on_any_runtime(attempt).await {
            Some(outcome) => outcome,
            None => Err(deferred.still_connecting(limit)),
        }
    }

    /// Waits for the connection as `wanted` would wait through an outage. Returns what is left of its wait limit.
    pub(crate) async fn connected_for(&self, wanted: &AcquireRequest) -> Result<WaitLimit> {
        let started = self.clock.now();
        tokio::select! {
            biased;
            error = self.closed_for(wanted) => return Err(error),
            connected = self.retry_connection(wanted) => connected?,
        }
        Ok(match wanted.wait_limit {
            WaitLimit::For(limit) => WaitLimit::For(limit.saturating_sub(self.clock.now().since(started))),
            WaitLimit::None | WaitLimit::Unlimited => wanted.wait_limit,
        })
    }

    async fn retry_connection(&self, wanted: &AcquireRequest) -> Result<()> {
        let retry = match wanted.wait_limit {
            WaitLimit::None => Retry::new(Some(Duration::ZERO)),
            WaitLimit::For(limit) => Retry::new(Some(limit)),
            WaitLimit::Unlimited if wanted.is_standby => Retry::new(None),
            WaitLimit::Unlimited => Retry::new(None).outage_limit(wanted.ttl + wanted.lock_delay),
        };
        // The handle began with an outage, even if this call has not seen it. A server that is starting may refuse
        // everybody until it knows its users, as Kubernetes does.
        let mut retry = retry.had_access(true);
        let mut counted = None;
        while let Err(error) = self.connected().await {
            let delay = retry.next_delay(&error)?;
            self.outage.retrying_connection(&error);
            counted.get_or_insert_with(|| wanted.meter.waiter());
            tokio::time::sleep(delay).await;
        }
        Ok(())
    }
}
