//! Assembles a `kube` client on our TCP connections.
//!
//! Its own connector never gets past a silent address to another of the same family.

use std::io;
use std::time::Duration;

use http::Uri;
use http::uri::Scheme;
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kube_client::client::{Body, ConfigExt as _};
use kube_client::{Client, Config};
use lock_core::kit::addresses::connect_tcp;
use tokio::net::TcpStream;
use tower::{ServiceBuilder, ServiceExt as _, service_fn};

use crate::error::BoxError;

/// Ends a watch whose connection has died silently.
const READ_TIMEOUT: Duration = Duration::from_secs(295);

/// This reads files, and may run an `auth-provider`.
pub(super) fn build(cluster: Config) -> Result<Client, Box<kube_client::Error>> {
    let login = cluster.auth_layer()?;
    let limit = cluster.connect_timeout.unwrap_or(Duration::MAX);
    let proxy = proxy_of(&cluster)?;
    let tcp = service_fn(move |server| connect(server, proxy.clone(), limit));
    let mut connector = TimeoutConnector::new(cluster.rustls_https_connector_with_connector(tcp)?);
    connector.set_connect_timeout(cluster.connect_timeout);
    connector.set_read_timeout(Some(READ_TIMEOUT));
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

fn proxy_of(cluster: &Config) -> Result<Option<Intercept>, Box<kube_client::Error>> {
    let Some(url) = &cluster.proxy_url else { return Ok(None) };
    let proxy = Matcher::builder().all(url.to_string()).build_lossy().intercept(&cluster.cluster_url);
    match proxy {
        Some(proxy) if url.scheme() == Some(&Scheme::HTTP) => Ok(Some(proxy)),
        _ => Err(kube_client::Error::ProxyProtocolUnsupported { proxy_url: url.clone().into() }.into()),
    }
}

async fn connect(server: Uri, proxy: Option<Intercept>, limit: Duration) -> Result<TokioIo<TcpStream>, BoxError> {
    let Some(proxy) = proxy else { return Ok(connect_directly(server, limit).await?) };
    let mut tunnel = Tunnel::new(proxy.uri().clone(), service_fn(move |uri| connect_directly(uri, limit)));
    if let Some(login) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(login.clone());
    }
    Ok(tunnel.oneshot(server).await?)
}

async fn connect_directly(uri: Uri, limit: Duration) -> io::Result<TokioIo<TcpStream>> {
    let default_port = if uri.scheme() == Some(&Scheme::HTTPS) { 443 } else { 80 };
    let server = format!("{}:{}", uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(default_port));
    connect_tcp(server, limit).await.map(TokioIo::new)
}
