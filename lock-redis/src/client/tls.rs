//! [`TlsSettings`]: the certificates, and how far the server is verified.

use std::path::PathBuf;

use lock_core::Result;
use redis::{Client, ClientTlsConfig, ConnectionAddr, ConnectionInfo, RedisResult, TlsCertificates};
use rustls::CertificateError;

use crate::config::RedisConfig;

/// The certificates, and how far the server is verified.
#[derive(Clone)]
pub(crate) struct TlsSettings {
    certificates: TlsCertificates,
    ca: Option<PathBuf>,
    verifies_certificate: bool,
    verifies_hostname: bool,
}

impl TlsSettings {
    /// Loads the files of a configuration; `None` without TLS.
    pub(crate) fn load(config: &RedisConfig) -> Result<Option<TlsSettings>> {
        let Some(tls) = &config.tls else { return Ok(None) };
        let files = tls.load()?;
        let client_tls = files.identity.map(|(certificate, key)| ClientTlsConfig {
            client_cert: certificate.bytes().to_vec(),
            client_key: key.bytes().to_vec(),
        });
        Ok(Some(TlsSettings {
            certificates: TlsCertificates { client_tls, root_cert: files.ca.map(|ca| ca.bytes().to_vec()) },
            ca: tls.ca.clone(),
            verifies_certificate: config.verify_certificate || tls.ca.is_some(),
            verifies_hostname: config.verify_certificate && config.verify_hostname,
        }))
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

    pub(crate) fn address(&self, host: &str, port: u16) -> ConnectionAddr {
        ConnectionAddr::TcpTls { host: host.to_owned(), port, insecure: !self.verifies_certificate, tls_params: None }
    }

    /// A client for an [`address`](TlsSettings::address).
    pub(crate) fn client(&self, info: ConnectionInfo) -> RedisResult<Client> {
        let info = Client::build_with_tls(info, self.certificates.clone())?.get_connection_info().clone();
        let mut address = info.addr().clone();
        address.set_danger_accept_invalid_hostnames(!self.verifies_hostname);
        Client::open(info.set_addr(address))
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
