//! An application's own use of rustls, with the default provider.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// Pings Redis over TLS, and checks that rustls chose `provider`.
pub fn ping(address: &str, provider: &str) -> host::Result {
    assert!(CryptoProvider::get_default().is_none(), "a store has installed a provider");
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(std::env::var("SSL_CERT_FILE")?)?)?;
    let config = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    assert_eq!(format!("{:?}", config.crypto_provider().key_provider), provider);
    let connection = ClientConnection::new(config.into(), "127.0.0.1".try_into()?)?;
    let (mut stream, mut reply) = (StreamOwned::new(connection, TcpStream::connect(address)?), [0; 5]);
    stream.write_all(b"PING\r\n")?;
    stream.read_exact(&mut reply)?;
    assert_eq!(&reply, b"+PONG");
    Ok(())
}
