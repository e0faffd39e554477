//! [`Watches`]: waits for changes of keys.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Result, runtime};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::client::{CallKind, Client};
use crate::layout::kv::{MAX_TXN_OPS, Pair};

/// Waits for changes of keys.
///
/// Each key has a blocking query, which needs a connection of its own. An agent takes a limited
/// number of them from one client: further keys are polled together, as are those that the agent rejects
/// in a path.
pub(crate) struct Watches {
    client: Arc<Client>,
    polled: Mutex<Polled>,
}

/// A key as it was seen.
#[derive(Clone, Debug)]
pub(crate) struct SeenKey {
    pub(crate) key: String,
    /// The index at which it was last changed; 0 if it did not exist.
    pub(crate) modify_index: u64,
    /// The index from which on a blocking query misses nothing.
    pub(crate) query_index: u64,
}

/// The keys that are read together.
#[derive(Default)]
struct Polled {
    keys: Vec<PolledKey>,
    has_task: bool,
}

struct PolledKey {
    key: String,
    modify_index: u64,
    changed: oneshot::Sender<()>,
}

/// Time for which a query waits for a change. Consul keeps a query and counts its connection even after
/// the client has hung up, so it must end before an observer or a waiter for a permit looks again.
const QUERY_TIME: Duration = Duration::from_millis(1500);
/// Poll interval of the keys that have no query.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Watches {
    pub(crate) fn new(client: &Arc<Client>) -> Arc<Watches> {
        Arc::new(Watches { client: client.clone(), polled: Mutex::default() })
    }

    /// Waits until a key may differ from how it was `seen`. It returns early rather than start a second
    /// query that could outlast the caller's `patience`.
    pub(crate) async fn wait_for_change(self: &Arc<Self>, seen: SeenKey, patience: Duration) -> Result<()> {
        let started = Instant::now();
        loop {
            match self.query(&seen).await {
                Some(Ok(index)) if index == seen.query_index && started.elapsed() + QUERY_TIME * 2 < patience => {}
                Some(Ok(_)) => return Ok(()),
                Some(Err(error)) if error.is_retryable() => return Err(error),
                Some(Err(_)) | None => break,
            }
        }
        let (changed, receiver) = oneshot::channel();
        self.add(PolledKey { key: seen.key, modify_index: seen.modify_index, changed })?;
        // Without an answer it is time to look.
        _ = receiver.await;
        Ok(())
    }

    /// Runs a query in a task, so that it counts against this process's limit for as long as it runs at
    /// the server, even if the caller gives up.
    async fn query(&self, seen: &SeenKey) -> Option<Result<u64>> {
        let (client, key, index) = (self.client.clone(), seen.key.clone(), seen.query_index);
        tokio::spawn(async move { client.wait_for_change(&key, index, QUERY_TIME).await }).await.ok()?
    }

    fn add(self: &Arc<Self>, key: PolledKey) -> Result<()> {
        let background = runtime::background()?;
        let mut polled = locked(&self.polled);
        polled.keys.push(key);
        if !std::mem::replace(&mut polled.has_task, true) {
            background.spawn(self.clone().poll());
        }
        Ok(())
    }

    /// Polls the keys, until nobody waits for any.
    async fn poll(self: Arc<Self>) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let keys: Vec<_> = locked(&self.polled).wanted_keys().into_iter().collect();
            if keys.is_empty() {
                return;
            }
            for page in keys.chunks(MAX_TXN_OPS) {
                match self.client.read_permitted(CallKind::Request, page).await {
                    Ok(pairs) => self.notify(&pairs),
                    Err(error) => tracing::debug!(%error, "could not read the keys being waited for"),
                }
            }
        }
    }

    fn notify(&self, pairs: &[Pair]) {
        let changed = locked(&self.polled).take_changed(pairs);
        // A waiter may have gone.
        changed.into_iter().for_each(|polled| _ = polled.changed.send(()));
    }
}

impl Polled {
    /// The keys that are still waited for. If there are none, the task ends.
    fn wanted_keys(&mut self) -> BTreeSet<String> {
        self.keys.retain(|polled| !polled.changed.is_closed());
        self.has_task = !self.keys.is_empty();
        self.keys.iter().map(|polled| polled.key.clone()).collect()
    }

    fn take_changed(&mut self, pairs: &[Pair]) -> Vec<PolledKey> {
        let now: HashMap<_, _> = pairs.iter().map(|pair| (pair.key.as_str(), pair.modify_index)).collect();
        let is_changed =
            |polled: &PolledKey| now.get(polled.key.as_str()).is_some_and(|index| *index != polled.modify_index);
        let (changed, unchanged) = std::mem::take(&mut self.keys).into_iter().partition(is_changed);
        self.keys = unchanged;
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_key_wakes_its_waiters_and_one_that_nobody_waits_for_is_not_read() {
        let mut polled = Polled::default();
        let mut wait = |key: &str, modify_index| {
            let (changed, receiver) = oneshot::channel();
            polled.keys.push(PolledKey { key: key.to_owned(), modify_index, changed });
            receiver
        };
        let _waiting = (wait("deleted", 5), wait("deleted", 5), wait("unchanged", 6), wait("created", 0));
        drop(wait("gone", 7));
        assert_eq!(polled.wanted_keys().into_iter().collect::<Vec<_>>(), ["created", "deleted", "unchanged"]);
        let pair = |key: &str, modify_index| Pair { key: key.to_owned(), modify_index, ..Pair::default() };
        let changed = polled.take_changed(&[pair("deleted", 0), pair("unchanged", 6), pair("created", 8)]);
        assert_eq!(
            changed.iter().map(|polled| polled.key.as_str()).collect::<Vec<_>>(),
            ["deleted", "deleted", "created"]
        );
        assert_eq!(polled.wanted_keys().len(), 1);
    }
}
