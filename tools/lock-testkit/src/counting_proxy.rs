//! [`CountingProxy`]: counts a client's round trips and connections.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::proxy::{Observer, Proxy};

/// A TCP proxy that counts a round trip whenever a client sends first, or after a reply.
///
/// It delays the replies, so that requests which do not wait for each other count once. A busy machine can add
/// keepalives and split round trips, so use the lowest of several counts.
#[derive(Debug)]
pub struct CountingProxy {
    proxy: Proxy,
    state: Arc<Mutex<State>>,
}

/// What the clients of a [`CountingProxy`] have sent. It is ordered by round trips first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Traffic {
    /// On all connections together, without the TCP handshakes.
    pub round_trips: usize,
    /// All that were opened, whether or not at the same time.
    pub connections: usize,
    /// The size of all requests.
    pub bytes_sent: usize,
}

#[derive(Debug)]
struct State {
    traffic: Traffic,
    last_request: Instant,
    /// The client ports of the connections that have had no reply since their last request.
    unanswered: HashSet<u16>,
}

impl CountingProxy {
    /// Starts a proxy to this port of 127.0.0.1.
    ///
    /// # Panics
    ///
    /// If no port is free.
    pub fn to(target: u16, reply_delay: Duration) -> CountingProxy {
        let state = State { traffic: Traffic::default(), last_request: Instant::now(), unanswered: HashSet::new() };
        let state = Arc::new(Mutex::new(state));
        let observer: Arc<dyn Observer> = state.clone();
        let mut proxy = Proxy::start(target, Some(observer));
        proxy.delay_replies(reply_delay);
        proxy.keep_connections_on_drop();
        CountingProxy { proxy, state }
    }

    /// The port of the proxy.
    pub fn port(&self) -> u16 {
        self.proxy.port()
    }

    /// The counts so far.
    pub fn traffic(&self) -> Traffic {
        locked(&self.state).traffic
    }

    /// The time since the last request.
    pub fn quiet_for(&self) -> Duration {
        locked(&self.state).last_request.elapsed()
    }
}

fn locked(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Observer for Mutex<State> {
    fn on_connect(&self, client_port: u16) {
        let mut state = locked(self);
        state.traffic.connections += 1;
        // An earlier connection may have used the same port.
        state.unanswered.remove(&client_port);
    }

    fn on_request(&self, client_port: u16, bytes: usize) {
        let mut state = locked(self);
        let starts_round_trip = state.unanswered.insert(client_port);
        if starts_round_trip {
            state.traffic.round_trips += 1;
        }
        state.traffic.bytes_sent += bytes;
        state.last_request = Instant::now();
    }

    fn on_reply(&self, client_port: u16) {
        locked(self).unanswered.remove(&client_port);
    }
}
