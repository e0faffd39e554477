//! A heartbeat that a partitioned server cannot answer.
//!
//! A server answers pings and reads even while it is cut off from the leader, which then ends the session. So a
//! heartbeat is a write, which needs a quorum. One write is not enough: the leader learns of live sessions only
//! from a list that each server sends twice per tick, in order with its writes. The reply to a write that was
//! sent a tick after an earlier one was answered proves that the list has arrived, so the session lasts from
//! when the *earlier* write was sent. If the client changed servers in between, the new server has reported the
//! session to the leader, which counts too.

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
        Box::pin(async move {
            let confirming = async {
                let mut last = self.last.lock().await;
                let earlier = match last.filter(|last| Some(last.sent) >= not_before) {
                    Some(last) if clock.now().since(last.answered) < self.tick => last,
                    _ => *last.insert(self.write(clock).await?),
                };
                clock.sleep_until(earlier.answered.after(self.tick)).await;
                *last = Some(self.write(clock).await?);
                Ok(earlier.sent)
            };
            unless_session_gone(confirming.await)
        })
    }

    async fn write(&self, clock: &Clock) -> CallResult<AnsweredWrite> {
        let client = self.client.unlimited()?;
        let sent = clock.now();
        // If the node was deleted, a quorum has still agreed on that reply.
        client.set_data(&self.node, b"", None).await.or_missing().writing("renewing")?;
        Ok(AnsweredWrite { sent, answered: clock.now() })
    }
}
