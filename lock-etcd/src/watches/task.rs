//! [`WatchTask`]: the background task of one watch.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::WatchResponse;
use lock_core::Result;
use lock_core::kit::locked;
use tokio::sync::mpsc::UnboundedReceiver;

use super::stream::watch_ended;
use super::watched::{Phase, WatchMap, Watched};

/// Time after which an idle watch is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The background task of one watch.
pub(super) struct WatchTask<W: Watched> {
    pub(super) responses: UnboundedReceiver<WatchResponse>,
    pub(super) by_range: Arc<Mutex<WatchMap<W>>>,
    pub(super) range: Vec<u8>,
    pub(super) watch: Arc<W>,
}

impl<W: Watched> WatchTask<W> {
    pub(super) async fn run(mut self) {
        if let Err(error) = self.follow().await {
            self.remove_from(&mut locked(&self.by_range));
            self.watch.set_phase(Phase::Failed(error));
        }
    }

    fn remove_from(&self, by_range: &mut WatchMap<W>) {
        if by_range.get(&self.range).is_some_and(|watch| Arc::ptr_eq(watch, &self.watch)) {
            by_range.remove(&self.range);
        }
    }

    /// Follows the watch until it is idle.
    async fn follow(&mut self) -> Result<()> {
        let mut idle_check = tokio::time::interval(IDLE_TIMEOUT);
        idle_check.reset();
        loop {
            tokio::select! {
                response = self.responses.recv() => {
                    self.on_response(&response.ok_or_else(|| watch_ended("its stream was closed"))?);
                }
                _ = idle_check.tick() => if self.close_if_idle() { return Ok(()) },
            }
        }
    }

    fn on_response(&self, response: &WatchResponse) {
        if response.created() {
            self.watch.go_live(response.header().map_or(i64::MAX, |header| header.revision()));
        }
        for event in response.events() {
            if let Some(key) = event.kv() {
                self.watch.on_event(event.event_type(), key);
            }
        }
    }

    /// Closes the watch if it has no subscription, and had none since the last check.
    fn close_if_idle(&self) -> bool {
        let mut by_range = locked(&self.by_range);
        let closed = self.watch.close_if_idle();
        if closed {
            self.remove_from(&mut by_range);
        }
        closed
    }
}

impl<W: Watched> Drop for WatchTask<W> {
    fn drop(&mut self) {
        // The runtime may have ended while the task ran.
        if !self.watch.is_over() {
            self.watch.set_phase(Phase::Failed(watch_ended("the watch task ended")));
        }
    }
}
