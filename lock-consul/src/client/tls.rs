//! [`Connector`]: TLS to an agent.

use std::io;
use std::sync::Arc;

use lock_core::{Error, PemFile, Result, Tls};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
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
        let files = tls.load()?;
        let mut authorities = RootCertStore::empty();
        let system = || rustls_native_certs::load_native_certs().certs;
        authorities.add_parsable_certificates(files.ca.as_ref().map_or_else(system, certificates));
        if authorities.is_empty() {
            return Err(Error::invalid_config("no system CA certificates were found; set ca to a CA file"));
        }
        // Independent of the provider that the program has installed.
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let versions = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let invalid = |error: rustls::Error| Error::invalid_config(format!("cannot set up TLS: {error}"));
        let builder = versions.map_err(invalid)?.with_root_certificates(authorities);
        let config = match &files.identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let secret = PrivateKeyDer::from_pem_slice(key.bytes()).map_err(|error| key.refuse(error))?;
                builder.with_client_auth_cert(certificates(certificate), secret).map_err(|error| key.refuse(error))?
            }
        };
        let server_name = server_name.map(parse_name).transpose()?;
        Ok(Connector { connector: TlsConnector::from(Arc::new(config)), server_name })
    }

    pub(crate) async fn connect(&self, host: &str, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let name = self.server_name.clone().map_or_else(|| ServerName::try_from(host.to_owned()), Ok);
        self.connector.connect(name.map_err(io::Error::other)?, stream).await
    }
}

fn certificates(file: &PemFile) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(file.bytes()).flatten().collect()
}

/// Consul's own client ignores a port after the name.
fn parse_name(name: &str) -> Result<ServerName<'static>> {
    let parse = |name: &str| ServerName::try_from(name.to_owned()).ok();
    parse(name).or_else(|| parse(name.rsplit_once(':')?.0)).ok_or_else(|| {
        Error::invalid_config(format!("invalid TLS server name {name:?}; use a host name such as server.dc1.consul"))
    })
}
