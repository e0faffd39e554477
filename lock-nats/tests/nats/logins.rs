//! Logins, their rotation, and permissions.

use std::fs;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use lock_core::{Clock, Credentials, CredentialsProvider, ErrorKind, Locks, Severity, StoreUrl};
use lock_testkit::fixture::{create_ca, retry, start_waiting};
use lock_testkit::{Nats, Server as _, bounded, eventually};
use nkeys::KeyPair;
use serde_json::{Value, json};

use crate::fixture::{connect, cycle, documented_users, init, open, registry, url_as};

/// Rotates a credential twice under a held lock: first on the client, and then on the server. Each restart forces a login.
async fn rotate(server: &mut Nats, url: StoreUrl, settings: impl Fn(usize) -> String, install: impl Fn(usize)) {
    install(0);
    server.restart_with(&settings(0));
    let registry = registry();
    let clock = Clock::system();
    retry(|| registry.init(&url)).await;
    let locks = Locks::builder_of(retry(|| registry.open(&url, &clock)).await).ttl(Duration::from_secs(300)).build();
    let guard = locks.lock("held").acquire().await.unwrap();

    install(1);
    server.restart();
    cycle(&locks, "with-previous").await;
    assert!(registry.open(&url, &clock).await.is_err(), "the server accepts any credential");
    server.restart_with(&settings(1));
    cycle(&locks, "with-current").await;

    server.restart_with(&settings(2));
    install(2);
    cycle(&locks, "with-next").await;
    guard.release().await.unwrap();
}

#[tokio::test]
async fn password_or_token_in_the_url_logs_in() {
    let mut server = Nats::start(1);
    server.create_bucket("locks");
    for (settings, login) in [("user: app, password: s3cret", "app:s3cret"), ("token: s3cret", "s3cret")] {
        server.restart_with(&format!("authorization {{ {settings} }}"));
        let locks = connect(&url_as(&server, login)).await;
        cycle(&locks, "job").await;
        let error = open(&url_as(&server, &format!("{login}2"))).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied);
        assert!(!format!("{error:?} {locks:?}").contains("s3cret"));
    }
}

#[tokio::test]
async fn password_and_token_from_a_provider_rotate() {
    for (user, setting) in [("app", "user: app, password"), ("", "token")] {
        let mut server = Nats::start(1);
        let (sender, receiver) = tokio::sync::watch::channel(0);
        let provider = CredentialsProvider::new(move || {
            std::future::ready(Ok::<_, String>(Credentials::from_password(format!("secret{}", *receiver.borrow()))))
        });
        let url = server.url("locks").parse::<StoreUrl>().unwrap().with_user(user, None).with_credentials(provider);
        let settings = |number| format!("authorization {{ {setting}: secret{number} }}");
        rotate(&mut server, url, settings, |number| sender.send(number).unwrap()).await;
    }
}

#[tokio::test]
#[ignore = "full tier"]
async fn nkey_file_rotates() {
    let mut server = Nats::start(1);
    let file = tempfile::NamedTempFile::new().unwrap();
    let users = [(); 3].map(|()| KeyPair::new_user());
    let url = format!("{}&nkey={}", server.url("locks"), file.path().display()).parse().unwrap();
    let settings = |number: usize| format!("authorization {{ users: [{{ nkey: {} }}] }}", users[number].public_key());
    rotate(&mut server, url, settings, |number| fs::write(&file, users[number].seed().unwrap() + "\r\n").unwrap())
        .await;

    let seed = users[0].seed().unwrap();
    let error = open(&format!("{}&nkey={seed}", server.url("locks"))).await.unwrap_err();
    assert!(!format!("{error:?}").contains(&seed), "{error}");
}

fn jwt(issuer: &KeyPair, subject: &KeyPair, mut claims: Value) -> String {
    claims["version"] = 2.into();
    let header = json!({ "typ": "JWT", "alg": "ed25519-nkey" });
    let body = json!({ "iat": 1, "iss": issuer.public_key(), "sub": subject.public_key(), "nats": claims });
    let signed = [header, body].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(issuer.sign(signed.as_bytes()).unwrap()))
}

