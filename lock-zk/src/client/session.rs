//! Calls on one ZooKeeper session, with a limit on the requests in flight.

use std::sync::{Arc, Mutex};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use lock_core::kit::locked;
use lock_core::runtime;
use tokio::sync::{Semaphore, oneshot};
use zookeeper_client::{Client as ZkClient, OneshotWatcher};

use super::call::{AnyCall, AnyReply, AnyWork, Call, downcast, erase, erase_call, restore};
use crate::error::{CallResult, Reply as _, session_ended};

/// Enough to keep a server busy from 40 ms away (6,400 requests a second). A session's requests are answered in
/// order, so the limit also bounds the delay of a heartbeat.
const MAX_IN_FLIGHT: usize = 256;

/// Runs `work` on the background runtime once it has a permit. If the caller is dropped before that, nothing is
/// done. Afterwards, the work runs to completion. `then` follows without the permit, while the caller is waiting.
///
/// The permit is held until the server has answered. In the caller's future, it would be released too early by
/// a cancellation, and never by a runtime that is no longer driven.
pub(super) fn run_limited(permits: Arc<Semaphore>, work: AnyWork, then: Option<fn(AnyReply) -> AnyWork>) -> AnyWork {
    Box::pin(async move {
        let (mut sender, receiver) = oneshot::channel();
        let task = async move {
            let permit = tokio::select! {
                biased;
                () = sender.closed() => return,
                permit = permits.acquire() => permit,
            };
            let Ok(permit) = permit else { return };
            let reply = work.await;
            drop(permit);
            let result = async move {
                match then {
                    Some(then) => then(reply?).await,
                    None => reply,
                }
            };
            tokio::select! {
                biased;
                result = result => drop(sender.send(result)),
                () = sender.closed() => {}
            }
        };
        runtime::background()?.spawn(task.boxed());
        receiver.await.unwrap_or_else(|_| Err(session_ended()))
    })
}

/// A closable handle to a session.
///
/// A session lasts as long as any clone of its `ZkClient`, so only requests in flight have one. Callers, whose
/// runtimes may stall, keep this handle.
#[derive(Clone)]
pub(crate) struct SessionClient {
    client: Arc<Mutex<Option<ZkClient>>>,
    permits: Arc<Semaphore>,
}

impl SessionClient {
    pub(crate) fn new(client: ZkClient) -> SessionClient {
        SessionClient { client: Arc::new(Mutex::new(Some(client))), permits: Arc::new(Semaphore::new(MAX_IN_FLIGHT)) }
    }

    /// Makes one call, which is a request or a few related ones. See [`run_limited`] for cancellation.
    pub(crate) fn call<T: Send + 'static, F: Call<T>>(
        &self,
        call: impl FnOnce(ZkClient) -> F + Send + 'static,
    ) -> BoxFuture<'static, CallResult<T>> {
        restore(self.call_erased(erase_call(call)))
    }

    pub(super) fn call_erased(&self, call: AnyCall) -> AnyWork {
        let session = self.clone();
        let work = async move { call(session.unlimited()?).await };
        run_limited(self.permits.clone(), Box::pin(work), None)
    }

    /// Waits until a childless node is deleted. The caller is not woken for the reply that sets the watch.
    pub(crate) fn until_deleted(&self, path: String) -> BoxFuture<'_, CallResult<()>> {
        Box::pin(async move {
            let session = self.clone();
            // Unlike a data watch, this one ignores writes to the node.
            let watch = async move {
                let set = session.unlimited()?.list_and_watch_children(&path).await.or_missing().reading("waiting")?;
                Ok(set.map(|(_, watcher)| watcher))
            };
            run_limited(self.permits.clone(), erase(watch.boxed()), Some(until_event)).await.map(drop)
        })
    }

    /// Returns the client for renewals, which overtake the calls that wait for a permit.
    pub(crate) fn unlimited(&self) -> CallResult<ZkClient> {
        locked(&self.client).clone().ok_or_else(session_ended)
    }

    /// Returns `true` unless the session is known to have ended. The client learns of an expiry late.
    pub(crate) fn may_be_alive(&self) -> bool {
        locked(&self.client).as_ref().is_some_and(|client| !client.state().is_terminated())
    }

    pub(super) fn is_same(&self, other: &SessionClient) -> bool {
        Arc::ptr_eq(&self.client, &other.client)
    }

    /// Ends the session once the requests in flight are answered. Calls that wait for a permit are not sent.
    pub(crate) fn close(&self) {
        self.permits.close();
        drop(locked(&self.client).take());
    }
}

/// Waits for the event of a watch, if one was set.
fn until_event(reply: AnyReply) -> AnyWork {
    let watcher: Option<OneshotWatcher> = downcast(reply);
    erase(Box::pin(async move {
        if let Some(watcher) = watcher {
            watcher.changed().await;
        }
        Ok(())
    }))
}
