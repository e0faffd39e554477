//! [`SharedStream`]: the one gRPC stream that carries all watches of a handle.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::{Client as Etcd, ResponseHeader, WatchOptions, WatchResponse, WatchStream};
use futures_util::FutureExt as _;
use lock_core::kit::locked;
use lock_core::{Effect, Error, ErrorKind, Result};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::Client;
use super::connect::CallKind;
use super::identity::Reply;
use crate::error::classify;

/// The interval at which unused watches are cancelled, and an unused or silent stream is closed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of watches that are being created. A member confirms them in order, but a proxy does not.
const MAX_CREATING: usize = 64;

/// The one gRPC stream that carries all watches of a handle. Servers limit the streams of a connection.
///
/// If the stream fails, all its watches end, and the next subscription opens another.
pub(crate) struct SharedStream<S> {
    client: Arc<Client>,
    requests: Mutex<Option<UnboundedSender<S>>>,
}

/// Receives the responses of one watch on the stream's task. It is dropped when the watch ends.
pub(crate) trait Sink: Send + Sync + 'static {
    /// The key and the options with which the watch is created.
    fn request(&self) -> (Vec<u8>, WatchOptions);

    /// Handles a response. The first one confirms the watch. Returns false to cancel the watch.
    fn deliver(&self, response: &WatchResponse) -> bool;

    /// Called at every sweep. Returns true to cancel the watch.
    fn close_if_idle(&self) -> bool;
}

/// A new stream, with the confirmation of its first watch.
struct OpenedStream {
    stream: WatchStream,
    created: WatchResponse,
}

/// The watches of an open stream.
struct Routes<S> {
    creating: VecDeque<S>,
    /// A watch was being created at the last sweep, and none was confirmed since.
    is_silent: bool,
    by_id: HashMap<i64, S>,
}

impl<S: Sink> SharedStream<S> {
    pub(crate) fn new(client: Arc<Client>) -> SharedStream<S> {
        SharedStream { client, requests: Mutex::default() }
    }

    /// Creates a watch. It runs on the background runtime, since the caller's runtime may stall.
    pub(crate) fn watch(&self, request: S) -> Result<()> {
        let mut requests = locked(&self.requests);
        let unsent = match &*requests {
            Some(sender) => sender.send(request).err().map(|closed| closed.0),
            None => Some(request),
        };
        if let Some(first) = unsent {
            let client = self.client.clone();
            let (sender, later) = unbounded_channel();
            let task = async move {
                if let Err(error) = follow(&client, first, later).await {
                    tracing::debug!(%error, "the etcd watch stream ended");
                }
            };
            lock_core::runtime::background()?.spawn(task.boxed());
            *requests = Some(sender);
        }
        Ok(())
    }
}

/// Opens a stream, and routes its responses until it fails or has no watches.
async fn follow<S: Sink>(client: &Client, first: S, mut later: UnboundedReceiver<S>) -> Result<()> {
    let opened = client.call(CallKind::Request, "watching", |etcd| open_stream(etcd, &first)).await?;
    let OpenedStream { mut stream, created } = opened.value;
    let member = opened.member;
    let endpoint = &client.endpoints[member];
    let mut preferred = client.preferred.subscribe();
    let failed = |failure: etcd_client::Error| classify("watching", endpoint, &failure).error;
    let max_creating = if client.is_proxied() { 1 } else { MAX_CREATING };
    let mut routes = Routes { creating: [first].into(), is_silent: false, by_id: HashMap::new() };
    if let Some(id) = routes.deliver(created)? {
        stream.cancel(id).await.map_err(failed)?;
    }
    let mut sweep = tokio::time::interval(SWEEP_INTERVAL);
    sweep.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    sweep.reset();
    loop {
        tokio::select! {
            response = next(&mut stream) => {
                let response = response.map_err(failed)?;
                // A proxy's refusal has an empty header.
                if !response.canceled() {
                    client.identity.check(endpoint, &response, 0)?;
                }
                if let Some(id) = routes.deliver(response)? {
                    stream.cancel(id).await.map_err(failed)?;
                }
            }
            request = later.recv(), if routes.creating.len() < max_creating => {
                let Some(request) = request else { return Ok(()) };
                let (key, options) = request.request();
                stream.watch(key, Some(options)).await.map_err(failed)?;
                routes.creating.push_back(request);
            }
            _ = preferred.wait_for(|preferred| *preferred != member).map(drop) => {
                return Err(watch_ended("the member stopped responding"));
            }
            _ = sweep.tick() => {
                let unused = routes.sweep()?;
                if routes.by_id.is_empty() && routes.creating.is_empty() {
                    return Ok(());
                }
                for id in unused {
                    stream.cancel(id).await.map_err(failed)?;
                }
            }
        }
    }
}

impl<S: Sink> Routes<S> {
    /// Passes a response to its watch. Returns the id of a watch that is to be cancelled.
    fn deliver(&mut self, response: WatchResponse) -> Result<Option<i64>> {
        let id = response.watch_id();
        let is_ended = response.canceled() || response.compact_revision() != 0;
        if response.created() {
            if is_ended {
                // The stream's login may have expired; a new stream gets a new one.
                return Err(watch_ended(response.cancel_reason()));
            }
            self.is_silent = false;
            self.by_id.extend(self.creating.pop_front().map(|sink| (id, sink)));
        }
        if is_ended || self.by_id.get(&id).is_some_and(|sink| !sink.deliver(&response)) {
            self.by_id.remove(&id);
            return Ok((!is_ended).then_some(id));
        }
        Ok(None)
    }

    /// Removes the watches that are idle, and returns their ids.
    fn sweep(&mut self) -> Result<Vec<i64>> {
        if std::mem::replace(&mut self.is_silent, !self.creating.is_empty()) {
            return Err(watch_ended("the member did not confirm a new watch"));
        }
        Ok(self.by_id.extract_if(|_, sink| sink.close_if_idle()).map(|(id, _)| id).collect())
    }
}

impl Reply for OpenedStream {
    fn denies_expired_logins() -> bool {
        true
    }

    fn header(&self) -> Option<&ResponseHeader> {
        self.created.header()
    }
}

async fn open_stream(etcd: Arc<Etcd>, sink: &impl Sink) -> Result<OpenedStream, etcd_client::Error> {
    let (key, options) = sink.request();
    let mut stream = etcd.watch_client().watch(key, Some(options)).await?;
    let created = next(&mut stream).await?;
    if created.canceled() {
        Err(etcd_client::Error::WatchError(created.cancel_reason().to_owned()))
    } else {
        Ok(OpenedStream { stream, created })
    }
}

async fn next(stream: &mut WatchStream) -> Result<WatchResponse, etcd_client::Error> {
    let response = stream.message().await?;
    response.ok_or_else(|| etcd_client::Error::WatchError("the stream has ended".into()))
}

pub(crate) fn watch_ended(reason: &str) -> Error {
    Error::new(ErrorKind::Unavailable, Effect::None, format!("an etcd watch ended: {reason}"))
}
