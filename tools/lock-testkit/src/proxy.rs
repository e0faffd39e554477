//! [`Proxy`]: a TCP proxy for fault injection.

use std::collections::HashSet;
use std::fmt::Debug;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::panic::RefUnwindSafe;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

const LISTEN_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A TCP proxy that can hold or delay traffic, cut connections and drop replies. Dropping it closes all connections.
#[derive(Debug)]
pub struct Proxy {
    shared: Arc<Shared>,
    port: u16,
    /// Open connections keep working after the proxy is dropped.
    keeps_connections: bool,
}

/// Observes a proxy's traffic. A connection is identified by its client's port.
pub(crate) trait Observer: Debug + Send + Sync + RefUnwindSafe {
    fn on_connect(&self, client_port: u16);

    /// Called before these bytes are forwarded to the server.
    fn on_request(&self, client_port: u16, bytes: usize);

    /// Called after any delay, just before a reply is forwarded to the client.
    fn on_reply(&self, client_port: u16);
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
    observer: Option<Arc<dyn Observer>>,
}

#[derive(Debug)]
struct State {
    target: SocketAddr,
    /// How long a new connection waits for the target to listen.
    listen_timeout: Duration,
    mode: Mode,
    request_delay: Duration,
    reply_delay: Duration,
    /// The text of the request at which the proxy starts to hold.
    hold_at: Option<&'static str>,
    countdown: Option<Countdown>,
    connections: Vec<Connection>,
    /// Ids of the processes whose connections are refused.
    blocked: HashSet<u32>,
    admission: Admission,
    /// New connections that get no answer.
    stalled: Vec<TcpStream>,
    attempts: usize,
    closed: bool,
}

/// The number of messages that pass before the proxy starts to hold.
#[derive(Debug)]
struct Countdown {
    left: u64,
    reached: oneshot::Sender<()>,
}

impl State {
    fn count_message(&mut self) {
        let Some(Countdown { left, reached }) = self.countdown.take() else { return };
        if left > 0 {
            self.countdown = Some(Countdown { left: left - 1, reached });
        } else if self.mode != Mode::Cut && reached.send(()).is_ok() {
            self.mode = Mode::Hold;
        }
    }
}

/// Both ends of a forwarded connection.
#[derive(Debug)]
struct Connection {
    client: TcpStream,
    server: TcpStream,
    /// Whether a reply was dropped, which leaves the client waiting.
    lost_reply: bool,
    /// Its traffic is dropped.
    is_dropped: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Forward,
    Hold,
    HoldReplies,
    LoseReplies,
    Cut,
}

/// What happens to a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Admission {
    Accept,
    Refuse,
    Stall,
    /// It waits for the earlier ones, which are done at `busy_until`, and then for `interval`.
    Queue {
        interval: Duration,
        busy_until: Instant,
    },
}

impl Proxy {
    /// A forwarding proxy to the server at this port of 127.0.0.1.
    ///
    /// # Panics
    ///
    /// If no port is free.
    pub fn to(port: u16) -> Proxy {
        Proxy::start(port, None)
    }

    pub(crate) fn start(port: u16, observer: Option<Arc<dyn Observer>>) -> Proxy {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a listener on 127.0.0.1");
        let own = listener.local_addr().expect("a listener has an address").port();
        let state = State {
            target: SocketAddr::from(([127, 0, 0, 1], port)),
            listen_timeout: Duration::ZERO,
            mode: Mode::Forward,
            request_delay: Duration::ZERO,
            reply_delay: Duration::ZERO,
            hold_at: None,
            countdown: None,
            connections: Vec::new(),
            blocked: HashSet::new(),
            admission: Admission::Accept,
            stalled: Vec::new(),
            attempts: 0,
            closed: false,
        };
        let shared = Arc::new(Shared { state: Mutex::new(state), changed: Condvar::new(), observer });
        let accepting = shared.clone();
        thread::spawn(move || {
            for client in listener.incoming() {
                if accepting.locked().closed {
                    return;
                }
                if let Ok(client) = client {
                    accepting.admit(client);
                }
            }
        });
        Proxy { shared, port: own, keeps_connections: false }
    }

