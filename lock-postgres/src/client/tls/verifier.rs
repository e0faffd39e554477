//! [`client_config`]: verifies a server's certificate as libpq does.

use lock_core::{Result, Tls, TlsFiles};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore};
use sqlx::postgres::PgSslMode;

/// A named CA is verified against in every mode, and replaces the system's.
pub(super) fn client_config(mode: PgSslMode, files: &TlsFiles, needs_tls13: bool) -> Result<ClientConfig> {
    let versions: &[_] = if needs_tls13 { &[&rustls::version::TLS13] } else { rustls::DEFAULT_VERSIONS };
    if files.ca.is_none() && !matches!(mode, PgSslMode::VerifyCa | PgSslMode::VerifyFull) {
        return files.client_config_with(versions, |_, _, _, _| Ok(()));
    }
    let trusted = files.authorities();
    let algorithms = Tls::provider()?.signature_verification_algorithms.all;
    files.client_config_with(versions, move |own, intermediates, name, now| {
        let parsed = ParsedCertificate::try_from(own)?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let is_named = trusted.iter().any(|certificate| certificate.as_ref() == own.as_ref());
        match verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, algorithms) {
            // `openssl req -x509` marks a self-signed certificate as a CA. Its dates are checked before that.
            Err(error) if is_named && format!("{error:?}").contains("CaUsedAsEndEntity") => {}
            verified => verified?,
        }
        if !matches!(mode, PgSslMode::VerifyFull) {
            return Ok(());
        }
        match verify_server_name(&parsed, name) {
            Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }))
                if presented.is_empty() && has_common_name(own, &name.to_str()) =>
            {
                Ok(())
            }
            verified => verified,
        }
    })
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
