//! Accepts connections, and limits their number and duration.
//!
//! It uses hyper directly, because `axum` would still need these limits, and there are only a few routes.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{io, net, thread};

use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use leasehold::store::kit::locked;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::access::Access;
use super::monitor::Monitor;
use super::routes;

/// Low enough to leave file descriptors for the store. Further connections wait in the kernel's backlog.
const MAX_CONNECTIONS: usize = 128;
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection serves one request, so this also limits a client that stops reading.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// At the connection limit, a client that has stalled for this long is dropped. A probe may allow only a second.
const MAX_STALL_AT_LIMIT: Duration = Duration::from_millis(250);
const ROOM_POLL_INTERVAL: Duration = Duration::from_millis(10);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Since when a connection has waited for its client to send or read; `None` while its response is prepared.
type WaitingSince = Arc<Mutex<Option<Instant>>>;

struct Connection {
    task: JoinHandle<()>,
    waiting_since: WaitingSince,
}

impl Connection {
    fn stalled_for(&self) -> Duration {
        locked(&self.waiting_since).map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// Serves requests on a dedicated thread. On the scanner's, each call to the store would queue behind every viewer.
pub(crate) async fn listen(listener: net::TcpListener, access: Access, monitor: Arc<Monitor>) -> io::Result<!> {
    let (sender, ended) = oneshot::channel();
    thread::Builder::new().name("leasehold-http".to_owned()).spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let _ = sender.send(runtime.and_then(|runtime| runtime.block_on(accept(listener, access, monitor))));
    })?;
    ended.await.map_err(io::Error::other)?
}

async fn accept(listener: net::TcpListener, access: Access, monitor: Arc<Monitor>) -> io::Result<!> {
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    let access = Arc::new(access);
    let mut connections = Vec::new();
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                make_room(&mut connections).await;
                let waiting_since = Arc::new(Mutex::new(Some(Instant::now())));
                let task = tokio::spawn(serve(stream, access.clone(), monitor.clone(), waiting_since.clone()));
                connections.push(Connection { task, waiting_since });
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection");
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

/// Waits until one more connection is allowed. Stalled clients give way, so that they cannot delay a probe.
async fn make_room(connections: &mut Vec<Connection>) {
    loop {
        connections.retain(|connection| !connection.task.is_finished());
        if connections.len() < MAX_CONNECTIONS {
            return;
        }
        let slowest = (0..connections.len()).max_by_key(|index| connections[*index].stalled_for());
        if let Some(index) = slowest
            && connections[index].stalled_for() >= MAX_STALL_AT_LIMIT
        {
            let stalled = connections.swap_remove(index);
            stalled.task.abort();
            // Its descriptor is closed only once the task has ended.
            let _ = stalled.task.await;
            return;
        }
        sleep(ROOM_POLL_INTERVAL).await;
    }
}

async fn serve(stream: TcpStream, access: Arc<Access>, monitor: Arc<Monitor>, waiting_since: WaitingSince) {
    let service = service_fn(move |request: Request<Incoming>| {
        let access = access.clone();
        let monitor = monitor.clone();
        let waiting_since = waiting_since.clone();
        let (request, _body) = request.into_parts();
        async move {
            *locked(&waiting_since) = None;
            let response = routes::respond(&request, &access, &monitor).await;
            *locked(&waiting_since) = Some(Instant::now());
            Ok::<_, !>(response)
        }
    });
    let mut http = http1::Builder::new();
    http.keep_alive(false).timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    if let Ok(Err(error)) = timeout(CONNECTION_TIMEOUT, http.serve_connection(TokioIo::new(stream), service)).await {
        tracing::debug!(%error, "a connection failed");
    }
}
