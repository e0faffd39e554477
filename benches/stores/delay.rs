//! [`DelayProxy`]: a TCP proxy that adds a calibrated round trip, and counts round trips in sequence.
//!
//! The test kit's proxy is made for injecting faults: it makes a system call per open connection for every message,
//! which is too slow for a fleet.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// The time that one calibration may take, so that a long round trip gets fewer pings.
const PING_TIME: Duration = Duration::from_millis(200);
const MAX_PINGS: usize = 101;

struct Packet {
    due: Instant,
    to: Arc<TcpStream>,
    /// No bytes means the end of the stream.
    bytes: Vec<u8>,
    direction: Direction,
    /// Its place in the longest chain of round trips that can have led to it.
    depth: u64,
}

#[derive(Clone, Copy)]
enum Direction {
    Request,
    Reply,
}

/// What all connections of a proxy share.
///
/// A request is one deeper than the deepest reply that was delivered before it was sent. A reply is as deep as the
/// deepest request that was delivered before it. So requests that do not wait for each other count once, also on
/// different connections, and the time that a client or the server spends between them does not count.
#[derive(Default)]
struct Link {
    /// In each direction.
    delay_nanos: AtomicU64,
    deepest_request: AtomicU64,
    deepest_reply: AtomicU64,
}

impl Link {
    fn depth_of_next(&self, direction: Direction) -> u64 {
        match direction {
            Direction::Request => self.deepest_reply.load(Ordering::SeqCst) + 1,
            Direction::Reply => self.deepest_request.load(Ordering::SeqCst),
        }
    }

    fn note_delivery(&self, packet: &Packet) {
        let deepest = match packet.direction {
            Direction::Request => &self.deepest_request,
            Direction::Reply => &self.deepest_reply,
        };
        deepest.fetch_max(packet.depth, Ordering::SeqCst);
    }
}

/// Its listener stays open until the process exits.
pub(crate) struct DelayProxy {
    pub(crate) port: u16,
    /// The median time that it added to an echo server's round trip after calibration.
    pub(crate) measured: Duration,
    link: Arc<Link>,
}

impl DelayProxy {
    /// Starts a proxy to this port of 127.0.0.1.
    pub(crate) fn start(target: u16, round_trip: Duration) -> io::Result<DelayProxy> {
        let link = Arc::new(Link::default());
        let echo = listen(|stream| {
            thread::spawn(move || io::copy(&mut &stream, &mut &stream));
            Ok(())
        })?;
        let (direct, proxied) = (ping(echo)?, forward(echo, link.clone())?);
        // Forwarding and waking up take time too, so the sleep in each direction is less than half the round trip.
        let mut sleep = round_trip / 2;
        let mut measured = round_trip;
        for _ in 0..10 {
            sleep = (sleep + round_trip / 2).saturating_sub(measured / 2);
            link.delay_nanos.store(sleep.as_nanos() as u64, Ordering::Relaxed);
            measured = ping(proxied)?.saturating_sub(direct);
            if measured.abs_diff(round_trip) < round_trip / 50 {
                break;
            }
        }
        Ok(DelayProxy { port: forward(target, link.clone())?, measured, link })
    }

    /// The length of the longest chain of round trips so far.
    pub(crate) fn round_trips(&self) -> u64 {
        self.link.deepest_reply.load(Ordering::SeqCst)
    }

    pub(crate) fn without_delay<T>(&self, step: impl FnOnce() -> T) -> T {
        let delay = self.link.delay_nanos.swap(0, Ordering::Relaxed);
        let result = step();
        self.link.delay_nanos.store(delay, Ordering::Relaxed);
        result
    }
}

fn listen(accept: impl Fn(TcpStream) -> io::Result<()> + Send + 'static) -> io::Result<u16> {
    let listener = TcpListener::bind(("127.0.0.1", 0))?;
    let port = listener.local_addr()?.port();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // On an error the connection closes, and its client reports that.
            drop(stream.set_nodelay(true).and_then(|()| accept(stream)));
        }
    });
    Ok(port)
}

fn connect(port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Forwards connections to `target`. Returns the port to connect to.
fn forward(target: u16, link: Arc<Link>) -> io::Result<u16> {
    // All packets have the same delay, so one queue keeps them in the order in which they are due.
    let (queue, packets) = mpsc::channel::<Packet>();
    let delivering = link.clone();
    thread::spawn(move || {
        for packet in packets {
            thread::sleep(packet.due.saturating_duration_since(Instant::now()));
            if packet.bytes.is_empty() {
                drop(packet.to.shutdown(Shutdown::Both));
                continue;
            }
            delivering.note_delivery(&packet);
            if (&*packet.to).write_all(&packet.bytes).is_err() {
                drop(packet.to.shutdown(Shutdown::Both));
            }
        }
    });
    listen(move |client| {
        let (client, server) = (Arc::new(client), Arc::new(connect(target)?));
        let requests = (client.clone(), server.clone(), Direction::Request);
        for (from, to, direction) in [requests, (server, client, Direction::Reply)] {
            let (queue, link) = (queue.clone(), link.clone());
            thread::spawn(move || {
                let mut buffer = [0; 16 << 10];
                loop {
                    let size = (&*from).read(&mut buffer).unwrap_or(0);
                    let due = Instant::now() + Duration::from_nanos(link.delay_nanos.load(Ordering::Relaxed));
                    let depth = link.depth_of_next(direction);
                    let packet = Packet { due, to: to.clone(), bytes: buffer[..size].to_vec(), direction, depth };
                    if queue.send(packet).is_err() || size == 0 {
                        return;
                    }
                }
            });
        }
        Ok(())
    })
}

/// The median round trip to an echo server.
fn ping(port: u16) -> io::Result<Duration> {
    let mut stream = connect(port)?;
    let started = Instant::now();
    let mut times = Vec::new();
    while times.is_empty() || (times.len() < MAX_PINGS && started.elapsed() < PING_TIME) {
        let sent = Instant::now();
        stream.write_all(b"x")?;
        stream.read_exact(&mut [0])?;
        times.push(sent.elapsed());
    }
    times.sort();
    Ok(times[times.len() / 2])
}
