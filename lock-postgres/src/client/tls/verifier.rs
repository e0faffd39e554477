//! [`client_config`]: verifies a server's certificate as libpq does.

use std::sync::Arc;

use lock_core::TlsFiles;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use sqlx::error::BoxDynError;
use sqlx::postgres::PgSslMode;

/// A named CA is verified against in every mode, and replaces the system's.
pub(super) fn client_config(mode: PgSslMode, files: &TlsFiles, needs_tls13: bool) -> Result<ClientConfig, BoxDynError> {
    let certificates = |pem: &[u8]| CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    let trusted = match (&files.ca, mode) {
        (Some(ca), _) => Some(certificates(ca.bytes())?),
        (None, PgSslMode::VerifyCa | PgSslMode::VerifyFull) => Some(rustls_native_certs::load_native_certs().certs),
        (None, _) => None,
    };
    let provider = Arc::new(crypto::ring::default_provider());
    let algorithms = provider.signature_verification_algorithms;
    let verifier = Verifier { trusted, checks_name: matches!(mode, PgSslMode::VerifyFull), algorithms };
    let mut versions = rustls::DEFAULT_VERSIONS.to_vec();
    versions.retain(|version| !needs_tls13 || version.version == rustls::ProtocolVersion::TLSv1_3);
    let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    Ok(match &files.identity {
        Some((certificate, key)) => builder
            .with_client_auth_cert(certificates(certificate.bytes())?, PrivateKeyDer::from_pem_slice(key.bytes())?)?,
        None => builder.with_no_client_auth(),
    })
}

#[derive(Debug)]
struct Verifier {
    /// `None` accepts every certificate.
    trusted: Option<Vec<CertificateDer<'static>>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trusted) = &self.trusted else { return Ok(ServerCertVerified::assertion()) };
        let (parsed, mut roots) = (ParsedCertificate::try_from(own)?, RootCertStore::empty());
        roots.add_parsable_certificates(trusted.iter().cloned());
        let is_named = trusted.iter().any(|certificate| certificate.as_ref() == own.as_ref());
        match verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, self.algorithms.all) {
            // `openssl req -x509` marks a self-signed certificate as a CA. Its dates are checked before that.
            Err(error) if is_named && format!("{error:?}").contains("CaUsedAsEndEntity") => {}
            verified => verified?,
        }
        if self.checks_name {
            match verify_server_name(&parsed, name) {
                Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }))
                    if presented.is_empty() && has_common_name(own, &name.to_str()) => {}
                verified => verified?,
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Compares the subject's common name, which libpq uses for a certificate without alternative names.
fn has_common_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let mut parsed = RootCertStore::empty();
    parsed.add_parsable_certificates([certificate.clone()]);
    let mut subject = parsed.roots.first().map_or(&[][..], |anchor| anchor.subject.as_ref());
    // DER: each attribute is a SET of a SEQUENCE of an OID and a string. A long one ends the search.
    while let [0x31, length @ 0..0x80, rest @ ..] = subject
        && let Some((attribute, rest)) = rest.split_at_checked(usize::from(*length))
    {
        if let [0x30, _, 0x06, 3, 0x55, 4, 3, _, _, value @ ..] = attribute {
            return value.eq_ignore_ascii_case(name.as_bytes());
        }
        subject = rest;
    }
    false
}
