//! TLS connections and server verification.
//!
//! The store does its own handshake. The `redis` crate's TLS features would change the application's connections too.

use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::select_ok;
use lock_core::kit::Reloading;
use lock_core::{Result, Tls, TlsExt as _, TlsFiles};
use redis::io::tcp::socket2::{SockRef, TcpKeepalive};
use redis::{ErrorKind, RedisResult};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DEFAULT_VERSIONS};
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::config::RedisConfig;

/// The certificates and verification settings.
#[derive(Clone)]
pub(crate) struct TlsSettings {
    pub(super) connector: Reloading<TlsConnector>,
    ca: Option<PathBuf>,
    verifies_certificate: bool,
    verifies_hostname: bool,
}

impl TlsSettings {
    /// Loads the files of a configuration; `None` without TLS.
    pub(crate) fn load(config: &RedisConfig) -> Result<Option<TlsSettings>> {
        let Some(tls) = &config.tls else { return Ok(None) };
        Tls::provider()?;
        let files = tls.load_files()?;
        let verifies_certificate = config.verify_certificate || tls.ca.is_some();
        let verifies_hostname = config.verify_certificate && config.verify_hostname;
        let build = move |files: &TlsFiles| -> Result<TlsConnector> {
            let config = client_config(files, verifies_certificate, verifies_hostname)?;
            Ok(TlsConnector::from(Arc::new(config)))
        };
        let connector = tls.reloading(build(&files)?, build);
        Ok(Some(TlsSettings { connector, ca: tls.ca.clone(), verifies_certificate, verifies_hostname }))
    }

    /// Warns of the checks that are off.
    pub(crate) fn warn(&self) {
        let unchecked = match (self.verifies_certificate, self.verifies_hostname) {
            (true, true) => return,
            (true, false) => "the server's certificate is verified against the CA, but its host name is not",
            (false, _) => "the server's certificate is not verified; name its CA with ca=FILE",
        };
        tracing::warn!(target: lock_core::kit::MISTAKE_TARGET, store = "redis", "{unchecked}");
    }

    /// What to do about a refused server certificate.
    pub(crate) fn remedy(&self, why: &CertificateError) -> Option<String> {
        Some(match (why, &self.ca) {
            (CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }, _) => {
                "connect to a name in the certificate, or set verify_hostname=false".to_owned()
            }
            (CertificateError::UnknownIssuer | CertificateError::BadSignature, Some(ca)) => {
                format!("ca={} must contain the CA that issued it", ca.display())
            }
            (CertificateError::UnknownIssuer, None) => "name the CA that issued it with ca=FILE".to_owned(),
            (CertificateError::Other(_), Some(ca)) => format!("it was checked against ca={}", ca.display()),
            _ => return None,
        })
    }
}

fn client_config(files: &TlsFiles, verifies_certificate: bool, verifies_hostname: bool) -> Result<ClientConfig> {
    if verifies_hostname {
        return files.client_config();
    }
    if !verifies_certificate {
        // The handshake still has the host's name, because a proxy may choose the server by it.
        return files.client_config_with(DEFAULT_VERSIONS, |_, _, _, _| Ok(()));
    }
    let roots = files.roots()?;
    let algorithms = Tls::provider()?.signature_verification_algorithms.all;
    files.client_config_with(DEFAULT_VERSIONS, move |own, intermediates, _, now| {
        let own = ParsedCertificate::try_from(own)?;
        verify_server_cert_signed_by_trust_anchor(&own, &roots, intermediates, now, algorithms)
    })
}

/// Tries all addresses of the host at once, as the `redis` crate does, and returns the first to complete a handshake.
pub(super) async fn connect(
    connector: &TlsConnector,
    host: &str,
    port: u16,
    keepalive: &TcpKeepalive,
) -> RedisResult<TlsStream<TcpStream>> {
    let invalid = (ErrorKind::InvalidClientConfig, "invalid host name");
    let name = &ServerName::try_from(host.to_owned()).map_err(|_| invalid)?;
    let attempt = |address| async move {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        SockRef::from(&stream).set_tcp_keepalive(keepalive)?;
        connector.connect(name.clone(), stream).await
    };
    let attempts: Vec<_> = lookup_host((host, port)).await?.map(attempt).map(Box::pin).collect();
    if attempts.is_empty() {
        return Err(invalid.into());
    }
    Ok(select_ok(attempts).await?.0)
}
