//! [`DelayProxy`]: a TCP proxy that adds a calibrated round trip.
//!
//! The test kit's proxy is made for injecting faults: it makes a system call per open connection for every message,
//! which is too slow for a fleet.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// Bytes for a stream, and when they are due. No bytes means the end of the stream.
type Packet = (Instant, Arc<TcpStream>, Vec<u8>);

/// Its listener stays open until the process exits.
pub(crate) struct DelayProxy {
    pub(crate) port: u16,
    /// The median time that it added to an echo server's round trip after calibration.
    pub(crate) measured: Duration,
}

impl DelayProxy {
    /// Starts a proxy to this port of 127.0.0.1.
    pub(crate) fn start(target: u16, round_trip: Duration) -> io::Result<DelayProxy> {
        let delay = Arc::new(AtomicU64::new(0));
        let echo = listen(|stream| {
            thread::spawn(move || io::copy(&mut &stream, &mut &stream));
            Ok(())
        })?;
        let (direct, proxied) = (ping(echo)?, forward(echo, delay.clone())?);
        // Forwarding and waking up take time too, so the sleep in each direction is less than half the round trip.
        let mut sleep = round_trip / 2;
        let mut measured = round_trip;
        for _ in 0..10 {
            sleep = (sleep + round_trip / 2).saturating_sub(measured / 2);
            delay.store(sleep.as_nanos() as u64, Ordering::Relaxed);
            measured = ping(proxied)?.saturating_sub(direct);
            if measured.abs_diff(round_trip) < round_trip / 50 {
                break;
            }
        }
        Ok(DelayProxy { port: forward(target, delay)?, measured })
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

/// Forwards connections to `target`, with `delay` nanoseconds in each direction. Returns the port to connect to.
fn forward(target: u16, delay: Arc<AtomicU64>) -> io::Result<u16> {
    // All packets have the same delay, so one queue keeps them in the order in which they are due.
    let (queue, packets) = mpsc::channel::<Packet>();
    thread::spawn(move || {
        for (due, to, bytes) in packets {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if bytes.is_empty() || (&*to).write_all(&bytes).is_err() {
                drop(to.shutdown(Shutdown::Both));
            }
        }
    });
    listen(move |client| {
        let (client, server) = (Arc::new(client), Arc::new(connect(target)?));
        for (from, to) in [(client.clone(), server.clone()), (server, client)] {
            let (queue, delay) = (queue.clone(), delay.clone());
            thread::spawn(move || {
                let mut buffer = [0; 16 << 10];
                loop {
                    let size = (&*from).read(&mut buffer).unwrap_or(0);
                    let due = Instant::now() + Duration::from_nanos(delay.load(Ordering::Relaxed));
                    if queue.send((due, to.clone(), buffer[..size].to_vec())).is_err() || size == 0 {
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
    let once = |_| {
        let sent = Instant::now();
        stream.write_all(b"x")?;
        stream.read_exact(&mut [0])?;
        Ok(sent.elapsed())
    };
    let mut times = (0..101).map(once).collect::<io::Result<Vec<_>>>()?;
    times.sort();
    Ok(times[times.len() / 2])
}
