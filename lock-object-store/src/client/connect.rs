//! [`TcpConnector`]: opens the TCP connections of the HTTP client.
//!
//! hyper's own connector divides its timeout among a name's addresses, and tries those of one family in turn.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use http::uri::Scheme;
use hyper_util::rt::TokioIo;
use lock_core::kit::addresses::connect_tcp;
use tokio::net::TcpStream;
use tower_service::Service;

#[derive(Clone, Debug)]
pub(super) struct TcpConnector {
    /// The scheme that the client speaks. Without TLS, it would otherwise send an `https` request unencrypted.
    pub(super) scheme: Scheme,
    pub(super) timeout: Duration,
}

impl TcpConnector {
    async fn connect(self, uri: Uri) -> io::Result<TokioIo<TcpStream>> {
        if uri.scheme() != Some(&self.scheme) {
            return Err(io::Error::other(format!("the endpoint's scheme is not {}", self.scheme)));
        }
        let default_port = if self.scheme == Scheme::HTTPS { 443 } else { 80 };
        let server = format!("{}:{}", uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(default_port));
        let stream = connect_tcp(server, self.timeout).await?;
        stream.set_nodelay(true)?;
        Ok(TokioIo::new(stream))
    }
}

impl Service<Uri> for TcpConnector {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}
