//! Logins, certificates, and hostile names.

use std::path::Path;
use std::time::Duration;

use lock_core::{BreakMode, Claim, ErrorKind, LockStore, ReleaseOutcome, RenewalBatch, RenewalOutcome, Space};
use lock_redis::RedisStore;
use lock_testkit::fixture::openssl;
use lock_testkit::{RedisCluster, RedisServer, until};

use crate::fixture::{LONG_TTL, codes, grant, locks, name, open, server, try_open, warnings};

pub(crate) const PASSWORD: &str = "hunter2-correct-horse";

/// The manual's grant, without the privileges that its table calls removable. The store then has no guarantees.
fn minimal_privileges() -> Vec<&'static str> {
    let page = include_str!("../../../docs/stores/redis.md");
    let rules = page.lines().find_map(|line| line.strip_prefix("ACL SETUSER app on >password "));
    let mut privileges: Vec<_> = rules.expect("the page creates a user").split(' ').collect();
    for row in page.lines().filter(|line| line.starts_with("| `+")) {
        let removable = row.split('`').nth(1).unwrap().replace("\\|", "|");
        privileges.retain(|privilege| removable.split(' ').all(|other| other != *privilege));
    }
    privileges
}

pub(crate) fn add_user(server: &RedisServer, extra: &[&str]) {
    let password = format!(">{PASSWORD}");
    let mut words = vec!["ACL", "SETUSER", "app", "reset", "on", &password];
    words.extend(minimal_privileges());
    words.extend(extra);
    assert_eq!(server.cli(&words), "OK");
}

fn with_user(extra: &[&str]) -> (RedisServer, String) {
    let server = server();
    add_user(&server, extra);
    let url = format!("redis://app:{PASSWORD}@127.0.0.1:{}", server.port());
    (server, url)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn minimal_privileges_allow_all_lock_operations() {
    let (server, url) = with_user(&[]);
    let (a, b) = (open(&url).await, open(&url).await);
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(&a, &claim).await;
    let batch = RenewalBatch::new(&lock_core::Clock::system(), [claim.clone()]);
    a.renew(&batch).await.unwrap();
    assert!(matches!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::HeldFor(_))));
    let waiter = tokio::spawn(locks(&b).lock("job").wait(LONG_TTL).acquire());
    until("a waiter", || server.cli(&["PUBSUB", "CHANNELS"]).contains("lock:job").then_some(()));
    a.release(&claim, Duration::ZERO).await.unwrap();
    let guard = tokio::time::timeout(lock_testkit::WAIT_TIMEOUT, waiter).await.unwrap().unwrap().unwrap();
    assert_eq!(a.list(Space::Locks, None, 10).await.unwrap().len(), 1);
    let seen = a.inspect(&name("job"), Space::Locks).await.unwrap().pop().unwrap();
    assert!(a.break_lock(&name("job"), &seen, BreakMode::Revoke).await.unwrap().is_some());
    assert!(guard.renew().await.is_err());
    a.new_realm().await.unwrap();
    // This user may not run `INFO` or `CONFIG`, so the store has no guarantees.
    assert!(a.guarantees().records_survive.is_empty());
    let warnings = warnings(&a).await;
    assert_eq!(codes(&warnings), ["role", "maxmemory-policy", "persistence", "replicas", "memory", "queue"]);
    let (queue, probes) = warnings.split_last().unwrap();
    assert!(probes.iter().all(|finding| finding.text.contains("may not run")), "{warnings:?}");
    assert!(queue.text.contains("grant +time"), "{queue:?}");
    let (_with, url) = with_user(&["+info", "+config|get", "+role"]);
    assert_eq!(open(&url).await.guarantees().shortfalls(&lock_core::Guarantees::FOR_CORRECTNESS), []);
}