    /// Like [`to`](Proxy::to), but a new connection waits up to `timeout` for the server to listen. A proxy cannot pass on
    /// a refusal, which its client would retry, because it has accepted the connection by then.
    pub(crate) fn to_late_listener(port: u16, timeout: Duration) -> Proxy {
        let proxy = Proxy::to(port);
        proxy.shared.locked().listen_timeout = timeout;
        proxy
    }

    pub(crate) fn keep_connections_on_drop(&mut self) {
        self.keeps_connections = true;
    }

    /// The port of the proxy.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Forwards again. Held traffic continues; a connection that lost a reply is closed.
    pub fn forward(&self) {
        self.set(Mode::Forward);
    }

    /// Holds traffic in both directions. Connections stay open, but nothing arrives.
    pub fn hold(&self) {
        self.set(Mode::Hold);
    }

    /// Forwards requests, and holds their replies until [`forward`](Proxy::forward) is called.
    pub fn hold_replies(&self) {
        self.set(Mode::HoldReplies);
    }

    /// Starts to [hold](Proxy::hold) at the first request that contains this text, which must be sent in one write.
    pub fn hold_at(&self, text: &'static str) {
        self.shared.locked().hold_at = Some(text);
    }

    /// Forwards this many messages, starts to [hold](Proxy::hold) at the next, and then returns. A message is the data
    /// of one read, in either direction.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future stops the count, but the proxy may just have started to hold.
    pub async fn hold_after(&self, messages: u64) {
        let (reached, is_reached) = oneshot::channel();
        self.shared.locked().countdown = Some(Countdown { left: messages, reached });
        // It fails if the proxy was cut, or another call has replaced the count.
        let _ = is_reached.await;
    }

    /// Returns true while traffic is held in both directions.
    pub fn is_holding(&self) -> bool {
        self.shared.locked().mode == Mode::Hold
    }

    /// Changes the target to another port of 127.0.0.1: all connections are closed, and new ones go
    /// there.
    pub fn retarget(&self, port: u16) {
        self.cut();
        self.retarget_new(port);
        self.forward();
    }

    /// Sends new connections to another port of 127.0.0.1. The open ones are unaffected, as after a DNS change.
    pub fn retarget_new(&self, port: u16) {
        self.shared.locked().target = SocketAddr::from(([127, 0, 0, 1], port));
    }

    /// Forwards requests and loses replies: "applied, but the reply is lost".
    pub fn lose_replies(&self) {
        self.set(Mode::LoseReplies);
    }

    /// Closes all connections and refuses new ones.
    pub fn cut(&self) {
        self.set(Mode::Cut);
    }

    /// Closes each new connection at once. The open ones are unaffected.
    pub fn refuse_new(&self) {
        self.shared.locked().admission = Admission::Refuse;
    }

    /// Accepts new connections, but forwards nothing on them. The open ones are unaffected.
    pub fn stall_new(&self) {
        self.shared.locked().admission = Admission::Stall;
    }

    /// Forwards new connections again, including those that were stalled.
    pub fn accept_new(&self) {
        let mut state = self.shared.locked();
        state.admission = Admission::Accept;
        let stalled = std::mem::take(&mut state.stalled);
        drop(state);
        for client in stalled {
            self.shared.connect(client);
        }
    }

    /// Takes up new connections in order, one per `interval`, like a busy server. A connection that its client has
    /// abandoned still takes its turn. The open ones are unaffected.
    pub fn accept_slowly(&self, interval: Duration) {
        self.shared.locked().admission = Admission::Queue { interval, busy_until: Instant::now() };
    }

