//! HTTP connections to an agent, with or without TLS.
//!
//! The pooled clients of hyper and reqwest do not report whether a failed request was sent, which decides whether
//! it may be repeated. They also cannot tie an ACL token to a connection.

use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{MaybeDone, maybe_done};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::HeaderValue;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use lock_core::kit::addresses::connect_tcp;
use lock_core::kit::{Reloading, host_and_port};
use lock_core::{Error, Result, Tls, TlsExt as _, TlsFiles};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// A connection for one request at a time. Dropping a request's future drops its connection, so a late reply is
/// never mistaken for the next one.
pub(super) struct Connection {
    /// `None` once the task is known to have ended.
    sender: Option<SendRequest<Full<Bytes>>>,
    pub(super) token: Option<HeaderValue>,
    task: MaybeDone<JoinHandle<hyper::Result<()>>>,
    /// Counts this connection as open in its pool.
    pub(super) pool: Weak<()>,
}

pub(super) enum SendError {
    /// The connection had already ended.
    NotSent,
    /// The request may have arrived.
    Broken(hyper::Error),
}

impl Connection {
    pub(super) async fn open(
        host: &str,
        port: u16,
        timeout: Duration,
        tls: Option<&Connector>,
        token: Option<HeaderValue>,
    ) -> io::Result<Connection> {
        let stream = connect_tcp(host_and_port(host, port), timeout).await?;
        stream.set_nodelay(true)?;
        match tls {
            None => Connection::over(WriteFirst { stream, has_written: false }, token).await,
            Some(tls) => Connection::over(tls.connect(host, stream).await?, token).await,
        }
    }

    async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        token: Option<HeaderValue>,
    ) -> io::Result<Connection> {
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        // The task ends with the sender, or with the runtime.
        Ok(Connection { sender: Some(sender), token, task: maybe_done(tokio::spawn(connection)), pool: Weak::new() })
    }

    /// The error that ended the connection. TLS 1.3 can reject a certificate after the handshake.
    pub(super) async fn failure(mut self) -> Option<hyper::Error> {
        drop(self.sender);
        (&mut self.task).await;
        Pin::new(&mut self.task).take_output()?.ok()?.err()
    }

    pub(super) fn is_open(&self) -> bool {
        self.sender.as_ref().is_some_and(|sender| !sender.is_closed())
    }

    /// Waits until the connection can take a request. Returns `None` if it has ended.
    pub(super) async fn ready(&mut self) -> Option<&mut SendRequest<Full<Bytes>>> {
        let sender = self.sender.as_mut()?;
        sender.ready().await.is_ok().then_some(sender)
    }

    pub(super) async fn send(&mut self, mut request: Request<Full<Bytes>>) -> Result<Response<Bytes>, SendError> {
        if let Some(token) = &self.token {
            request.headers_mut().insert("x-consul-token", token.clone());
        }
        let sender = self.ready().await.ok_or(SendError::NotSent)?;
        let mut pending = pin!(sender.try_send_request(request));
        let response = tokio::select! {
            response = &mut pending => response,
            // hyper returns a request that was queued as the connection ended only when the sender is dropped.
            () = &mut self.task => {
                self.sender = None;
                pending.await
            }
        };
        let response = response.map_err(|mut failed| match failed.take_message() {
            Some(_) => SendError::NotSent,
            None => SendError::Broken(failed.into_error()),
        });
        let (head, body) = response?.into_parts();
        Ok(Response::from_parts(head, body.collect().await.map_err(SendError::Broken)?.to_bytes()))
    }
}

/// Reads nothing until the first write. A full agent replies before it gets a request, and hyper would discard that.
struct WriteFirst {
    stream: TcpStream,
    has_written: bool,
}

impl AsyncRead for WriteFirst {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.has_written { Pin::new(&mut self.stream).poll_read(cx, buffer) } else { Poll::Pending }
    }
}

impl AsyncWrite for WriteFirst {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if !std::mem::replace(&mut self.has_written, true) {
            // The same task reads.
            cx.waker().wake_by_ref();
        }
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Opens TLS connections to the agents.
#[derive(Clone)]
pub(crate) struct Connector {
    connector: TlsConnector,
    /// The name to verify instead of an agent's host.
    server_name: Option<ServerName<'static>>,
}

impl Connector {
    /// Loads the files, and trusts the system's CAs if none is given.
    pub(crate) fn load(tls: &Tls, server_name: Option<&str>) -> Result<Reloading<Connector>> {
        let server_name = server_name.map(parse_name).transpose()?;
        let build = move |files: &TlsFiles| -> Result<Connector> {
            let connector = TlsConnector::from(Arc::new(files.client_config()?));
            Ok(Connector { connector, server_name: server_name.clone() })
        };
        Ok(tls.reloading(build(&tls.load_files()?)?, build))
    }

    pub(crate) async fn connect(&self, host: &str, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let name = self.server_name.clone().map_or_else(|| ServerName::try_from(host.to_owned()), Ok);
        self.connector.connect(name.map_err(io::Error::other)?, stream).await
    }
}

/// Consul's own client ignores a port after the name.
fn parse_name(name: &str) -> Result<ServerName<'static>> {
    let parse = |name: &str| ServerName::try_from(name.to_owned()).ok();
    parse(name).or_else(|| parse(name.rsplit_once(':')?.0)).ok_or_else(|| {
        Error::invalid_config(format!("invalid TLS server name {name:?}; use a host name such as server.dc1.consul"))
    })
}
