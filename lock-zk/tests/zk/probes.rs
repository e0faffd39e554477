//! What a store learns about its servers when it opens, and what happens if a probe fails.

use std::time::Duration;

use lock_conformance::steps::request;
use lock_core::{Attempt, Claim, ErrorKind, Evidence, Fault, Finding, LockStore, Locks, Retention, Severity};
use lock_testkit::ZooKeeper;
use zookeeper_client::{Acl, Acls, AuthId, CreateMode, Permission};

use crate::fixture::{SUPERUSER, administrator, client, for_app, open_url, secs, shared_server, unique_name};

async fn finding(store: &dyn LockStore, code: &str) -> Finding {
    store.diagnose().await.unwrap().into_iter().find(|finding| finding.code == code).expect(code)
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_probe_neither_adds_guarantees_nor_prevents_locking() {
    let zookeeper = ZooKeeper::start_configured(&[], &[SUPERUSER]);
    let (admin, url) = (administrator(&zookeeper).await, format!("zk://app:secret@{}/app", zookeeper.endpoints()[0]));
    admin.create("/app", b"", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
    let allowed = open_url(&url).await.unwrap();
    let unreadable = [Acl::new(Permission::CREATE | Permission::DELETE, AuthId::anyone())];
    for (code, path, acl) in
        [("quorum", "/zookeeper/config", for_app(Permission::WRITE)), ("access", "/app", unreadable)]
    {
        let before = finding(&*allowed, code).await;
        admin.set_acl(path, &acl, None).await.unwrap();
        let denied = open_url(&url).await.unwrap();
        assert_eq!(allowed.guarantees().shortfalls(&denied.guarantees()), [], "{code}");
        // Without its configuration, the server may have followers, for which a short tick would be unsafe.
        assert!(denied.guarantees().limits.shortest_ttl >= Some(secs(12)), "{:?}", denied.guarantees());
        let after = finding(&*denied, code).await;
        assert!(after.severity >= before.severity && after.evidence == Some(Evidence::Unknown), "{before}; {after}");
        Locks::builder_of(denied).build().lock("job").acquire().await.unwrap().release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn durable_false_removes_the_power_loss_guarantee() {
    let url = |query: &str| format!("zk://{}/app?tick=500ms{query}", shared_server().endpoints()[0]);
    let (assumed, declared) = (open_url(&url("")).await.unwrap(), open_url(&url("&durable=true")).await.unwrap());
    assert_eq!(assumed.guarantees(), declared.guarantees());
    assert_eq!(finding(&*declared, "sync").await.evidence, Some(Evidence::Declared));

    let unsynced = open_url(&url("&durable=false")).await.unwrap();
    assert!(!unsynced.guarantees().records_survive.contains(Fault::PowerLoss.into()));
    assert_eq!(finding(&*unsynced, "sync").await.severity, Severity::Warning);
    let claim = Claim::new(unique_name("unsynced"), secs(60));
    let Attempt::Granted(lease) = request(&*unsynced, &claim).await else { panic!("not granted") };
    assert_eq!(lease.retention, Retention::Since(Duration::ZERO), "a quorum would trust this server's memory");
    let error = Locks::builder_of(unsynced).build().for_correctness().unwrap_err();
    assert!(error.kind() == ErrorKind::TooWeak && error.to_string().contains("durable=false"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn raised_min_session_timeout_does_not_imply_a_long_tick() {
    let zookeeper = ZooKeeper::start_stock(1, &["minSessionTimeout=30000"], &[]);
    let locks = Locks::builder_of(open_url(&format!("zk://{}/app", zookeeper.endpoints()[0])).await.unwrap()).build();
    let guard = locks.lock("job").acquire().await.unwrap();
    assert_eq!(guard.ttl(), secs(30));
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn store_opens_with_half_a_second_of_latency() {
    let zookeeper = ZooKeeper::start_stock(1, &[], &[]);
    zookeeper.server(0).proxy().delay(Duration::from_millis(250));
    let store = open_url(&format!("zk://{}/app", zookeeper.proxy_endpoints()[0])).await.unwrap();
    assert_eq!(store.guarantees().limits.shortest_ttl, Some(secs(8)));
    Locks::builder_of(store).build().lock("job").acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn opening_survives_a_closed_connection() {
    let zookeeper = ZooKeeper::start(1);
    let (admin, proxy) = (client(&zookeeper).await, zookeeper.server(0).proxy());
    let (_, prefix) = admin.check_and_watch_stat("/app").await.unwrap();
    proxy.delay(Duration::from_millis(50));
    // ZooKeeper 3.6 closes the connection after a request that it does not know.
    let close = async {
        prefix.changed().await;
        proxy.cut();
        proxy.forward();
    };
    let url = format!("zk://{}/app?tick=500ms&connect_timeout=30s", zookeeper.proxy_endpoints()[0]);
    let (store, ()) = tokio::join!(open_url(&url), close);
    Locks::builder_of(store.unwrap()).build().lock("job").acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn unusual_session_timeouts_do_not_underestimate_the_tick() {
    for (lines, tick) in [(&["tickTime=7000", "maxSessionTimeout=40000"][..], 7), (&["minSessionTimeout=1000"], 2)] {
        let zookeeper = ZooKeeper::start_stock(2, lines, &[]);
        let store = open_url(&format!("zk://{}/app", zookeeper.endpoints().join(","))).await.unwrap();
        assert_eq!(store.guarantees().limits.shortest_ttl, Some(secs(4 * tick)), "{lines:?}");
        Locks::builder_of(store).build().lock("job").acquire().await.unwrap().release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_scheme_opens_the_same_store() {
    let open = async |scheme| open_url(&format!("{scheme}://{}/app", shared_server().endpoints()[0])).await.unwrap();
    assert_eq!(open("zookeeper").await.realm(), open("zk").await.realm());
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_server_keeps_short_leases_with_a_raised_maximum() {
    let store = open_url(&format!("zk://{}/app", shared_server().endpoints()[0])).await.unwrap();
    // An ensemble would get twelve seconds. A slow server gets more than its four ticks.
    assert!(store.guarantees().limits.shortest_ttl.unwrap() < secs(12), "{:?}", store.guarantees());
}
