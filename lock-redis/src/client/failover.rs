//! Listens to the sentinels for a new master.
//!
//! After a planned failover the old master accepts writes for about ten seconds, and closes no connection.
//!
//! The Sentinel client of `redis` does not listen to `+switch-master`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use lock_core::Result;
use lock_core::runtime::background;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::connect::{Connector, master_query};
use super::endpoint::Endpoint;
use super::watch::{Subscriptions, current_version};

const CHANNEL: &str = "+switch-master";
/// Pause between two queries without a message, which may be lost or denied, and before reconnecting.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Starts a background task for each sentinel, if there are any. Dropping the set ends them.
pub(crate) fn watch_sentinels(connector: &Connector) -> Result<JoinSet<()>> {
    let mut tasks = JoinSet::new();
    let Endpoint::Master { sentinels, service } = &connector.endpoint else { return Ok(tasks) };
    for (host, port) in sentinels {
        let sentinel = connector.for_address(host, *port);
        let service = service.clone();
        let mut named = None;
        let watching = async move {
            loop {
                listen(&sentinel, &service, &mut named).await;
                sleep(POLL_INTERVAL).await;
            }
        };
        tasks.spawn_on(watching.boxed(), &background()?);
    }
    Ok(tasks)
}

/// Announces each change of the master that this sentinel has `named`, until the connection fails.
async fn listen(sentinel: &Connector, service: &str, named: &mut Option<(String, u16)>) -> Option<!> {
    let subscriptions = Arc::new(Subscriptions::default());
    let limit = sentinel.config.connect_timeout;
    let switches = subscriptions.add(CHANNEL);
    let mut connection = timeout(limit, sentinel.open_sentinel(subscriptions)).await.ok()?.ok()?;
    // A user who may not subscribe still polls.
    drop(timeout(limit, connection.subscribe(CHANNEL)).await.ok()?);
    let query = master_query(service);
    loop {
        let seen = current_version();
        let master: Option<(String, u16)> = timeout(limit, query.query_async(&mut *connection)).await.ok()?.ok()?;
        if master != *named
            && let Some((host, port)) = master.clone()
        {
            sentinel.primary.as_ref()?.announce(&Endpoint::Address(host, port));
        }
        *named = master;
        let _ = timeout(POLL_INTERVAL, switches.changed_since(seen)).await;
    }
}
