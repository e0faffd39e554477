//! [`Handshakes`]: closes the connections that a frozen server has accepted but never answers.
//!
//! The driver has no timeout for a handshake, which runs in its own task. Only the client's monitor can cancel it, so
//! its socket would stay open if the client were dropped before the monitor has noticed the silence.

use std::collections::HashSet;
use std::time::Duration;

use mongodb::Database;
use mongodb::event::EventHandler;
use mongodb::event::cmap::CmapEvent;
use mongodb::options::{ClientOptions, ServerAddress};
use tokio::sync::watch;
use tokio::time::timeout;

/// The monitor's next check starts within 10 s, and may take 10 s more than the connect timeout. The rest is spare.
const MONITOR_DELAY: Duration = Duration::from_secs(30);

/// The server and the ID of each connection that is not ready yet.
pub(super) struct Handshakes(watch::Receiver<HashSet<(ServerAddress, u32)>>);

impl Handshakes {
    /// Follows the client that is built from these options.
    pub(super) fn follow(options: &mut ClientOptions) -> Handshakes {
        let (sender, receiver) = watch::channel(HashSet::new());
        options.cmap_event_handler = Some(EventHandler::callback(move |event| {
            sender.send_if_modified(|pending| match event {
                CmapEvent::ConnectionCreated(event) => pending.insert((event.address, event.connection_id)),
                CmapEvent::ConnectionReady(event) => pending.remove(&(event.address, event.connection_id)),
                CmapEvent::ConnectionClosed(event) => pending.remove(&(event.address, event.connection_id)),
                _ => false,
            });
        }));
        Handshakes(receiver)
    }

    /// Keeps the database's client alive until its handshakes have ended.
    pub(super) fn outlast(&self, database: Database, connect_timeout: Duration) {
        let mut pending = self.0.clone();
        tokio::spawn(async move {
            let _ = timeout(MONITOR_DELAY + connect_timeout, pending.wait_for(HashSet::is_empty)).await;
            drop(database);
        });
    }
}