#[tokio::test]
#[ignore = "full tier"]
async fn creds_file_rotates() {
    let mut server = Nats::start(1);
    let file = tempfile::NamedTempFile::new().unwrap();
    let operator = KeyPair::new_operator();
    let system = KeyPair::new_account();
    let account = KeyPair::new_account();
    let signers = [(); 3].map(|()| KeyPair::new_account());
    let settings = |number: usize| {
        let limits = json!({ "subs": -1, "conn": -1, "data": -1, "payload": -1, "imports": -1, "disk_storage": -1, "streams": -1 });
        let claims = json!({ "type": "account", "limits": limits, "signing_keys": [signers[number].public_key()] });
        let accounts = json!({
            system.public_key(): jwt(&operator, &system, json!({ "type": "account" })),
            account.public_key(): jwt(&operator, &account, claims),
        });
        let root = jwt(&operator, &operator, json!({ "type": "operator" }));
        format!(
            "operator: {root}\nsystem_account: {}\nresolver: MEMORY\nresolver_preload: {accounts}",
            system.public_key()
        )
    };
    let install = |number: usize| {
        let user = KeyPair::new_user();
        let claims =
            json!({ "type": "user", "issuer_account": account.public_key(), "subs": -1, "data": -1, "payload": -1 });
        let block = |label: &str, text: String| format!("-----BEGIN {label}-----\n{text}\n------END {label}------");
        let blocks = [
            block("NATS USER JWT", jwt(&signers[number], &user, claims)),
            block("USER NKEY SEED", user.seed().unwrap()),
        ];
        fs::write(&file, blocks.join("\n\n")).unwrap();
    };
    let url = format!("{}&creds={}", server.url("locks"), file.path().display()).parse().unwrap();
    rotate(&mut server, url, settings, install).await;
}

#[tokio::test]
async fn tls_verifies_the_server_and_the_client_certificate_rotates() {
    let mut server = Nats::start(1);
    let directory = tempfile::tempdir().unwrap();
    for number in 0..3 {
        create_ca(directory.path(), &format!("ca{number}"), "IP:127.0.0.1", &["server", "client"]);
    }
    let at = directory.path().display();
    let plain = server.url("locks");
    let secured = format!("{plain}&ca={at}/ca0.pem&certificate={at}/client.pem&key={at}/client.key");
    let error = open(&format!("{plain}&ca={at}/ca0.pem")).await.unwrap_err();
    assert!(error.to_string().contains("does not offer"), "{error}");

    let settings = |number| {
        format!(
            r#"tls {{ cert_file: "{at}/ca0-server.pem", key_file: "{at}/ca0-server.key", ca_file: "{at}/ca{number}.pem", verify: true }}"#
        )
    };
    let install = |number| {
        for kind in ["pem", "key"] {
            fs::copy(format!("{at}/ca{number}-client.{kind}"), format!("{at}/client.{kind}")).unwrap();
        }
    };
    rotate(&mut server, secured.parse().unwrap(), settings, install).await;

    let error = open(&plain).await.unwrap_err();
    assert!(error.to_string().contains("tls=true"), "{error}");
    for wrong in [secured.replace("ca0.pem", "ca1.pem"), secured.replace("127.0.0.1", "localhost")] {
        assert_eq!(open(&wrong).await.unwrap_err().kind(), ErrorKind::Denied, "{wrong}");
    }
}

#[tokio::test]
async fn documented_permissions_suffice_and_a_missing_one_is_named() {
    let mut server = Nats::start(1);
    server.restart_with(&documented_users());
    let [app, viewer, admin] = ["app:a", "viewer:b", "admin:c"].map(|login| url_as(&server, login));
    let error = registry().init(&app.parse().unwrap()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied);
    assert!(error.to_string().contains("$JS.API.STREAM.CREATE.KV_locks"), "{error}");
    init(&admin).await;

    let guard = connect(&app).await.lock("job").acquire().await.unwrap();
    let waiter = start_waiting(&connect(&app).await, "job").await;
    let view = connect(&viewer).await;
    assert_eq!(view.inspect("job").await.unwrap()[0].token.as_ref(), guard.token_if_any());
    view.list_all().await.unwrap();
    assert_eq!(view.lock("other").try_acquire().await.unwrap_err().kind(), ErrorKind::Denied);
    for url in [&app, &viewer] {
        let findings = open(url).await.unwrap().diagnose().await.unwrap();
        assert!(findings.iter().all(|finding| finding.severity == Severity::Info), "{findings:?}");
    }
    guard.release().await.unwrap();
    bounded("the grant", waiter).await.unwrap().unwrap().release().await.unwrap();
    assert_eq!(registry().prune(&admin.parse().unwrap(), Some(Duration::ZERO)).await.unwrap(), Some(1));

    server.restart_with(&documented_users().replace("\"_INBOX.>\", ", ""));
    let error = open(&app).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied);
    assert!(error.to_string().contains("_INBOX.>"), "{error}");
}

#[tokio::test]
#[ignore = "full tier"]
async fn reload_shuts_out_a_removed_user_that_is_connected() {
    let mut server = Nats::start(1);
    server.create_bucket("locks");
    server.restart_with(&documented_users());
    let forgotten = connect(&url_as(&server, "app:a")).await;
    cycle(&forgotten, "job").await;
    server.reload_with(&documented_users().replace("user: app", "user: both"));
    eventually("a refusal", async || forgotten.inspect("job").await.is_err()).await;
    assert_eq!(forgotten.lock("job").try_acquire().await.unwrap_err().kind(), ErrorKind::Denied);
}
