//! TLS: which certificates are trusted.

use lock_core::{Claim, ErrorKind};
use lock_testkit::{Authority, PostgresServer};

use crate::fixture::{LONG_TTL, grant, init, name, open, try_open};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_sslmode_works_with_two_tls_providers() {
    let ours = Authority::new();
    ours.sign("server", "DNS:elsewhere.test");
    let rules = ours.file("rules");
    std::fs::write(&rules, "hostssl all all 127.0.0.1/32 trust\nhostnossl all all 127.0.0.1/32 reject\n").unwrap();
    let keys =
        [format!("ssl_cert_file={}", ours.file("server.pem")), format!("ssl_key_file={}", ours.file("server.key"))];
    let server = PostgresServer::start(&["ssl=on", &keys[0], &keys[1], &format!("hba_file={rules}")]);
    let url = |mode: &str| format!("{}?sslmode={mode}&ca={}", server.url(), ours.file("ca.pem"));
    init(&url("require")).await.unwrap();
    // The certificate is signed by the trusted CA, but for another name.
    for (mode, accepted) in [
        ("disable", false),
        ("allow", true),
        ("prefer", true),
        ("require", true),
        ("verify-ca", true),
        ("verify-full", false),
    ] {
        match try_open(&url(mode)).await {
            Ok(store) => {
                assert!(accepted, "{mode} was accepted");
                grant(&*store, &Claim::new(name(mode), LONG_TTL)).await;
            }
            Err(error) => {
                assert!(!accepted, "{mode}: {error}");
                assert_eq!(error.kind(), ErrorKind::Denied, "{mode}: {error}");
            }
        }
    }
    // With `allow`, a server that does not insist gets a plain connection.
    let plain = PostgresServer::start(&["ssl=on", &keys[0], &keys[1]]);
    init(&plain.url()).await.unwrap();
    let held = open(&format!("{}?sslmode=allow", plain.url())).await;
    let uses_tls = "select bool_or(ssl) from pg_stat_ssl join pg_stat_activity using (pid)
         where application_name like 'leasehold%'";
    assert_eq!(plain.psql(uses_tls), "f");
    drop(held);
}
