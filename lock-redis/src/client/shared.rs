//! [`SharedConnections`]: lets a runtime use the connection of another while a server is full.

use std::sync::{Arc, Mutex, Weak};

use lock_core::kit::locked;

use super::connection::Connection;

/// The connections of a store, in all runtimes.
#[derive(Default)]
pub(super) struct SharedConnections(Mutex<Vec<Entry>>);

struct Entry {
    server: String,
    /// False for a connection that `WAIT` blocks.
    runs_scripts: bool,
    connection: Weak<Connection>,
}

impl SharedConnections {
    pub(super) fn add(&self, server: &str, runs_scripts: bool, connection: &Arc<Connection>) {
        let mut entries = locked(&self.0);
        entries.retain(|entry| entry.connection.strong_count() > 0);
        entries.push(Entry { server: server.to_owned(), runs_scripts, connection: Arc::downgrade(connection) });
    }

    /// Returns an open connection to this server for the same purpose.
    pub(super) fn find(&self, server: &str, runs_scripts: bool) -> Option<Arc<Connection>> {
        locked(&self.0)
            .iter()
            .filter(|entry| entry.server == server && entry.runs_scripts == runs_scripts)
            .filter_map(|entry| entry.connection.upgrade())
            .find(|connection| !connection.subscriptions.is_closed())
    }
}
