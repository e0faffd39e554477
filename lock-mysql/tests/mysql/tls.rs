//! TLS: which certificates are trusted.

use lock_core::{Claim, ErrorKind};
use lock_testkit::{Authority, MariaDb};

use crate::fixture::{LONG, grant, init, name, open, shared_server, try_open};

/// A server with this certificate, and what it answers to its users.
fn start(authority: &Authority, certificate: &str, options: &[&str]) -> MariaDb {
    let file =
        |option: &str, ending: &str| format!("--ssl-{option}={}", authority.file(&format!("{certificate}.{ending}")));
    let (pem, key) = (file("cert", "pem"), file("key", "key"));
    MariaDb::start(&[&[&*pem, &*key], options].concat())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_mode_does_what_it_says_where_a_program_links_two_kinds_of_tls() {
    let ours = Authority::new();
    ours.sign("server", "DNS:elsewhere.test");
    ours.sign("client", "DNS:client.test");
    let server =
        start(&ours, "server", &["--require-secure-transport=on", &format!("--ssl-ca={}", ours.file("ca.pem"))]);
    let url = |mode: &str| format!("{}?sslmode={mode}&ca={}", server.url(), ours.file("ca.pem"));
    init(&url("require")).await.unwrap();
    // Its certificate is of the trusted authority, but for another name.
    for (mode, is_accepted) in
        [("disable", false), ("prefer", true), ("require", true), ("verify-ca", true), ("verify-full", false)]
    {
        match try_open(&url(mode)).await {
            Ok(store) => {
                assert!(is_accepted, "{mode} was accepted");
                grant(&*store, &Claim::new(name(mode), LONG)).await;
            }
            Err(error) => {
                assert!(!is_accepted, "{mode}: {error}");
                assert_eq!(error.kind(), ErrorKind::Denied, "{mode}: {error}");
            }
        }
    }
    server.try_sql("create user known@'127.0.0.1' require x509; grant all on locks.* to known@'127.0.0.1'").unwrap();
    let known = url("verify-ca").replace("root@", "known@");
    assert_eq!(try_open(&known).await.err().unwrap().kind(), ErrorKind::Denied, "it has no certificate");
    let (pem, key) = (ours.file("client.pem"), ours.file("client.key"));
    open(&format!("{known}&certificate={pem}&key={key}")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_without_tls_is_refused_where_tls_is_asked_for() {
    let server = shared_server();
    for mode in ["require", "verify-ca", "verify-full"] {
        let error = try_open(&format!("{}?sslmode={mode}", server.url())).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Denied, "{mode}: {error}");
    }
}
