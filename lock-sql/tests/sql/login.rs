//! Passwords and certificates.

use std::time::Duration;

use lock_conformance::steps::{grant, name};
use lock_conformance::{Rotation, survive_rotation};
use lock_core::{Claim, ErrorKind, ReleaseOutcome};
use lock_testkit::Authority;

use crate::fixture::{LONG_TTL, init, on_both_servers, open, registry, try_open};
use crate::server::Server;

async fn locks_survive_password_rotation<S: Server>() {
    let (first, second) = ("first password", "second password");
    let server = S::start_with_password(first).await;
    // Unoptimised, hashing a password can exceed the default timeout on a busy machine.
    let url = server.url().replace(&format!("{}@", S::ADMIN), "") + "?connect_timeout=60s";
    let rotation = Rotation { url: &url, user: Some("app"), first, second, ttl: LONG_TTL };
    survive_rotation(&registry(), rotation, || server.change_password(second)).await;
}

async fn refused_login_is_temporary_once_the_store_has_worked<S: Server>() {
    let server = S::start_with_password("first").await;
    let store = open(&server.url().replace(&format!("{}@", S::ADMIN), "app:first@")).await;
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(&*store, &claim).await;
    server.change_password("second");
    for _ in 0..2 {
        let errors = [
            store.request(&Claim::queueing(name("job"), LONG_TTL)).await.unwrap_err(),
            store.release(&claim, Duration::ZERO).await.unwrap_err(),
            store.run_store().unwrap().read_runs(claim.name()).await.unwrap_err(),
        ];
        assert!(errors.iter().all(|error| error.is_retryable()), "{errors:?}");
    }
    server.change_password("first");
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

async fn verify_full_rejects_wrong_ca_name_and_expiry<S: Server>() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    ours.sign("server", "IP:127.0.0.1");
    ours.sign("wrong", "DNS:elsewhere.test");
    ours.sign_expired("expired", "IP:127.0.0.1");
    let [server, wrong, expired] = ["server", "wrong", "expired"].map(|name| S::start_with_tls(&ours, name));
    let full = |server: &S, authority: &Authority| {
        format!("{}?sslmode=verify-full&ca={}", server.url(), authority.file("ca.pem"))
    };
    init(&full(&server, &ours)).await;
    let store = open(&full(&server, &ours)).await;
    grant(&*store, &Claim::new(name("job"), LONG_TTL)).await;
    assert_ne!(server.sql(S::COUNT_TLS_CONNECTIONS), "0");
    for (what, url) in [
        ("another authority", full(&server, &theirs)),
        ("another name", full(&wrong, &ours)),
        ("an expired certificate", full(&expired, &ours)),
    ] {
        let error = try_open(&url).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Denied, "{what}: {error}");
        assert!(!error.may_have_taken_effect());
    }
}

on_both_servers! {
    refused_login_is_temporary_once_the_store_has_worked,
    locks_survive_password_rotation,
    verify_full_rejects_wrong_ca_name_and_expiry,
}
