//! Checks certificate files and converts them to plain PEM, for every store.

use std::path::PathBuf;
use std::sync::Arc;

use pem::{EncodeConfig, LineEnding, Pem};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{InconsistentKeys, RootCertStore};

use super::{PemFile, Tls, TlsExt as _, TlsFiles};
use crate::open::login::Reloading;
use crate::support::input::text_file;
use crate::types::Result;

const CERTIFICATE: &str = "CERTIFICATE";

pub(super) fn load_files(tls: &Tls) -> Result<TlsFiles> {
    let mut files = tls.read()?;
    if let Some(ca) = &mut files.ca {
        let mut authorities = certificates(ca)?;
        authorities.retain(|authority| RootCertStore::empty().add(authority.clone()).is_ok());
        if authorities.is_empty() {
            return Err(ca.refuse("the file contains no valid CA certificate; copy it from its source again"));
        }
        ca.set_certificates(&authorities);
    }
    if let Some((certificate, key)) = &mut files.identity {
        load_identity(certificate, key)?;
    }
    Ok(files)
}

impl Tls {
    /// Returns `first`, which was built from these files, and builds it again whenever they change. For the stores of
    /// this workspace. Not a stable API.
    #[doc(hidden)]
    pub fn reloading<T: Clone + Send + 'static>(
        &self,
        first: T,
        build: impl Fn(&TlsFiles) -> Result<T> + Send + Sync + 'static,
    ) -> Reloading<T> {
        let tls = self.clone();
        Reloading::new(first, self.paths(), move || build(&tls.load_files()?))
    }

    /// Loads the files, and loads them again whenever they change. For the stores of this workspace. Not a stable API.
    ///
    /// # Errors
    ///
    /// As [`load`](crate::TlsExt::load).
    #[doc(hidden)]
    pub fn reloading_files(&self) -> Result<Reloading<Arc<TlsFiles>>> {
        let tls = self.clone();
        let load = move || tls.load_files().map(Arc::new);
        Ok(Reloading::new(load()?, self.paths(), load))
    }

    fn paths(&self) -> Vec<PathBuf> {
        [&self.ca, &self.certificate, &self.key].into_iter().flatten().cloned().collect()
    }
}

fn load_identity(certificate: &mut PemFile, key: &mut PemFile) -> Result<()> {
    let der = private_key(key)?;
    let mut chain = certificates(certificate)?;
    // Without a provider, the client uses another TLS library, which checks the pair itself.
    if let Ok(provider) = Tls::provider() {
        let own = find_own_certificate(&chain, &der, certificate, key, &provider)?;
        // TLS wants the client's own certificate first, but people also save chains from the root down.
        chain[..=own].rotate_right(1);
    }
    certificate.set_certificates(&chain);
    let label = match der {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    key.set(&[Pem::new(label, der.secret_der())]);
    Ok(())
}

/// Returns the position of the certificate that belongs to the key. The files are for error messages.
fn find_own_certificate(
    chain: &[CertificateDer<'static>],
    der: &PrivateKeyDer<'static>,
    certificate: &PemFile,
    key: &PemFile,
    provider: &CryptoProvider,
) -> Result<usize> {
    let signer = provider.key_provider.load_private_key(der.clone_key()).map_err(|_| {
        key.refuse(
            "the key is damaged or of an unsupported type; use RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519",
        )
    })?;
    let pair = |own: &CertificateDer<'static>| match CertifiedKey::new(vec![own.clone()], signer.clone()).keys_match() {
        Err(rustls::Error::InconsistentKeys(InconsistentKeys::Unknown)) => Ok(()),
        paired => paired,
    };
    chain.iter().position(|own| pair(own).is_ok()).ok_or_else(|| match pair(&chain[0]) {
        Err(error) if format!("{error:?}").contains("UnsupportedCertVersion") => certificate.refuse(
            "X.509 version 1 certificates are not supported; reissue it with an extension, such as \
             extendedKeyUsage=clientAuth",
        ),
        Err(rustls::Error::InvalidCertificate(why)) => {
            certificate.refuse(format_args!("the certificate cannot be used ({why}); reissue it"))
        }
        _ => key.mismatch(certificate),
    })
}

/// The certificates of a file, of which there is at least one.
fn certificates(file: &PemFile) -> Result<Vec<CertificateDer<'static>>> {
    let der = CertificateDer::from(file.bytes.clone());
    if RootCertStore::empty().add(der.clone()).is_ok() {
        return Ok(vec![der]);
    }
    let (own, others): (Vec<_>, Vec<_>) = sections(file)?.into_iter().partition(|pem| pem.tag() == CERTIFICATE);
    let remedy = match others.first().map(Pem::tag) {
        _ if !own.is_empty() => return Ok(own.into_iter().map(|pem| pem.into_contents().into()).collect()),
        Some("TRUSTED CERTIFICATE") => "convert it with `openssl x509 -in FILE -out plain.pem`",
        Some("PKCS7") => "convert it with `openssl pkcs7 -print_certs -in FILE -out plain.pem`",
        Some(tag) if tag.ends_with("PRIVATE KEY") => "it is a private key, so name the certificate instead",
        Some(tag) if tag.ends_with("REQUEST") => "it is a signing request, so name the issued certificate instead",
        _ => "expected a section that starts with -----BEGIN CERTIFICATE-----",
    };
    Err(file.refuse(format_args!("the file contains no PEM certificate; {remedy}")))
}