    /// Acts like a load balancer whose server has lost power. No connection that is open, or is opened before
    /// [`replace_server`](Proxy::replace_server), is ever answered.
    pub fn lose_server(&self) {
        self.stall_new();
        self.drop_traffic();
    }

    /// Forwards new connections again, and leaves the earlier ones unanswered.
    pub fn replace_server(&self) {
        self.shared.locked().admission = Admission::Accept;
    }

    /// The number of connections that clients have opened, including those that were refused.
    pub fn attempts(&self) -> usize {
        self.shared.locked().attempts
    }

    /// Closes the connections of one process and refuses its new ones.
    pub fn block_process(&self, pid: u32) {
        let mut state = self.shared.locked();
        state.blocked.insert(pid);
        let ports: Vec<_> = state.connections.iter().filter_map(Connection::client_port).collect();
        drop(state);
        // Searching `/proc` is slow, and all traffic needs the lock.
        let blocked_ports: Vec<_> = ports.into_iter().filter(|port| belongs_to(*port, pid)).collect();
        self.shared.locked().connections.retain(|connection| {
            let keep = !connection.client_port().is_some_and(|port| blocked_ports.contains(&port));
            if !keep {
                connection.close();
            }
            keep
        });
    }

    /// Accepts connections of this process again.
    pub fn unblock_process(&self, pid: u32) {
        self.shared.locked().blocked.remove(&pid);
    }

    /// Silently drops all traffic of the open connections, as a middlebox may do: they stay open,
    /// nothing arrives any more, and neither end gets an error. New connections are forwarded.
    pub fn drop_traffic(&self) {
        self.shared.locked().connections.iter_mut().for_each(|connection| connection.is_dropped = true);
    }

    /// Adds this latency in each direction. The delayed pieces are in flight at the same time.
    pub fn delay(&self, delay: Duration) {
        let mut state = self.shared.locked();
        state.request_delay = delay;
        state.reply_delay = delay;
    }

    pub(crate) fn delay_replies(&self, delay: Duration) {
        self.shared.locked().reply_delay = delay;
    }

    fn set(&self, mode: Mode) {
        let mut state = self.shared.locked();
        state.mode = mode;
        state.connections.retain(|connection| {
            let keep = mode != Mode::Cut && !(mode == Mode::Forward && connection.lost_reply);
            if !keep {
                connection.close();
            }
            keep
        });
        drop(state);
        self.shared.changed.notify_all();
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.locked().closed = true;
        if !self.keeps_connections {
            self.cut();
        }
        // Wakes the accepting thread.
        drop(TcpStream::connect(("127.0.0.1", self.port)));
    }
}

impl Connection {
    fn client_port(&self) -> Option<u16> {
        Some(self.client.peer_addr().ok()?.port())
    }

    fn close(&self) {
        // It may be closed already.
        drop(self.client.shutdown(Shutdown::Both));
        drop(self.server.shutdown(Shutdown::Both));
    }
}

impl Shared {
    fn locked(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a new connection, and connects it when its turn has come.
    fn admit(self: &Arc<Shared>, client: TcpStream) {
        let mut state = self.locked();
        state.attempts += 1;
        let Admission::Queue { interval, busy_until } = state.admission else {
            drop(state);
            return self.connect(client);
        };
        let due = busy_until.max(Instant::now()) + interval;
        state.admission = Admission::Queue { interval, busy_until: due };
        let shared = self.clone();
        thread::spawn(move || {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            shared.connect(client);
        });
    }

    /// Locks the state, unless the client at this port belongs to a blocked process.
    fn lock_unless_blocked(&self, client_port: u16) -> Option<MutexGuard<'_, State>> {
        let mut checked = HashSet::new();
        loop {
            let state = self.locked();
            if state.blocked == checked {
                return Some(state);
            }
            checked.clone_from(&state.blocked);
            drop(state);
            // Searching `/proc` is slow. With the lock, a process that keeps reconnecting would stall all traffic.
            if checked.iter().any(|pid| belongs_to(client_port, *pid)) {
                return None;
            }
        }
    }

