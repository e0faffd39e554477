//! A heartbeat that a partitioned server cannot answer.
//!
//! A server answers pings and reads even while it is cut off from the leader, which then ends the session. So a
//! heartbeat is a write, which needs a quorum. One write is not enough: the leader learns of live sessions only
//! from a list that each server sends twice per tick, in order with its writes. The reply to a write that was
//! sent a tick after an earlier one was answered proves that the list has arrived, so the session lasts from
//! when the *earlier* write was sent. If the client changed servers in between, the new server has reported the
//! session to the leader, which counts too.
//!
//! A lease needs four ticks, because a heartbeat takes one and counts from its start. Renewals start two ticks earlier
//! than on other stores, so that a lease survives an equally long outage.

use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::{Clock, Moment};
use tokio::sync::Mutex;
use zookeeper_client::{Acls, CreateMode, Error as ZkError};

use super::nodes::make_container;
use super::session::SessionClient;
use crate::error::{CallResult, Reply as _, unless_session_gone};

/// The shortest usable session, in ticks. A heartbeat takes a tick, and confirms the state of a tick ago.
pub(crate) const MIN_TICKS: u32 = 4;

/// The heartbeat of one session.
pub(crate) struct Heartbeat {
    client: SessionClient,
    /// The path of the node that heartbeats are written to.
    node: String,
    tick: Duration,
    /// The latest answered write. Locked during a heartbeat, so that there is one at a time.
    last: Mutex<Option<AnsweredWrite>>,
}

#[derive(Clone, Copy)]
struct AnsweredWrite {
    /// Read before the request was sent.
    sent: Moment,
    answered: Moment,
}

impl Heartbeat {
    pub(crate) fn new(client: SessionClient, node: String, tick: Duration) -> Heartbeat {
        Heartbeat { client, node, tick, last: Mutex::default() }
    }

    /// Creates the node under `parent`, which counts as the first write. Returns its transaction id.
    pub(crate) async fn create_node(&self, clock: &Clock, parent: &str, acls: Acls<'static>) -> CallResult<i64> {
        let client = self.client.unlimited()?;
        let mode = CreateMode::Ephemeral.with_acls(acls);
        let sent = clock.now();
        let mut created = client.create(&self.node, b"", &mode).await;
        if created == Err(ZkError::NoNode) {
            make_container(&client, parent, acls).await?;
            created = client.create(&self.node, b"", &mode).await;
        }
        let (stat, _) = created.reading("opening a ZooKeeper session")?;
        *self.last.lock().await = Some(AnsweredWrite { sent, answered: clock.now() });
        Ok(stat.czxid)
    }

    /// Returns the moment from which the session lasts for its TTL, or `None` if it has ended.
    ///
    /// One write is enough if the last was answered less than a tick ago and not sent before `not_before`.
    pub(crate) fn confirm<'a>(
        &'a self,
        clock: &'a Clock,
        not_before: Option<Moment>,
    ) -> BoxFuture<'a, CallResult<Option<Moment>>> {
        Box::pin(async move { unless_session_gone(self.write_pair(clock, not_before).await) })
    }

    /// Completes two writes that are a tick apart, and returns when the earlier one was sent.
    async fn write_pair(&self, clock: &Clock, not_before: Option<Moment>) -> CallResult<Moment> {
        let mut last = self.last.lock().await;
        let earlier = match *last {
            Some(write) if self.can_reuse(write, clock, not_before) => write,
            _ => self.write(clock).await?,
        };
        // Stored before the wait, so that the next heartbeat can use it if this one is cancelled.
        *last = Some(earlier);
        // Within this tick, the server reports the session to the leader.
        clock.sleep_until(earlier.answered.after(self.tick)).await;
        let later = self.write(clock).await?;
        *last = Some(later);
        Ok(earlier.sent)
    }

    /// Returns `true` if a previous write can be the earlier one of a pair.
    fn can_reuse(&self, write: AnsweredWrite, clock: &Clock, not_before: Option<Moment>) -> bool {
        if not_before.is_some_and(|not_before| write.sent < not_before) {
            return false;
        }
        // An older write would be safe too, but would extend the session by too little.
        clock.now().since(write.answered) < self.tick
    }

    async fn write(&self, clock: &Clock) -> CallResult<AnsweredWrite> {
        let client = self.client.unlimited()?;
        let sent = clock.now();
        // If the node was deleted, a quorum has still agreed on that reply.
        client.set_data(&self.node, b"", None).await.or_missing().writing("renewing")?;
        Ok(AnsweredWrite { sent, answered: clock.now() })
    }
}
