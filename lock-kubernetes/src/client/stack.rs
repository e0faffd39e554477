//! Assembles a `kube` client on our TCP connections.
//!
//! Its own connector never gets past a silent address to another of the same family.

use std::io;
use std::time::Duration;

use http::Uri;
use http::uri::Scheme;
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy;
use hyper_util::rt::{TokioExecutor, TokioIo};
use kube_client::client::{Body, ConfigExt as _};
use kube_client::{Client, Config};
use lock_core::kit::addresses::connect_tcp;
use tokio::net::TcpStream;
use tower::{ServiceBuilder, service_fn};

use crate::error::BoxError;

/// This reads files, and may run an `auth-provider`.
pub(super) fn build(cluster: Config) -> Result<Client, Box<kube_client::Error>> {
    if cluster.proxy_url.is_some() {
        // The proxy chooses among the server's addresses.
        return Ok(Client::try_from(cluster)?);
    }
    let login = cluster.auth_layer()?;
    let limit = cluster.connect_timeout.unwrap_or(Duration::MAX);
    let tcp = service_fn(move |uri| connect(uri, limit));
    let mut connector = TimeoutConnector::new(cluster.rustls_https_connector_with_connector(tcp)?);
    connector.set_connect_timeout(cluster.connect_timeout);
    connector.set_read_timeout(cluster.read_timeout);
    connector.set_write_timeout(cluster.write_timeout);
    let connections = legacy::Client::builder(TokioExecutor::new()).build::<_, Body>(connector);
    let service = ServiceBuilder::new()
        .layer(cluster.base_uri_layer())
        .option_layer(login)
        .layer(cluster.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(connections);
    Ok(Client::new(service, cluster.default_namespace))
}

async fn connect(uri: Uri, limit: Duration) -> io::Result<TokioIo<TcpStream>> {
    let default_port = if uri.scheme() == Some(&Scheme::HTTPS) { 443 } else { 80 };
    let server = format!("{}:{}", uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(default_port));
    connect_tcp(server, limit).await.map(TokioIo::new)
}
