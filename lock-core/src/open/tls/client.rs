//! Builds the `rustls` configuration of a store's connections.

use std::fmt;
use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme, SupportedProtocolVersion,
    WantsVerifier,
};

use super::{PemFile, Tls, TlsFiles};
use crate::types::{Error, Result};

/// For the stores of this workspace. Not a stable API.
#[doc(hidden)]
impl TlsFiles {
    /// The certificates of the CA file, or else the system's.
    pub fn authorities(&self) -> Vec<CertificateDer<'static>> {
        self.ca.as_ref().map_or_else(|| rustls_native_certs::load_native_certs().certs, certificates)
    }

    /// [`authorities`](TlsFiles::authorities) as trust anchors.
    ///
    /// # Errors
    ///
    /// Invalid configuration if there are none.
    pub fn roots(&self) -> Result<RootCertStore> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.authorities());
        if roots.is_empty() {
            return Err(Error::invalid_config("no system CA certificates were found; set ca to a CA file"));
        }
        Ok(roots)
    }

    /// A configuration that verifies the server's certificate and name.
    ///
    /// # Errors
    ///
    /// As [`Tls::provider`] and [`roots`](TlsFiles::roots).
    pub fn client_config(&self) -> Result<ClientConfig> {
        self.with_identity(builder(rustls::DEFAULT_VERSIONS)?.with_root_certificates(self.roots()?))
    }

    /// A configuration that accepts the servers that `check` accepts. It receives the server's certificate, the
    /// intermediate ones, the expected name and the time.
    ///
    /// # Errors
    ///
    /// As [`Tls::provider`].
    pub fn client_config_with<F>(
        &self,
        versions: &[&'static SupportedProtocolVersion],
        check: F,
    ) -> Result<ClientConfig>
    where
        F: Fn(&CertificateDer<'_>, &[CertificateDer<'_>], &ServerName<'_>, UnixTime) -> Result<(), rustls::Error>,
        F: Send + Sync + 'static,
    {
        let builder = builder(versions)?;
        let verifier = Verifier { check, algorithms: builder.crypto_provider().signature_verification_algorithms };
        self.with_identity(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)))
    }

    fn with_identity(&self, builder: ConfigBuilder<ClientConfig, WantsClientCert>) -> Result<ClientConfig> {
        let Some((certificate, key)) = &self.identity else { return Ok(builder.with_no_client_auth()) };
        let secret = PrivateKeyDer::from_pem_slice(key.bytes()).map_err(|error| key.refuse(error))?;
        builder.with_client_auth_cert(certificates(certificate), secret).map_err(|error| key.refuse(error))
    }
}

fn builder(versions: &[&'static SupportedProtocolVersion]) -> Result<ConfigBuilder<ClientConfig, WantsVerifier>> {
    let builder = ClientConfig::builder_with_provider(Tls::provider()?).with_protocol_versions(versions);
    builder.map_err(|error| Error::invalid_config(format!("cannot set up TLS: {error}")))
}

fn certificates(file: &PemFile) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(file.bytes()).flatten().collect()
}

/// Leaves the certificate to `check`, and always verifies that the server has its key.
struct Verifier<F> {
    check: F,
    algorithms: WebPkiSupportedAlgorithms,
}

impl<F> ServerCertVerifier for Verifier<F>
where
    F: Fn(&CertificateDer<'_>, &[CertificateDer<'_>], &ServerName<'_>, UnixTime) -> Result<(), rustls::Error>,
    F: Send + Sync,
{
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        (self.check)(own, intermediates, name, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl<F> fmt::Debug for Verifier<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier").finish_non_exhaustive()
    }
}