fn private_key(file: &PemFile) -> Result<PrivateKeyDer<'static>> {
    if let Ok(der) = PrivateKeyDer::try_from(file.bytes.clone()) {
        return Ok(der);
    }
    let Some(pem) = sections(file)?.into_iter().find(|pem| pem.tag().ends_with("PRIVATE KEY")) else {
        return Err(file.refuse("the file contains no PEM private key; name the key that belongs to the certificate"));
    };
    if pem.tag() == "ENCRYPTED PRIVATE KEY" || pem.headers().get("Proc-Type").is_some() {
        return Err(file.refuse("the key is encrypted; decrypt it with `openssl pkey -in FILE -out plain.key`"));
    }
    PrivateKeyDer::try_from(pem.into_contents())
        .map_err(|_| file.refuse("the key is not in PKCS#8, PKCS#1 or SEC1 format; convert it with `openssl pkey`"))
}

fn sections(file: &PemFile) -> Result<Vec<Pem>> {
    let Some(text) = text_file::decode(&file.bytes) else {
        return Err(file.refuse(
            "the file is neither PEM in UTF-8 or UTF-16 with a byte order mark, nor a DER certificate or key; save text \
             as UTF-8, or convert PKCS#12 with `openssl pkcs12 -in FILE -nodes -out plain.pem`",
        ));
    };
    // The parser refuses blank lines, and the escaped line ends of a key that went through JSON or a variable.
    let text = text.replace("\\r", "\n").replace("\\n", "\n");
    let lines = text.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty());
    // The parser takes a blank line for the end of the headers, which only encrypted keys have.
    let text: String =
        lines.flat_map(|line| [line, if line.starts_with("DEK-Info:") { "\n\n" } else { "\n" }]).collect();
    let sections = pem::parse_many(&text).ok().filter(|found| found.len() == text.matches("-----BEGIN ").count());
    // The parser's error can quote the contents.
    sections.ok_or_else(|| file.refuse("a PEM section is damaged or incomplete; copy the file from its source again"))
}

impl PemFile {
    fn set_certificates(&mut self, certificates: &[CertificateDer<'_>]) {
        self.set(&certificates.iter().map(|der| Pem::new(CERTIFICATE, der.to_vec())).collect::<Vec<_>>());
    }

    fn set(&mut self, sections: &[Pem]) {
        let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
        self.bytes = sections.iter().flat_map(|pem| pem::encode_config(pem, config).into_bytes()).collect();
    }
}
