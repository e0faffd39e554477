//! [`CountingProxy`]: counts a client's round trips and connections.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// A TCP proxy that counts a round trip whenever a client sends first, or after a reply.
///
/// It delays the replies, so that requests which do not wait for each other count once. A busy machine can add
/// keepalives and split round trips, so use the lowest of several counts.
#[derive(Debug)]
pub struct CountingProxy {
    port: u16,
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
    is_closed: bool,
}

impl CountingProxy {
    /// Starts a proxy to this port of 127.0.0.1.
    ///
    /// # Panics
    ///
    /// If no port is free.
    pub fn to(target: u16, reply_delay: Duration) -> CountingProxy {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a listener on 127.0.0.1");
        let port = listener.local_addr().expect("a listener has an address").port();
        let state = State { traffic: Traffic::default(), last_request: Instant::now(), is_closed: false };
        let state = Arc::new(Mutex::new(state));
        let shared = state.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                if locked(&shared).is_closed {
                    return;
                }
                // After an error the connection closes, which its client reports.
                drop(relay(client, target, reply_delay, shared.clone()));
            }
        });
        CountingProxy { port, state }
    }

    /// The port of the proxy.
    pub fn port(&self) -> u16 {
        self.port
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

impl Drop for CountingProxy {
    fn drop(&mut self) {
        locked(&self.state).is_closed = true;
        // Wakes the accepting thread.
        drop(TcpStream::connect(("127.0.0.1", self.port)));
    }
}

fn locked(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn relay(mut client: TcpStream, target: u16, reply_delay: Duration, state: Arc<Mutex<State>>) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", target))?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut to_client = client.try_clone()?;
    let mut from_server = server.try_clone()?;
    locked(&state).traffic.connections += 1;

    let was_answered = Arc::new(AtomicBool::new(true));
    let set_answered = was_answered.clone();
    thread::spawn(move || {
        let mut bytes = [0; 16 << 10];
        while let Ok(size @ 1..) = client.read(&mut bytes) {
            let mut state = locked(&state);
            state.traffic.round_trips += usize::from(was_answered.swap(false, Ordering::SeqCst));
            state.traffic.bytes_sent += size;
            state.last_request = Instant::now();
            drop(state);
            drop(server.write_all(&bytes[..size]));
        }
        drop(server.shutdown(Shutdown::Both));
    });

    let (delayed, replies) = mpsc::channel();
    thread::spawn(move || {
        let mut bytes = [0; 16 << 10];
        while let Ok(size @ 1..) = from_server.read(&mut bytes) {
            drop(delayed.send((Instant::now() + reply_delay, bytes[..size].to_vec())));
        }
    });
    thread::spawn(move || {
        for (due, reply) in replies {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            set_answered.store(true, Ordering::SeqCst);
            drop(to_client.write_all(&reply));
        }
        drop(to_client.shutdown(Shutdown::Both));
    });
    Ok(())
}
