//! [`Observer`]: watches a name's holders and their published values.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::handle::EngineHandle;
use crate::contract::has_news;
use crate::observe::Verb;
use crate::types::{HeldBy, LockName, Result, Space};

/// Watches a name's holders and their published values.
pub(super) struct Observer {
    owner: Arc<EngineHandle>,
    name: LockName,
}

/// Interval of the looks that no hint of the store asked for: a hint may be lost.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

impl Observer {
    pub(super) fn new(owner: &Arc<EngineHandle>, name: LockName) -> Observer {
        Observer { owner: owner.clone(), name }
    }

    /// The leader now.
    pub(super) async fn leader(&self) -> Result<Option<HeldBy>> {
        self.look().await.map(leader_of)
    }

    /// The holders now, and names that are only blocked.
    pub(super) async fn look(&self) -> Result<Vec<HeldBy>> {
        let engine = self.owner.engine();
        engine.bounded(Verb::Inspect, engine.store.inspect(&self.name, Space::Locks)).await
    }

    /// Sends each change since the holders that were `seen`, until there is no receiver any more.
    pub(super) async fn run(self, mut seen: Vec<HeldBy>, sender: watch::Sender<Option<HeldBy>>) {
        loop {
            tokio::select! {
                () = self.hint(&seen) => {}
                () = sender.closed() => return,
                () = self.owner.engine().closing() => return,
            }
            // Without an answer the last one stays.
            let Ok(found) = self.look().await else { continue };
            seen = found;
            let leader = leader_of(seen.clone());
            sender.send_if_modified(|shown| {
                let is_new = has_news(leader.as_slice(), shown.as_slice());
                *shown = leader;
                is_new
            });
        }
    }

    /// Completes at a hint of the store, or when it is time for another look.
    async fn hint(&self, seen: &[HeldBy]) {
        let changed = async {
            match self.owner.engine().store.publisher() {
                // An error is no hint: it may come at once.
                Some(publisher) if publisher.changed(&self.name, seen).await.is_ok() => {}
                _ => std::future::pending().await,
            }
        };
        let _ = tokio::time::timeout(LOOK_INTERVAL, changed).await;
    }
}

/// The holder that leads.
pub(super) fn leader_of(holders: Vec<HeldBy>) -> Option<HeldBy> {
    holders.into_iter().find(|by| !by.vacant && by.share.is_exclusive()).map(HeldBy::with_token_of_share)
}
