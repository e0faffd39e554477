//! [`connector`]: TLS to an agent.

use std::sync::Arc;

use lock_core::{Error, PemFile, Result, Tls};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

/// Reads the files, and trusts the system's authorities if none are given.
///
/// # Errors
///
/// Invalid configuration for a file that cannot be read or does not hold what it is named for.
pub(crate) fn connector(tls: &Tls) -> Result<TlsConnector> {
    let files = tls.read()?;
    // Of its own, so that it does not depend on what the program has chosen for the process.
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let versions = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let invalid = |error: rustls::Error| Error::invalid_config(format!("cannot set up TLS: {error}"));
    let authorities = match &files.ca {
        Some(ca) => authorities_in(ca)?,
        None => authorities_of_system()?,
    };
    let builder = versions.map_err(invalid)?.with_root_certificates(authorities);
    let config = match &files.identity {
        None => builder.with_no_client_auth(),
        Some((certificate, key)) => {
            let chain: Vec<_> = CertificateDer::pem_slice_iter(certificate.bytes()).filter_map(Result::ok).collect();
            if chain.is_empty() {
                return Err(certificate.refuse("the file contains no PEM certificate"));
            }
            let secret = PrivateKeyDer::from_pem_slice(key.bytes());
            let secret = secret.map_err(|_| key.refuse("the file contains no PEM private key"))?;
            builder.with_client_auth_cert(chain, secret).map_err(|error| match error {
                rustls::Error::InconsistentKeys(_) => key.mismatch(certificate),
                error => key.refuse(error),
            })?
        }
    };
    Ok(TlsConnector::from(Arc::new(config)))
}

fn authorities_in(ca: &PemFile) -> Result<RootCertStore> {
    let refused = || ca.refuse("the file contains no PEM CA certificates");
    let mut authorities = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(ca.bytes()) {
        authorities.add(certificate.map_err(|_| refused())?).map_err(|_| refused())?;
    }
    if authorities.is_empty() { Err(refused()) } else { Ok(authorities) }
}

fn authorities_of_system() -> Result<RootCertStore> {
    let mut authorities = RootCertStore::empty();
    authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if authorities.is_empty() {
        return Err(Error::invalid_config("no system CA certificates were found; set ca to a CA file"));
    }
    Ok(authorities)
}