/// Requests, renews, lists and releases.
async fn exercise(store: &RedisStore) {
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(store, &claim).await;
    let batch = RenewalBatch::new(&lock_core::Clock::system(), [claim.clone()]);
    store.renew(&batch).await.unwrap();
    assert!(matches!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::HeldFor(_))));
    assert_eq!(store.list(Space::Locks, None, 10).await.unwrap().len(), 1);
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_needs_one_more_privilege() {
    let (server, url) = with_user(&["+wait"]);
    let _replica = RedisServer::replica_of(&server, &[]);
    exercise(&*open(&format!("{url}?wait=1&wait_timeout=20s")).await).await;
    add_user(&server, &[]);
    let store = open(&format!("{url}?wait=1&wait_timeout=20s")).await;
    let error = store.request(&Claim::new(name("job"), LONG_TTL)).await.err().unwrap();
    assert!(!error.may_have_taken_effect() && error.to_string().contains("permission denied"), "{error}");
    assert!(store.inspect(&name("job"), Space::Locks).await.unwrap().is_empty(), "the lease should have been released");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_needs_two_more_privileges() {
    let mut cluster = RedisCluster::start_without_replicas(&[]);
    for server in cluster.servers() {
        add_user(server, &["+cluster|slots", "+asking"]);
    }
    let store = open(&cluster.url().replace("://", &format!("://app:{PASSWORD}@"))).await;
    exercise(&store).await;
    // They also suffice to follow a slot migration.
    let moved = Claim::new(name("job"), LONG_TTL);
    grant(&store, &moved).await;
    let moving = cluster.start_slot_migration(cluster.slot_of("lock:job"));
    moving.move_key("lock:job");
    assert_eq!(store.release(&moved, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    moving.finish();
    exercise(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forbidden_prefix_is_denied() {
    let (_server, url) = with_user(&[]);
    let other = open(&format!("{url}?prefix=lock:")).await;
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(&other, &claim).await;
    let denied = try_open(&format!("{url}?prefix=other:")).await.err().unwrap();
    assert_eq!(denied.kind(), ErrorKind::Denied, "{denied}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_and_debug_hide_passwords() {
    let (_server, url) = with_user(&[]);
    let store = open(&url).await;
    assert!(!format!("{store:?}").contains(PASSWORD), "{store:?}");
    let wrong = url.replace(PASSWORD, "hunter2-wrong");
    let old = url.replace("app:", "nobody:");
    for url in [wrong, old] {
        let error = try_open(&url).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
        assert!(!format!("{error:?} {error}").contains("hunter2"), "{error:?}");
    }
    let needs = RedisServer::start(&["--requirepass", PASSWORD]);
    assert_eq!(try_open(&needs.url()).await.err().unwrap().kind(), ErrorKind::Denied);
    open(&format!("redis://:{PASSWORD}@127.0.0.1:{}", needs.port())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_names_are_harmless() {
    let server = server();
    let store = open(&server.url()).await;
    for text in ["'; return redis.call('FLUSHALL') --", "\"]]) redis.call('FLUSHALL')", "* MATCH *", "{", "}{", "a}{b"]
    {
        let claim = Claim::new(name(text), LONG_TTL);
        grant(&store, &claim).await;
        assert_eq!(
            store.inspect(claim.name(), Space::Locks).await.unwrap().pop().unwrap().holder,
            Some(claim.holder()),
            "{text}"
        );
    }
    assert_eq!(store.list(Space::Locks, None, 100).await.unwrap().len(), 6);
    // Values that another program wrote.
    for value in ["", ".", "x.y.z", "0123456789abcdef0123456789abcdef.99999999999999999999999.", "\u{fffd}"] {
        server.cli(&["SET", "lock:odd", value, "PX", "600000"]);
        let by = store.inspect(&name("odd"), Space::Locks).await.unwrap().pop().expect("the lock should be held");
        assert_eq!(by.holder, None, "{value}");
    }
    server.cli(&["SET", "lock:odd", "0123456789abcdef0123456789abcdef.9223372036854775807", "PX", "600000"]);
    drop(store.request(&Claim::new(name("odd"), LONG_TTL)).await.unwrap());
    let by = store.inspect(&name("odd"), Space::Locks).await.unwrap().pop().unwrap();
    assert!(store.break_lock(&name("odd"), &by, BreakMode::Now).await.unwrap().is_some());
    assert!(
        grant(&store, &Claim::new(name("fine"), LONG_TTL)).await.number() < 1_000,
        "a foreign value raised the counter"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forged_token_does_not_raise_the_counter() {
    let server = server();
    let store = open(&server.url()).await;
    grant(&store, &Claim::new(name("first"), LONG_TTL)).await;
    for forged in ["9007199254740991", "1700000000000", "4000000000000000"] {
        let value = format!("0123456789abcdef0123456789abcdef.{forged}");
        server.cli(&["SET", "lock:forged", &value, "PX", "600000"]);
        drop(store.request(&Claim::new(name("forged"), LONG_TTL)).await.unwrap());
        let claim = Claim::new(name("fine"), LONG_TTL);
        assert!(grant(&store, &claim).await.number() < 1_000, "seeing {forged} raised the counter");
        store.release(&claim, Duration::ZERO).await.unwrap();
        let by = store.inspect(&name("forged"), Space::Locks).await.unwrap().pop().unwrap();
        let broken = store.break_lock(&name("forged"), &by, BreakMode::Now).await.unwrap().unwrap();
        assert!(broken.token.unwrap().number() < 1_000, "breaking {forged} raised the counter");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unix_socket_and_database_number_are_used() {
    let server = RedisServer::start(&["--unixsocket", "redis.sock", "--unixsocketperm", "700"]);
    let store = open(&format!("redis+unix://{}?database=3", server.folder().join("redis.sock").display())).await;
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(&store, &claim).await;
    assert_eq!(server.cli(&["-n", "3", "EXISTS", "lock:job"]), "1");
    assert_eq!(server.cli(&["DBSIZE"]), "0");
}

/// Creates a CA, and certificates issued by it.
fn create_ca(dir: &Path, names: &[(&str, &str)]) {
    openssl(dir, "req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -subj /CN=authority -days 2");
    for (file, host) in names {
        std::fs::write(dir.join("ext"), format!("subjectAltName={host}")).unwrap();
        openssl(dir, &format!("req -newkey rsa:2048 -nodes -keyout {file}.key -out {file}.csr -subj /CN={file}"));
        openssl(
            dir,
            &format!(
                "x509 -req -in {file}.csr -CA ca.pem -CAkey ca.key -CAcreateserial -out {file}.pem -days 2 -extfile ext"
            ),
        );
    }
}

/// Starts a server that presents `certificate` and requires client certificates. Also returns its URL.
fn start_with_tls(dir: &Path, certificate: &str) -> (RedisServer, String) {
    let file = |name: &str| dir.join(name).display().to_string();
    let port = lock_testkit::free_port();
    let server = RedisServer::start(&[
        "--tls-port",
        &port.to_string(),
        "--tls-cert-file",
        &file(&format!("{certificate}.pem")),
        "--tls-key-file",
        &file(&format!("{certificate}.key")),
        "--tls-ca-cert-file",
        &file("ca.pem"),
    ]);
    (server, format!("rediss://127.0.0.1:{port}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_trusts_only_the_configured_ca() {
    let (ours, theirs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    create_ca(
        ours.path(),
        &[("server", "IP:127.0.0.1"), ("wrong", "DNS:elsewhere.test"), ("client", "DNS:client.test")],
    );
    create_ca(theirs.path(), &[]);
    let file = |name: &str| ours.path().join(name).display().to_string();
    let (server, url) = start_with_tls(ours.path(), "server");
    let (ca, certificate, key) = (file("ca.pem"), file("client.pem"), file("client.key"));
    let whole = format!("{url}?ca={ca}&certificate={certificate}&key={key}");
    grant(&*open(&whole).await, &Claim::new(name("job"), LONG_TTL)).await;
    let other_ca = theirs.path().join("ca.pem").display().to_string();
    for refused in [
        format!("{url}?ca={other_ca}&certificate={certificate}&key={key}"),
        format!("{url}?ca={ca}"),
        format!("{url}?certificate={certificate}&key={key}"),
        // A plain-text port.
        format!("rediss://127.0.0.1:{}?ca={ca}", server.port()),
    ] {
        // A server that never completes the handshake is abandoned after the timeout.
        let refused = format!("{refused}&connect_timeout=2s");
        assert!(try_open(&refused).await.is_err(), "{refused}");
    }
    let (_wrong, url) = start_with_tls(ours.path(), "wrong");
    assert!(try_open(&format!("{url}?ca={ca}&certificate={certificate}&key={key}")).await.is_err());
    let missing = try_open(&format!("{url}?ca=/nowhere/ca.pem")).await.err().unwrap();
    assert_eq!(missing.kind(), ErrorKind::InvalidConfig);
    // A rejection by either side is `Denied`, which is not retryable.
    let (_server, of_server) = start_with_tls(ours.path(), "server");
    for refused in [
        format!("{of_server}?ca={other_ca}&certificate={certificate}&key={key}"),
        format!("{of_server}?ca={ca}"),
        format!("{url}?ca={ca}&certificate={certificate}&key={key}"),
    ] {
        let error = try_open(&refused).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Denied, "{refused}: {error}");
        assert!(error.to_string().contains("certificate"), "{refused}: {error}");
    }
    // Files with the wrong kind of content.
    std::fs::write(ours.path().join("empty.pem"), "no certificate and no key\n").unwrap();
    let empty = file("empty.pem");
    for files in [
        format!("ca={empty}"),
        format!("ca={key}"),
        format!("ca={ca}&certificate={empty}&key={key}"),
        format!("ca={ca}&certificate={certificate}&key={empty}"),
    ] {
        let error = try_open(&format!("{url}?{files}")).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{files}: {error}");
        assert!(error.to_string().contains(".pem") || error.to_string().contains(".key"), "{files}: {error}");
    }
}