    fn connect(self: &Arc<Shared>, client: TcpStream) {
        self.connect_since(client, Instant::now());
    }

    fn connect_since(self: &Arc<Shared>, client: TcpStream, accepted: Instant) {
        let from = client.peer_addr().map_or(0, |address| address.port());
        let Some(mut state) = self.lock_unless_blocked(from) else { return };
        if state.mode == Mode::Cut {
            return;
        }
        match state.admission {
            Admission::Accept | Admission::Queue { .. } => {}
            Admission::Refuse => return,
            Admission::Stall => return state.stalled.push(client),
        }
        let Ok(server) = TcpStream::connect(state.target) else {
            if accepted.elapsed() < state.listen_timeout {
                drop(state);
                thread::sleep(LISTEN_POLL_INTERVAL);
                self.connect_since(client, accepted);
            }
            return;
        };
        let pair = (client.try_clone(), server.try_clone(), client.try_clone(), server.try_clone());
        let (Ok(client_in), Ok(server_in), Ok(client_out), Ok(server_out)) = pair else { return };
        drop((client.set_nodelay(true), server.set_nodelay(true)));
        state.connections.push(Connection { client, server, lost_reply: false, is_dropped: false });
        drop(state);
        if let Some(observer) = &self.observer {
            observer.on_connect(from);
        }
        let (up, down) = (self.clone(), self.clone());
        thread::spawn(move || up.pump(client_in, server_out, from, false));
        thread::spawn(move || down.pump(server_in, client_out, from, true));
    }

    /// Forwards traffic in one direction until one end closes.
    fn pump(self: &Arc<Shared>, mut from: TcpStream, mut to: TcpStream, port: u16, replies: bool) {
        let mut bytes = [0; 16 << 10];
        let mut line = None;
        while let Ok(size @ 1..) = from.read(&mut bytes) {
            let piece = &bytes[..size];
            let delay = if replies { self.locked().reply_delay } else { self.locked().request_delay };
            if !delay.is_zero() && line.is_none() {
                line = self.delay_line(&to, port, replies);
            }
            // Once there is a delay line, all data goes through it, to preserve the order.
            let delivered = match &line {
                Some(line) => line.send((Instant::now() + delay, piece.to_vec())).is_ok(),
                None => self.deliver(piece, &mut to, port, replies),
            };
            if !delivered {
                break;
            }
        }
        match line {
            // Its thread ends after everything in flight has arrived.
            Some(line) => drop(line),
            None => drop(to.shutdown(Shutdown::Both)),
        }
        drop(from.shutdown(Shutdown::Both));
    }

    /// Starts a thread that delivers each piece when it is due.
    fn delay_line(
        self: &Arc<Shared>,
        to: &TcpStream,
        port: u16,
        replies: bool,
    ) -> Option<mpsc::SyncSender<(Instant, Vec<u8>)>> {
        const MAX_IN_FLIGHT: usize = 1_024;
        let (shared, mut to) = (self.clone(), to.try_clone().ok()?);
        let (line, pieces) = mpsc::sync_channel::<(Instant, Vec<u8>)>(MAX_IN_FLIGHT);
        thread::spawn(move || {
            for (due, piece) in pieces {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                if !shared.deliver(&piece, &mut to, port, replies) {
                    break;
                }
            }
            drop(to.shutdown(Shutdown::Both));
        });
        Some(line)
    }

