//! Accepts connections, and limits their number and duration.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use std::{io, net, thread};

use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{sleep, timeout};

use super::access::Access;
use super::monitor::Monitor;
use super::routes;

/// Low enough to leave file descriptors for the store. Further connections wait in the kernel's backlog.
const MAX_CONNECTIONS: usize = 128;
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection serves one request, so this also limits a client that stops reading.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Serves requests on a dedicated thread. On the scanner's, each call to the store would queue behind every viewer.
pub(crate) async fn listen(
    listener: net::TcpListener,
    access: Access,
    monitor: Arc<Monitor>,
) -> io::Result<Infallible> {
    let (sender, ended) = oneshot::channel();
    thread::Builder::new().name("leasehold-http".to_owned()).spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let _ = sender.send(runtime.and_then(|runtime| runtime.block_on(accept(listener, access, monitor))));
    })?;
    ended.await.map_err(io::Error::other)?
}

async fn accept(listener: net::TcpListener, access: Access, monitor: Arc<Monitor>) -> io::Result<Infallible> {
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    let (access, slots) = (Arc::new(access), Arc::new(Semaphore::new(MAX_CONNECTIONS)));
    loop {
        let slot = slots.clone().acquire_owned().await;
        match listener.accept().await {
            Ok((stream, _)) => {
                let (access, monitor) = (access.clone(), monitor.clone());
                tokio::spawn(async move {
                    let _ = timeout(CONNECTION_TIMEOUT, serve(stream, access, monitor)).await;
                    drop(slot);
                });
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection");
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

async fn serve(stream: TcpStream, access: Arc<Access>, monitor: Arc<Monitor>) {
    let service = service_fn(move |request: Request<Incoming>| {
        let (access, monitor, (request, _)) = (access.clone(), monitor.clone(), request.into_parts());
        async move { Ok::<_, Infallible>(routes::respond(&request, &access, &monitor).await) }
    });
    let mut http = http1::Builder::new();
    http.keep_alive(false).timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(%error, "a connection failed");
    }
}
