//! TLS: which certificates are trusted.

use lock_core::{Claim, ErrorKind, Tls};
use lock_mysql::{MySqlConfig, MySqlStore};
use lock_testkit::{Authority, MariaDb};

use crate::fixture::{LONG_TTL, grant, init, name, open, shared_server, try_open};

/// Starts a server with this certificate and extra options.
fn start(authority: &Authority, certificate: &str, options: &[&str]) -> MariaDb {
    let file =
        |option: &str, ending: &str| format!("--ssl-{option}={}", authority.file(&format!("{certificate}.{ending}")));
    let (pem, key) = (file("cert", "pem"), file("key", "key"));
    MariaDb::start(&[&[&*pem, &*key], options].concat())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_sslmode_works_with_two_tls_providers() {
    let ours = Authority::new();
    ours.sign("server", "DNS:elsewhere.test");
    ours.sign("client", "DNS:client.test");
    let server =
        start(&ours, "server", &["--require-secure-transport=on", &format!("--ssl-ca={}", ours.file("ca.pem"))]);
    let url = |mode: &str| format!("{}?sslmode={mode}&ca={}", server.url(), ours.file("ca.pem"));
    init(&url("require")).await.unwrap();
    // The certificate is signed by the trusted CA, but for another name.
    for (mode, is_accepted) in
        [("disable", false), ("prefer", true), ("require", true), ("verify-ca", true), ("verify-full", false)]
    {
        match try_open(&url(mode)).await {
            Ok(store) => {
                assert!(is_accepted, "{mode} was accepted");
                grant(&*store, &Claim::new(name(mode), LONG_TTL)).await;
            }
            Err(error) => {
                assert!(!is_accepted, "{mode}: {error}");
                assert_eq!(error.kind(), ErrorKind::Denied, "{mode}: {error}");
            }
        }
    }
    server.try_sql("create user known@'127.0.0.1' require x509; grant all on locks.* to known@'127.0.0.1'").unwrap();
    let known = url("verify-ca").replace("root@", "known@");
    assert_eq!(try_open(&known).await.err().unwrap().kind(), ErrorKind::Denied, "login without a certificate");
    let (pem, key) = (ours.file("client.pem"), ours.file("client.key"));
    open(&format!("{known}&certificate={pem}&key={key}")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_files_require_a_verified_name_unless_a_mode_is_chosen() {
    let ours = Authority::new();
    ours.sign("server", "DNS:elsewhere.test");
    ours.sign("client", "DNS:client.test");
    let server = start(&ours, "server", &[&format!("--ssl-ca={}", ours.file("ca.pem"))]);
    init(&server.url()).await.unwrap();
    let ca = format!("{}?ca={}", server.url(), ours.file("ca.pem"));
    let identity = format!("{}?certificate={}&key={}", server.url(), ours.file("client.pem"), ours.file("client.key"));

    for (url, remedy) in [(&ca, "sslmode=verify-ca"), (&identity, "ca= must name")] {
        for switch in ["", "&useSSL=true"] {
            let error = try_open(&format!("{url}{switch}")).await.err().unwrap();
            assert!(error.kind() == ErrorKind::Denied && error.to_string().contains(remedy), "{url}{switch}: {error}");
        }
    }
    let mut config = MySqlConfig::from_url(&server.url().parse().unwrap()).unwrap();
    config.tls = Tls::with_ca(ours.file("ca.pem"));
    let error = MySqlStore::connect(config).await.err().unwrap();
    assert!(error.to_string().contains("sslmode=verify-ca"), "{error}");

    open(&format!("{ca}&sslmode=verify-ca")).await;
    open(&format!("{ca}&ssl_verify_identity=false")).await;
    open(&format!("{identity}&sslmode=require")).await;
    open(&format!("mysql://root@/locks?socket={}&ca={}", server.sql("select @@socket"), ours.file("ca.pem"))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_without_tls_is_refused_if_tls_is_required() {
    let server = shared_server();
    for mode in ["require", "verify-ca", "verify-full"] {
        let error = try_open(&format!("{}?sslmode={mode}", server.url())).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Denied, "{mode}: {error}");
    }
}