    /// Delivers a piece, waiting while the proxy holds; returns whether the connection can go on.
    fn deliver(&self, piece: &[u8], to: &mut TcpStream, port: u16, replies: bool) -> bool {
        let mut state = self.locked();
        if !replies && state.hold_at.take_if(|text| String::from_utf8_lossy(piece).contains(*text)).is_some() {
            state.mode = Mode::Hold;
        }
        state.count_message();
        while state.mode == Mode::Hold || (replies && state.mode == Mode::HoldReplies) {
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        let loses = replies && state.mode == Mode::LoseReplies;
        let is_this =
            |connection: &&mut Connection| connection.client.peer_addr().is_ok_and(|address| address.port() == port);
        let is_dropped = state.connections.iter_mut().find(is_this).is_some_and(|connection| {
            connection.lost_reply |= loses;
            connection.is_dropped
        });
        drop(state);
        if loses || is_dropped {
            return true;
        }
        if let Some(observer) = &self.observer {
            if replies {
                observer.on_reply(port);
            } else {
                observer.on_request(port, piece.len());
            }
        }
        to.write_all(piece).is_ok()
    }
}

/// Whether the local TCP socket with this port belongs to this process.
fn belongs_to(port: u16, pid: u32) -> bool {
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap_or_default();
    let end = format!(":{port:04X}");
    let inodes = sockets.lines().filter(|line| line.contains(&end)).filter_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        (columns.len() > 9 && columns[1].ends_with(&end)).then(|| format!("socket:[{}]", columns[9]))
    });
    let inodes: HashSet<String> = inodes.collect();
    let Ok(files) = std::fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    files.flatten().any(|file| {
        std::fs::read_link(file.path()).is_ok_and(|link| link.to_str().is_some_and(|link| inodes.contains(link)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An echo server that counts its bytes.
    fn echo() -> (u16, Arc<Mutex<usize>>) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let (port, count) = (listener.local_addr().unwrap().port(), Arc::new(Mutex::new(0)));
        let counted = count.clone();
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let counted = counted.clone();
                thread::spawn(move || {
                    let mut byte = [0];
                    while stream.read_exact(&mut byte).is_ok() {
                        *counted.lock().unwrap() += 1;
                        drop(stream.write_all(&byte));
                    }
                });
            }
        });
        (port, count)
    }

    /// Time without an answer that counts as silence.
    const SILENCE: Duration = Duration::from_millis(300);

    fn answers_within(timeout: Duration, stream: &mut TcpStream) -> bool {
        stream.set_read_timeout(Some(timeout)).unwrap();
        stream.write_all(b"x").is_ok() && stream.read_exact(&mut [0]).is_ok()
    }

    fn answers(stream: &mut TcpStream) -> bool {
        answers_within(crate::WAIT_TIMEOUT, stream)
    }

    fn is_silent(stream: &mut TcpStream) -> bool {
        !answers_within(SILENCE, stream)
    }

    #[test]
    fn held_traffic_arrives_after_forward() {
        let proxy = Proxy::to(echo().0);
        let mut stream = TcpStream::connect(("127.0.0.1", proxy.port())).unwrap();
        assert!(answers(&mut stream));
        proxy.hold();
        assert!(is_silent(&mut stream));
        proxy.forward();
        stream.set_read_timeout(Some(crate::WAIT_TIMEOUT)).unwrap();
        assert!(stream.read_exact(&mut [0]).is_ok(), "what was held arrives");
    }

    #[test]
    fn held_reply_arrives_after_forward() {
        let (port, count) = echo();
        let proxy = Proxy::to(port);
        let mut stream = TcpStream::connect(("127.0.0.1", proxy.port())).unwrap();
        proxy.hold_replies();
        assert!(is_silent(&mut stream));
        crate::until("the request at the server", || (*count.lock().unwrap() == 1).then_some(()));
        proxy.forward();
        stream.set_read_timeout(Some(crate::WAIT_TIMEOUT)).unwrap();
        stream.read_exact(&mut [0]).unwrap();
    }

    #[test]
    fn retarget_new_keeps_open_connections() {
        let (old_port, old_count) = echo();
        let (new_port, new_count) = echo();
        let proxy = Proxy::to(old_port);
        let mut stream = TcpStream::connect(("127.0.0.1", proxy.port())).unwrap();
        assert!(answers(&mut stream));
        proxy.retarget_new(new_port);
        assert!(answers(&mut stream));
        assert!(answers(&mut TcpStream::connect(("127.0.0.1", proxy.port())).unwrap()));
        assert_eq!(*old_count.lock().unwrap(), 2);
        assert_eq!(*new_count.lock().unwrap(), 1);
    }

    #[test]
    fn lost_reply_applies_the_request_and_closes() {
        let (port, count) = echo();
        let proxy = Proxy::to(port);
        let mut stream = TcpStream::connect(("127.0.0.1", proxy.port())).unwrap();
        assert!(answers(&mut stream));
        proxy.lose_replies();
        assert!(is_silent(&mut stream));
        let has_lost = || proxy.shared.locked().connections.iter().any(|connection| connection.lost_reply);
        crate::until("a lost reply", || has_lost().then_some(()));
        assert_eq!(*count.lock().unwrap(), 2, "it was applied");
        proxy.forward();
        assert!(is_silent(&mut stream));
        assert!(answers(&mut TcpStream::connect(("127.0.0.1", proxy.port())).unwrap()));
    }

    #[test]
    fn drop_traffic_silences_only_open_connections() {
        let proxy = Proxy::to(echo().0);
        let mut stream = TcpStream::connect(("127.0.0.1", proxy.port())).unwrap();
        assert!(answers(&mut stream));
        proxy.drop_traffic();
        assert!(stream.write_all(b"x").is_ok());
        stream.set_read_timeout(Some(SILENCE)).unwrap();
        let silence = stream.read_exact(&mut [0]).unwrap_err();
        assert!(matches!(silence.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut), "{silence}");
        assert!(answers(&mut TcpStream::connect(("127.0.0.1", proxy.port())).unwrap()));
    }

    #[test]
    fn delayed_chunks_are_in_flight_concurrently() {
        const DELAY: Duration = Duration::from_millis(200);
        const PIECES: u32 = 100;
        const SIZE: usize = 16 << 10;
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let proxy = Proxy::to(listener.local_addr().unwrap().port());
        proxy.delay(DELAY);
        thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.read_exact(&mut vec![0; SIZE * PIECES as usize]).unwrap();
            stream.write_all(b"x").unwrap();
        });
        let mut stream = TcpStream::connect(("127.0.0.1", proxy.port())).unwrap();
        stream.set_read_timeout(Some(crate::WAIT_TIMEOUT)).unwrap();
        let start = Instant::now();
        stream.write_all(&vec![0; SIZE * PIECES as usize]).unwrap();
        stream.read_exact(&mut [0]).unwrap();
        let took = start.elapsed();
        assert!(took >= 2 * DELAY, "the round trip took only {took:?}");
        assert!(took < PIECES * DELAY / 2, "the delays added up to {took:?}");
    }

    #[test]
    fn block_process_affects_only_that_process() {
        let proxy = Proxy::to(echo().0);
        let mut stream = TcpStream::connect(("127.0.0.1", proxy.port())).unwrap();
        let own = std::process::id();
        proxy.block_process(u32::MAX);
        assert!(answers(&mut stream));
        proxy.block_process(own);
        assert!(is_silent(&mut stream));
        assert!(is_silent(&mut TcpStream::connect(("127.0.0.1", proxy.port())).unwrap()));
        proxy.unblock_process(own);
        assert!(answers(&mut TcpStream::connect(("127.0.0.1", proxy.port())).unwrap()));
    }

    #[test]
    fn cut_ends_old_and_new_connections() {
        let proxy = Proxy::to(echo().0);
        let mut stream = TcpStream::connect(("127.0.0.1", proxy.port())).unwrap();
        proxy.cut();
        assert!(is_silent(&mut stream));
        assert!(is_silent(&mut TcpStream::connect(("127.0.0.1", proxy.port())).unwrap()));
    }
}
