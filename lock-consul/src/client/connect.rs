//! [`Connection`]: one connection to an agent, for one request at a time.

use std::io;

use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::HeaderValue;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use crate::client::tls::Connector;

/// A connection to an agent. A request whose future is dropped takes its connection with it, so
/// that a late reply is never taken for that of the next request.
pub(crate) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// The ACL token of its requests.
    token: Option<HeaderValue>,
    task: JoinHandle<hyper::Result<()>>,
}

/// The outcome of a request without a complete reply.
pub(crate) enum SendError {
    /// Nothing was sent: the connection had ended.
    NotSent(Box<Request<Full<Bytes>>>),
    /// It may have arrived.
    Broken(hyper::Error),
}

impl Connection {
    pub(crate) async fn open(
        host: &str,
        port: u16,
        tls: Option<&Connector>,
        token: Option<HeaderValue>,
    ) -> io::Result<Connection> {
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        match tls {
            None => Connection::over(stream, token).await,
            Some(tls) => Connection::over(tls.connect(host, stream).await?, token).await,
        }
    }

    async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        token: Option<HeaderValue>,
    ) -> io::Result<Connection> {
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        // Ends with the sender, or with the runtime.
        Ok(Connection { sender, token, task: tokio::spawn(connection) })
    }

    /// The error that ended it. With TLS 1.3, that can be the refusal of a certificate before any request.
    pub(crate) async fn failure(self) -> Option<hyper::Error> {
        drop(self.sender);
        self.task.await.ok()?.err()
    }

    /// True if the agent has not closed it.
    pub(crate) fn is_open(&self) -> bool {
        !self.sender.is_closed()
    }

    pub(crate) async fn send(&mut self, mut request: Request<Full<Bytes>>) -> Result<Response<Bytes>, SendError> {
        if let Some(token) = &self.token {
            request.headers_mut().insert("x-consul-token", token.clone());
        }
        if self.sender.ready().await.is_err() {
            return Err(SendError::NotSent(Box::new(request)));
        }
        let response: Response<Incoming> = match self.sender.try_send_request(request).await {
            Ok(response) => response,
            Err(mut failed) => {
                return Err(match failed.take_message() {
                    Some(request) => SendError::NotSent(Box::new(request)),
                    None => SendError::Broken(failed.into_error()),
                });
            }
        };
        let (head, body) = response.into_parts();
        let body = body.collect().await.map_err(SendError::Broken)?.to_bytes();
        Ok(Response::from_parts(head, body))
    }
}
