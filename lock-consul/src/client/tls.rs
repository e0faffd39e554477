//! [`Connector`]: TLS to an agent.

use std::io;
use std::sync::Arc;

use lock_core::{Error, Result, Tls};
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Opens TLS connections to the agents.
pub(crate) struct Connector {
    connector: TlsConnector,
    /// The name to verify instead of an agent's host.
    server_name: Option<ServerName<'static>>,
}

impl Connector {
    /// Loads the files, and trusts the system's CAs if none is given.
    pub(crate) fn new(tls: &Tls, server_name: Option<&str>) -> Result<Connector> {
        let config = tls.load_files()?.client_config()?;
        let server_name = server_name.map(parse_name).transpose()?;
        Ok(Connector { connector: TlsConnector::from(Arc::new(config)), server_name })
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
