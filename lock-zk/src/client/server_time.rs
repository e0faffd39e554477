//! The leader's wall clock, by which nodes are stamped.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::{SingleFlight, locked};
use lock_core::{Clock, Moment, Result};
use zookeeper_client::{Acls, Client as ZkClient, CreateMode, Error as ZkError};

use super::Client;
use super::nodes::{MAX_CREATE_ATTEMPTS, make_container, session_node};
use crate::error::{CallResult, Reply as _};

/// How long a reading is extrapolated with the local clock.
const MAX_STAMP_AGE: Duration = Duration::from_secs(10);

/// Reads the servers' time by a write. Times are in milliseconds, and may be slightly early.
#[derive(Default)]
pub(crate) struct ServerTime {
    /// The servers' time, and when that reply arrived.
    latest: Mutex<Option<(i64, Moment)>>,
    in_flight: SingleFlight<(i64, Moment)>,
}

impl ServerTime {
    /// Extrapolates the latest reading, if there is one.
    pub(crate) fn estimate(&self, clock: &Clock) -> Option<i64> {
        locked(&self.latest).map(|stamp| extrapolate(stamp, clock))
    }

    /// Returns the current time. Without a recent reading, it writes to the read session's node under `parent`.
    pub(crate) async fn now(
        &self,
        client: &Arc<Client>,
        clock: &Clock,
        parent: String,
        acls: Acls<'static>,
    ) -> Result<i64> {
        let recent = locked(&self.latest).filter(|(_, answered)| clock.now().since(*answered) < MAX_STAMP_AGE);
        if let Some(stamp) = recent {
            return Ok(extrapolate(stamp, clock));
        }
        let client = client.clone();
        let own = clock.clone();
        let read = async move { Ok((client.read(move |zk| stamp_node(zk, parent, acls)).await?, own.now())) };
        let stamp = self.in_flight.run(|| read).await?;
        *locked(&self.latest) = Some(stamp);
        Ok(extrapolate(stamp, clock))
    }
}

fn extrapolate((time, answered): (i64, Moment), clock: &Clock) -> i64 {
    time.saturating_add(i64::try_from(clock.now().since(answered).as_millis()).unwrap_or(i64::MAX))
}

async fn stamp_node(client: ZkClient, parent: String, acls: Acls<'static>) -> CallResult<i64> {
    const ACTION: &str = "reading the servers' clock";
    let node = session_node(&client, &parent);
    let mode = CreateMode::Ephemeral.with_acls(acls);
    for _ in 0..MAX_CREATE_ATTEMPTS {
        let written = match client.set_data(&node, b"", None).await {
            Err(ZkError::NoNode) => client.create(&node, b"", &mode).await.map(|(stat, _)| stat),
            written => written,
        };
        match written {
            Err(ZkError::NoNode) => make_container(&client, &parent, acls).await?,
            Err(ZkError::NodeExists) => {}
            written => return Ok(written.reading(ACTION)?.mtime),
        }
    }
    Err(ZkError::NoNode).reading(ACTION)
}
