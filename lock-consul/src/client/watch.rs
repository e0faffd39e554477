//! Waiting for a key to change.
//!
//! A blocking query needs a connection, so only a few keys get one. Further keys are polled together, as are
//! those that the agent rejects in a path.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use hyper::body::Bytes;
use hyper::{Response, StatusCode};
use lock_core::kit::locked;
use lock_core::{Error, ErrorExt as _, Result, runtime};
use tokio::sync::watch;
use tokio::time::Instant;

use super::{Call, CallKind, Client, encode, parse};
use crate::layout::kv::{MAX_TXN_OPS, Pair};

/// The length of a blocking query. Consul keeps a query and counts its connection even after the client has
/// hung up, so it must end before an observer polls again.
const QUERY_TIME: Duration = Duration::from_millis(1500);
/// The query length for a caller that retries sooner, such as a queued waiter.
const SHORT_QUERY_TIME: Duration = Duration::from_millis(800);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

type Polled = BTreeMap<String, watch::Sender<u64>>;

pub(crate) struct SeenKey {
    pub(crate) key: String,
    /// 0 if the key did not exist.
    pub(crate) modify_index: u64,
    /// The index from which a blocking query misses nothing.
    pub(crate) query_index: u64,
}

impl Client {
    /// Reads a key in order to wait for its change.
    pub(crate) async fn read_for_watch(&self, key: String) -> Result<(Pair, SeenKey)> {
        let call = Call::get(CallKind::Request, "reading a key", format!("/v1/kv/{}?consistent", encode(&key)));
        let reply = self.call(&call).await?;
        let query_index = index_of(&reply)?;
        let mut pairs = if reply.status() == StatusCode::NOT_FOUND { Vec::new() } else { parse(call.action, &reply)? };
        let pair: Pair = pairs.pop().unwrap_or_default();
        let seen = SeenKey { key, modify_index: pair.modify_index, query_index };
        Ok((pair, seen))
    }

    /// Waits until a key may differ from how it was `seen`. Returns early rather than start a second query that could
    /// outlast the caller's `wait_limit`.
    pub(crate) fn wait_for_change(self: &Arc<Self>, seen: SeenKey, wait_limit: Duration) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let started = Instant::now();
            let time = if wait_limit > QUERY_TIME { QUERY_TIME } else { SHORT_QUERY_TIME };
            loop {
                match self.query(&seen, time).await {
                    Some(Ok(index)) if index == seen.query_index && started.elapsed() + QUERY_TIME * 2 < wait_limit => {
                    }
                    Some(Ok(_)) => return Ok(()),
                    Some(Err(error)) if error.is_retryable() => return Err(error),
                    Some(Err(_)) | None => break,
                }
            }
            let mut index = {
                let background = runtime::background()?;
                let mut polled = locked(&self.polled);
                if polled.is_empty() {
                    background.spawn(self.clone().poll().boxed());
                }
                polled.entry(seen.key).or_default().subscribe()
            };
            // Only later polls count: the last one may be older than `seen`.
            while index.changed().await.is_ok() && *index.borrow() == seen.modify_index {}
            Ok(())
        })
    }

    /// Runs a blocking query and returns the key's index; `None` if too many are running.
    async fn query(self: &Arc<Self>, seen: &SeenKey, time: Duration) -> Option<Result<u64>> {
        let client = self.clone();
        let permit = self.limits[CallKind::Wait as usize].try_acquire()?;
        let path = format!("/v1/kv/{}?index={}&wait={}ms", encode(&seen.key), seen.query_index, time.as_millis());
        // The task keeps the permit for as long as the server runs the query, even if the caller gives up.
        let query = async move {
            let _permit = permit;
            let call = Call::get(CallKind::Wait, "waiting for a change", path);
            // Consul adds up to a sixteenth as jitter.
            index_of(&client.call_preferred(&call, time + time / 8).await?)
        };
        tokio::spawn(query).await.ok()
    }

    async fn poll(self: Arc<Self>) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let keys = wanted_keys(&mut locked(&self.polled));
            if keys.is_empty() {
                return;
            }
            for page in keys.chunks(MAX_TXN_OPS) {
                match self.read_permitted(CallKind::Request, page).await {
                    Ok(pairs) => notify(&locked(&self.polled), &pairs),
                    Err(error) => tracing::debug!(%error, "could not read the keys being waited for"),
                }
            }
        }
    }
}

/// Removes the keys that nobody waits for, and returns the others.
fn wanted_keys(polled: &mut Polled) -> Vec<String> {
    polled.retain(|_, index| !index.is_closed());
    polled.keys().cloned().collect()
}

fn notify(polled: &Polled, pairs: &[Pair]) {
    for pair in pairs {
        if let Some(index) = polled.get(&pair.key) {
            index.send_replace(pair.modify_index);
        }
    }
}

fn index_of(reply: &Response<Bytes>) -> Result<u64> {
    let index = reply.headers().get("x-consul-index").and_then(|index| index.to_str().ok()?.parse().ok());
    index.ok_or_else(|| Error::unexpected_reply("a Consul response has no index"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polling_wakes_changed_keys_and_drops_unwatched_ones() {
        let mut polled = Polled::default();
        let mut wait = |key: &'static str, seen: u64| (key, seen, polled.entry(key.into()).or_default().subscribe());
        let mut waiting = vec![wait("deleted", 5), wait("deleted", 5), wait("unchanged", 6), wait("created", 0)];
        drop(wait("gone", 7));
        assert_eq!(wanted_keys(&mut polled), ["created", "deleted", "unchanged"]);
        let pair = |key: &str, modify_index| Pair { key: key.to_owned(), modify_index, ..Pair::default() };
        notify(&polled, &[pair("deleted", 0), pair("unchanged", 6), pair("created", 8)]);
        let changed =
            waiting.extract_if(.., |(_, seen, index)| index.has_changed().unwrap() && *index.borrow() != *seen);
        assert_eq!(changed.map(|(key, ..)| key).collect::<Vec<_>>(), ["deleted", "deleted", "created"]);
        assert_eq!(wanted_keys(&mut polled).len(), 1);
    }
}
