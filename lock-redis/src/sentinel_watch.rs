//! [`SentinelWatch`]: listens to the sentinels for a new master.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use lock_core::Result;
use lock_core::runtime::background;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use crate::connector::{Connector, master_query};
use crate::endpoint::Endpoint;
use crate::subscriptions::Subscriptions;

const CHANNEL: &str = "+switch-master";
/// Pause between two queries without a message, which may be lost or denied, and before reconnecting.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// One background task for each sentinel. They end when this is dropped.
///
/// After a planned failover the old master accepts writes for about ten seconds, and closes no connection.
#[derive(Debug, Default)]
pub(crate) struct SentinelWatch(Vec<AbortHandle>);

impl SentinelWatch {
    /// Starts watching, if the connector uses sentinels.
    pub(crate) fn start(&mut self, connector: &Connector) -> Result<()> {
        let Endpoint::Master { sentinels, service } = connector.endpoint() else { return Ok(()) };
        for (host, port) in sentinels {
            let (sentinel, service) = (connector.for_address(host, *port), service.clone());
            let task = background()?.spawn(async move {
                let mut named = None;
                loop {
                    listen(&sentinel, &service, &mut named).await;
                    sleep(POLL_INTERVAL).await;
                }
            });
            self.0.push(task.abort_handle());
        }
        Ok(())
    }
}

/// Announces each change of the master that this sentinel has `named`, until the connection fails.
async fn listen(sentinel: &Connector, service: &str, named: &mut Option<(String, u16)>) -> Option<Infallible> {
    let (subscriptions, limit) = (Arc::new(Subscriptions::default()), sentinel.timeout());
    let switches = subscriptions.add(CHANNEL);
    let mut connection = timeout(limit, sentinel.open_sentinel(subscriptions)).await.ok()?.ok()?;
    // A user who may not subscribe still polls.
    drop(timeout(limit, connection.subscribe(CHANNEL)).await.ok()?);
    let query = master_query(service);
    loop {
        let seen = switches.version();
        let master: Option<(String, u16)> = timeout(limit, query.query_async(&mut connection)).await.ok()?.ok()?;
        if let Some((host, port)) = master.clone().filter(|_| master != *named) {
            sentinel.primary()?.announce(&Endpoint::Address(host, port));
        }
        *named = master;
        let _ = timeout(POLL_INTERVAL, switches.changed_since(seen)).await;
    }
}

impl Drop for SentinelWatch {
    fn drop(&mut self) {
        self.0.iter().for_each(AbortHandle::abort);
    }
}
