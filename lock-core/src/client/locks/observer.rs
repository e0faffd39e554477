//! [`Observer`]: watches a name's holders and their published values.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::handle::EngineHandle;
use crate::contract::has_news;
use crate::support::observe::Verb;
use crate::support::retry::{Retry, is_lasting_denial};
use crate::types::{HeldBy, LockName, Result, Space};

/// Watches a name's holders and their published values.
pub(super) struct Observer {
    owner: Arc<EngineHandle>,
    name: LockName,
}

/// How often the name is inspected without a notification, since one may be lost.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

impl Observer {
    pub(super) fn new(owner: &Arc<EngineHandle>, name: LockName) -> Observer {
        Observer { owner: owner.clone(), name }
    }

    /// Returns the current leader.
    pub(super) async fn leader(&self) -> Result<Option<HeldBy>> {
        self.holders().await.map(leader_of)
    }

    /// Returns the current holders, including vacant entries.
    pub(super) async fn holders(&self) -> Result<Vec<HeldBy>> {
        let engine = self.owner.engine();
        engine.connected().await?;
        engine.bounded(Verb::Inspect, engine.store.inspect(&self.name, Space::Locks)).await
    }

    /// Sends each change since the holders that were `seen`, until the last receiver is dropped or access stays refused.
    pub(super) async fn run(self, seen: Vec<HeldBy>, sender: watch::Sender<Option<HeldBy>>) {
        self.follow(seen, &sender).await;
        // A receiver that only borrows would show the last leader for good. It is told only that the channel has
        // closed, because the leader may be alive.
        sender.send_if_modified(|shown| {
            *shown = None;
            false
        });
    }

    async fn follow(&self, mut seen: Vec<HeldBy>, sender: &watch::Sender<Option<HeldBy>>) {
        let mut retry = Retry::new(None).had_access(true);
        loop {
            tokio::select! {
                biased;
                () = sender.closed() => return,
                () = self.owner.engine().closing() => return,
                () = self.hint(&seen) => {}
            }
            seen = match self.holders().await {
                Ok(found) => found,
                Err(error) => {
                    // The poll interval serves as the delay, and the last known leader is kept meanwhile.
                    if let Err(error) = retry.next_delay(&error)
                        && is_lasting_denial(&error)
                    {
                        tracing::warn!(name = %self.name, %error, "stopped observing the election");
                        return;
                    }
                    continue;
                }
            };
            retry.note_answer();
            let leader = leader_of(seen.clone());
            sender.send_if_modified(|shown| {
                let is_new = has_news(leader.as_slice(), shown.as_slice());
                *shown = leader;
                is_new
            });
        }
    }

    /// Completes when the store reports a change, or after the poll interval.
    async fn hint(&self, seen: &[HeldBy]) {
        let changed = async {
            match self.owner.engine().store.publisher() {
                // An error may be immediate, so treating it as a change would cause a busy loop.
                Some(publisher) if publisher.changed(&self.name, seen).await.is_ok() => {}
                _ => std::future::pending().await,
            }
        };
        let _ = tokio::time::timeout(POLL_INTERVAL, changed).await;
    }
}

/// Returns the leader among these holders.
pub(super) fn leader_of(holders: Vec<HeldBy>) -> Option<HeldBy> {
    holders.into_iter().find(|by| !by.vacant && by.share.is_exclusive()).map(HeldBy::with_token_of_share)
}
