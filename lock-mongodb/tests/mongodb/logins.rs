//! Passwords, privileges and TLS.

use std::convert::Infallible;
use std::fs;
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::{Clock, Credentials, CredentialsProvider, ErrorKind, Faults, Locks, StoreUrl};
use lock_testkit::fixture::create_ca;
use lock_testkit::{Cluster as _, MongoDb, Server as _};
use mongodb::bson::doc;
use tokio::time::sleep;

use crate::fixture::{
    LONG_TIMEOUTS, administer, assert_refused, connect, cycle, open, open_existing, registry, was_probed,
};

/// The store asks for the password again only once its pool is this old.
const MIN_POOL_AGE: Duration = Duration::from_secs(5);

/// A server with users that are named after their roles. Returns it with the administrator's URL.
async fn with_users() -> (MongoDb, String) {
    let server = MongoDb::start_with(&["--auth"]);
    administer(&server.url("admin"), doc! { "createUser": "root", "pwd": "s3cret", "roles": ["root"] }).await;
    let admin = format!("mongodb://root:s3cret@{}/app?authSource=admin", server.endpoints()[0]);
    for role in ["read", "readWrite"] {
        administer(&admin, doc! { "createUser": role, "pwd": "s3cret/@", "roles": [role] }).await;
    }
    (server, admin)
}

fn url(server: &MongoDb, login: &str) -> String {
    format!("mongodb://{login}{}/app?{LONG_TIMEOUTS}", server.endpoints()[0])
}

#[tokio::test]
#[ignore = "full tier"]
async fn documented_roles_suffice_and_other_logins_get_a_remedy() {
    let (server, admin) = with_users().await;
    let writer = connect(&url(&server, "readWrite:s3cret%2F%40@")).await;
    assert_ne!(writer.guarantees().records_survive, Faults::NONE);
    assert!(!format!("{writer:?}").contains("s3cret"));
    let _held = writer.lock("report").acquire().await.unwrap();

    let reader = Locks::builder_of(open_existing(&url(&server, "read:s3cret%2F%40@")).await.unwrap()).build();
    assert_eq!(reader.list_all().await.unwrap().locks.len(), 1);
    assert_refused(reader.lock("other").try_acquire().await, ErrorKind::Denied, "the role readWrite on app");

    assert_refused(open(&url(&server, "")).await, ErrorKind::Denied, "requires a login");
    assert_refused(open(&url(&server, "read:s3cret@")).await, ErrorKind::Denied, "check the user and the password");
    assert_refused(open(&url(&server, "root:s3cret@")).await, ErrorKind::Denied, "authSource");

    let in_database =
        |name| url(&server, "readWrite:s3cret%2F%40@").replace("app?", &format!("{name}?authSource=app&"));
    assert_refused(open(&in_database("other")).await, ErrorKind::Denied, "a separate database");
    let error = assert_refused(open(&in_database("admin")).await, ErrorKind::Denied, "name another database");
    assert!(!error.to_string().contains("grant"), "{error}");

    // The guide to changing stores shuts a deployment out in this way.
    administer(&admin, doc! { "dropUser": "readWrite" }).await;
    writer.lock("other").try_acquire().await.unwrap_err();
}

#[tokio::test]
#[ignore = "full tier"]
async fn hidden_storage_engine_must_be_declared() {
    let (server, admin) = with_users().await;
    let actions = vec!["find", "insert", "update", "listCollections", "listIndexes"];
    let privilege = doc! { "resource": { "db": "app", "collection": "" }, "actions": actions };
    administer(&admin, doc! { "createRole": "narrow", "privileges": [privilege], "roles": [] }).await;
    administer(&admin, doc! { "createUser": "narrow", "pwd": "s3cret", "roles": ["narrow"] }).await;
    let url = url(&server, "narrow:s3cret@");
    assert_ne!(connect(&format!("{url}&durable=true")).await.guarantees().records_survive, Faults::NONE);
    assert!(was_probed(&admin).await, "a declaration has replaced the test of conditional writes");
    assert_eq!(connect(&url).await.guarantees().records_survive, Faults::NONE);
}

#[tokio::test]
#[ignore = "full tier"]
async fn password_is_rotated_without_a_restart() {
    let (mut server, admin) = with_users().await;
    let password = Arc::new(Mutex::new("s3cret/@"));
    let current = password.clone();
    let provider = CredentialsProvider::new(move || {
        ready(Ok::<_, Infallible>(Credentials::from_password(*current.lock().unwrap())))
    });
    let url = url(&server, "readWrite@").parse::<StoreUrl>().unwrap().with_credentials(provider);
    let locks = Locks::builder_of(registry().open(&url, &Clock::system()).await.unwrap()).build();

    // The client learns the new password first. Each restart forces a login.
    sleep(MIN_POOL_AGE).await;
    *password.lock().unwrap() = "new";
    server.restart();
    let before = cycle(&locks, "report").await;
    sleep(MIN_POOL_AGE).await;
    administer(&admin, doc! { "updateUser": "readWrite", "pwd": "new", "writeConcern": { "j": true } }).await;
    server.restart();
    assert!(cycle(&locks, "report").await > before);
}

#[tokio::test]
#[ignore = "full tier"]
async fn tls_checks_both_certificates() {
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str| directory.path().join(name).display().to_string();
    create_ca(directory.path(), "ca", "IP:127.0.0.1", &["server", "client"]);
    create_ca(directory.path(), "other", "IP:127.0.0.1", &[]);
    for role in ["server", "client"] {
        let parts = ["pem", "key"].map(|ending| fs::read(file(&format!("ca-{role}.{ending}"))).unwrap());
        fs::write(file(role), parts.concat()).unwrap();
    }
    let ca = file("ca.pem");
    let client = file("client");
    let server =
        MongoDb::start_with(&["--tlsMode=requireTLS", "--tlsCertificateKeyFile", &file("server"), "--tlsCAFile", &ca]);
    let url = url(&server, "");

    let ours = connect(&format!("{url}&ca={ca}&certificate={client}")).await;
    let theirs = connect(&format!("{url}&tls=true&tlsCAFile={ca}&tlsCertificateKeyFile={client}")).await;
    assert!(cycle(&ours, "report").await < cycle(&theirs, "report").await);

    let untrusted = format!("{url}&ca={}&certificate={client}", file("other.pem"));
    assert_refused(open(&untrusted).await, ErrorKind::Denied, "invalid server certificate");
    assert_refused(open(&url).await, ErrorKind::Unavailable, "tls=true");
    let error = open(&format!("{url}&ca={ca}")).await.err().unwrap();
    assert!(error.to_string().contains("certificate"), "{error}");
}
