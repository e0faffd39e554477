//! [`SharedStream`]: the one gRPC stream that carries all watches of a handle.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::{Client, ResponseHeader, WatchFilterType, WatchOptions, WatchResponse, WatchStream};
use lock_core::kit::locked;
use lock_core::{Effect, Error, ErrorKind, Result};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::call::CallKind;
use crate::error::classify;
use crate::members::Members;
use crate::reply::Reply;

/// The interval at which unused watches are cancelled, and an unused or silent stream is closed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of watches that are being created. A member confirms them in order, but a proxy does not.
const MAX_CREATING: usize = 64;

/// The one gRPC stream that carries all watches of a handle. Servers limit the streams of a connection.
///
/// If the stream fails, all its watches end, and the next subscription opens another.
pub(super) struct SharedStream {
    members: Arc<Members>,
    requests: Mutex<Option<UnboundedSender<Request>>>,
}

struct Request {
    range: Vec<u8>,
    reports_writes: bool,
    responses: UnboundedSender<WatchResponse>,
}

/// A new stream, with the confirmation of its first watch.
struct OpenedStream {
    stream: WatchStream,
    created: WatchResponse,
}

/// The watches of an open stream.
#[derive(Default)]
struct Routes {
    creating: VecDeque<UnboundedSender<WatchResponse>>,
    /// A watch was being created at the last sweep, and none was confirmed since.
    is_silent: bool,
    by_id: HashMap<i64, UnboundedSender<WatchResponse>>,
}

impl SharedStream {
    pub(super) fn new(members: Arc<Members>) -> SharedStream {
        SharedStream { members, requests: Mutex::default() }
    }

    /// Watches the keys in `range` until the receiver is dropped. The first response confirms the watch.
    pub(super) fn subscribe(&self, range: &[u8], reports_writes: bool) -> Result<UnboundedReceiver<WatchResponse>> {
        let (responses, receiver) = unbounded_channel();
        let request = Request { range: range.to_vec(), reports_writes, responses };
        let mut requests = locked(&self.requests);
        let unsent = match &*requests {
            Some(sender) => sender.send(request).err().map(|closed| closed.0),
            None => Some(request),
        };
        if let Some(first) = unsent {
            let (members, (sender, later)) = (self.members.clone(), unbounded_channel());
            lock_core::runtime::background()?.spawn(async move {
                if let Err(error) = follow(&members, first, later).await {
                    tracing::debug!(%error, "the etcd watch stream ended");
                }
            });
            *requests = Some(sender);
        }
        Ok(receiver)
    }
}

/// Opens a stream, and routes its responses until it fails or has no watches.
async fn follow(members: &Members, first: Request, mut later: UnboundedReceiver<Request>) -> Result<()> {
    let open = |client: Arc<Client>| open_stream(client, first.range.clone(), first.options());
    let opened = members.call(CallKind::Request, "watching", open).await?;
    let (OpenedStream { mut stream, created }, member) = (opened.value, opened.member);
    let endpoint = members.endpoint(member);
    let failed = |failure: etcd_client::Error| classify("watching", endpoint, &failure).error;
    let max_creating = if members.is_proxied() { 1 } else { MAX_CREATING };
    let mut routes = Routes { creating: [first.responses].into(), ..Routes::default() };
    routes.deliver(created)?;
    let mut sweep = tokio::time::interval(SWEEP_INTERVAL);
    sweep.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    sweep.reset();
    loop {
        tokio::select! {
            response = next(&mut stream) => {
                let response = response.map_err(failed)?;
                // A proxy's refusal has an empty header.
                if !response.canceled() {
                    members.identity().check(endpoint, &response, 0)?;
                }
                routes.deliver(response)?;
            }
            request = later.recv(), if routes.creating.len() < max_creating => {
                let Some(request) = request else { return Ok(()) };
                stream.watch(request.range.clone(), Some(request.options())).await.map_err(failed)?;
                routes.creating.push_back(request.responses);
            }
            () = members.until_not_preferred(member) => return Err(watch_ended("the member stopped responding")),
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

impl Routes {
    fn deliver(&mut self, response: WatchResponse) -> Result<()> {
        let (id, is_ended) = (response.watch_id(), response.canceled() || response.compact_revision() != 0);
        if response.created() {
            if is_ended {
                // The stream's login may have expired; a new stream gets a new one.
                return Err(watch_ended(response.cancel_reason()));
            }
            self.is_silent = false;
            self.by_id.extend(self.creating.pop_front().map(|responses| (id, responses)));
        }
        if is_ended {
            self.by_id.remove(&id);
        } else if let Some(responses) = self.by_id.get(&id) {
            // The next sweep cancels a watch whose receiver is gone.
            drop(responses.send(response));
        }
        Ok(())
    }

    /// Removes the watches that nobody receives, and returns their ids.
    fn sweep(&mut self) -> Result<Vec<i64>> {
        if std::mem::replace(&mut self.is_silent, !self.creating.is_empty()) {
            return Err(watch_ended("the member did not confirm a new watch"));
        }
        Ok(self.by_id.extract_if(|_, responses| responses.is_closed()).map(|(id, _)| id).collect())
    }
}

impl Request {
    fn options(&self) -> WatchOptions {
        let filters = if self.reports_writes { vec![] } else { vec![WatchFilterType::NoPut] };
        WatchOptions::new().with_prefix().with_filters(filters)
    }
}

impl Reply for OpenedStream {
    const DENIES_EXPIRED_LOGINS: bool = true;

    fn header(&self) -> Option<&ResponseHeader> {
        self.created.header()
    }
}

async fn open_stream(
    client: Arc<Client>,
    range: Vec<u8>,
    options: WatchOptions,
) -> Result<OpenedStream, etcd_client::Error> {
    let mut stream = client.watch_client().watch(range, Some(options)).await?;
    let created = next(&mut stream).await?;
    match created.canceled() {
        true => Err(etcd_client::Error::WatchError(created.cancel_reason().to_owned())),
        false => Ok(OpenedStream { stream, created }),
    }
}

async fn next(stream: &mut WatchStream) -> Result<WatchResponse, etcd_client::Error> {
    let response = stream.message().await?;
    response.ok_or_else(|| etcd_client::Error::WatchError("the stream has ended".into()))
}

pub(super) fn watch_ended(reason: &str) -> Error {
    Error::new(ErrorKind::Unavailable, Effect::None, format!("an etcd watch ended: {reason}"))
}
