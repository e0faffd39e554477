//! The server name in a TLS handshake, by which a proxy chooses the server.

use lock_testkit::WAIT_TIMEOUT;
use lock_testkit::fixture::create_ca;
use rustls::server::Acceptor;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;

use crate::fixture::try_open;

/// Returns the name that a store asks for, when its URL has this ending.
async fn requested_name(ending: &str) -> Option<String> {
    let listener = TcpListener::bind("localhost:0").await.unwrap();
    let url = format!("rediss://localhost:{}{ending}", listener.local_addr().unwrap().port());
    let read_name = async {
        let (stream, _) = listener.accept().await.unwrap();
        let handshake = LazyConfigAcceptor::new(Acceptor::default(), stream).await.unwrap();
        handshake.client_hello().server_name().map(str::to_owned)
    };
    tokio::select! {
        biased;
        name = timeout(WAIT_TIMEOUT, read_name) => name.expect("a handshake"),
        opened = try_open(&url) => panic!("{url} ended before its handshake: {:?}", opened.map(drop)),
    }
}

#[tokio::test]
async fn name_is_sent_whatever_is_verified() {
    let directory = tempfile::tempdir().unwrap();
    create_ca(directory.path(), "ca", "DNS:localhost", &[]);
    let verified = format!("?ca={}", directory.path().join("ca.pem").display());
    let any_host = format!("{verified}&verify_hostname=false");
    for ending in
        [verified.as_str(), any_host.as_str(), "?verify_certificate=false", "?ssl_cert_reqs=none", "#insecure"]
    {
        assert_eq!(requested_name(ending).await.as_deref(), Some("localhost"), "{ending}");
    }
}
