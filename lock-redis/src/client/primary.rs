//! [`Primary`]: keeps all connections of a store on the same master.

use std::sync::{Arc, Mutex, Weak};

use lock_core::kit::locked;

use super::endpoint::Endpoint;
use super::watch::Subscriptions;

/// The master that a store uses, and the connections of all runtimes to it.
///
/// A replaced master can go on accepting writes, so a connection cannot wait for its own error. Clusters do
/// not need this, since their nodes redirect.
#[derive(Debug, Default)]
pub(crate) struct Primary(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    server: ServerId,
    connections: Vec<Weak<Subscriptions>>,
    /// The address that a sentinel announced last.
    announced: String,
    announcements: u64,
}

#[derive(Debug, Default, PartialEq)]
struct ServerId {
    address: String,
    /// Tells servers behind one address apart.
    run_id: Option<String>,
}

impl State {
    fn close_all(&mut self) {
        for connection in self.connections.drain(..) {
            if let Some(open) = connection.upgrade() {
                open.close();
            }
        }
    }

    fn add(&mut self, connection: &Arc<Subscriptions>) {
        self.connections.retain(|connection| connection.strong_count() > 0);
        self.connections.push(Arc::downgrade(connection));
    }
}

impl Primary {
    /// The number of announcements so far, to be read before connecting.
    pub(crate) fn announcements(&self) -> u64 {
        locked(&self.0).announcements
    }

    /// Adds a new connection, and closes the others if it has found another server. Returns false if a
    /// different master was announced since `announcements` was read.
    pub(crate) fn admit(
        &self,
        announcements: u64,
        endpoint: &Endpoint,
        run_id: Option<String>,
        connection: &Arc<Subscriptions>,
    ) -> bool {
        let mut state = locked(&self.0);
        let server = ServerId { address: endpoint.to_string(), run_id };
        if state.announcements != announcements && state.announced != server.address {
            return false;
        }
        if state.server != server {
            state.server = server;
            state.close_all();
        }
        state.add(connection);
        true
    }

    /// Adds a connection that did not look for the master itself.
    pub(crate) fn add(&self, connection: &Arc<Subscriptions>) {
        locked(&self.0).add(connection);
    }

    /// Closes all connections if a sentinel names another master. New ones ask all sentinels.
    pub(crate) fn announce(&self, master: &Endpoint) {
        let mut state = locked(&self.0);
        state.announced = master.to_string();
        state.announcements += 1;
        if state.announced != state.server.address {
            state.close_all();
        }
    }

    /// Closes all connections, because the server has become a replica.
    pub(crate) fn leave(&self) {
        locked(&self.0).close_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_to_a_master_that_was_replaced_meanwhile_is_refused() {
        let [old, new] = ["old", "new"].map(|host| Endpoint::Address(host.to_owned(), 6379));
        let primary = Primary::default();
        let before_connecting = primary.announcements();
        primary.announce(&new);
        assert!(!primary.admit(before_connecting, &old, None, &Arc::default()));
        assert!(primary.admit(before_connecting, &new, None, &Arc::default()));
    }
}
