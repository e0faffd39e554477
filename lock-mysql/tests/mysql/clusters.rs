//! Galera clusters and replication groups.

use std::io::Write as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use lock_core::{Claim, ErrorKind, LockStore};
use lock_mysql::FenceCondition;
use lock_testkit::{MariaDb, MySqlGroup, equal, eventually};
use sqlx::MySqlPool;

use crate::fixture::{LONG_TTL, codes, grant, init, is_safe, locks, name, open, passes, try_open, warnings};
use crate::queue::serve_in_order;
use crate::runs::keep_record;

fn galera() -> MariaDb {
    const PROVIDER: &str = "/usr/lib/galera/libgalera_smm.so";
    assert!(Path::new(PROVIDER).exists(), "{PROVIDER} is missing; ./test.sh --install --full installs it");
    let provider = format!("--wsrep-provider={PROVIDER}");
    let port = lock_testkit::free_port();
    let listen = format!("--wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:{port}");
    MariaDb::start(&[
        "--wsrep-on=on",
        &provider,
        &listen,
        "--wsrep-cluster-address=gcomm://",
        "--wsrep-node-address=127.0.0.1",
        "--binlog-format=row",
        "--innodb-autoinc-lock-mode=2",
    ])
}

/// Creates the tables and a user without global privileges, and returns its URL for these hosts.
pub(crate) async fn deploy(primary: &MariaDb, hosts: &str) -> String {
    init(&primary.url()).await.unwrap();
    primary.sql("create user app identified by 'secret'; grant all on locks.* to app");
    format!("mysql://app:secret@{hosts}/locks")
}

/// Returns true if the store's fence admits a current holder.
async fn fence_admits(server: &MariaDb, keys: &str) -> bool {
    let store = open(&format!("{}?{keys}", server.url())).await;
    let claim = Claim::new(name(&format!("fenced {keys}")), LONG_TTL);
    let token = grant(&*store, &claim).await;
    let mut transaction = MySqlPool::connect(&server.url()).await.unwrap().begin().await.unwrap();
    passes(&mut transaction, store.fence_condition().check(), &claim, &token).await.unwrap()
}

/// Returns true if the condition that is made without a store admits a current holder.
async fn table_fence_admits(server: &MariaDb, keys: &str) -> bool {
    let store = open(&format!("{}?{keys}", server.url())).await;
    let claim = Claim::new(name("fenced by table"), LONG_TTL);
    let token = grant(&*store, &claim).await;
    server.sql("create user fenced; grant select on locks.* to fenced");
    let url = server.url().replace("root@", "fenced@");
    let mut transaction = MySqlPool::connect(&url).await.unwrap().begin().await.unwrap();
    let fence = FenceCondition::of_table("locks.leasehold").unwrap();
    let is_admitted = passes(&mut transaction, fence.check(), &claim, &token).await.unwrap();
    #[cfg(feature = "sqlx-pool")]
    {
        let holder = lock_core::Sequencer::new(claim.name().clone(), token.clone(), claim.holder());
        let refusal = fence.admit(&mut transaction, holder).await.err().map(|error| error.kind());
        assert_eq!(refusal, (!is_admitted).then_some(ErrorKind::InvalidConfig));
    }
    assert!(passes(&mut transaction, fence.with_single_writer().check(), &claim, &token).await.unwrap());
    is_admitted
}

/// Checks that entering the fence again with the same token is replicated, and so can conflict with a later
/// holder on another member. `position` shows how far the cluster's log is.
fn assert_entering_is_replicated(server: &MariaDb, position: &str) {
    let mut client = server.client().stdin(Stdio::piped()).spawn().unwrap();
    client.stdin.take().unwrap().write_all(lock_mysql::FENCE_SQL.as_bytes()).unwrap();
    assert!(client.wait().unwrap().success());
    let enter = || server.sql(&format!("begin; call enter_fence('job', 'x.7.r'); commit; {position}"));
    assert_ne!(enter(), enter());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fence_of_a_table_admits_the_holder_on_a_single_server() {
    let server = MariaDb::start(&[]);
    init(&server.url()).await.unwrap();
    assert!(table_fence_admits(&server, "mode=rows").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn a_single_primary_group_has_a_fence_and_keeps_run_records() {
    let group = MySqlGroup::start(1, &[]);
    let url = deploy(group.primary(), &group.hosts()).await;
    assert!(table_fence_admits(group.primary(), "mode=rows").await);
    keep_record(&*open(&url).await, "nightly").await;
    serve_in_order(&*open(&url).await, group.primary()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn galera_grants_locks_but_is_refused_for_correctness() {
    let server = galera();
    init(&server.url()).await.unwrap();
    let store = open(&server.url()).await;
    assert!(!is_safe(&*store));
    let found = warnings(&*store).await;
    assert!(codes(&found) == ["replica"] && found[0].text.contains("Galera"), "{found:?}");
    let guard = locks(&store).lock("job").acquire().await.unwrap();
    assert!(locks(&store).lock("job").try_acquire().await.unwrap().is_none());
    guard.release().await.unwrap();
    assert!(!fence_admits(&server, "mode=rows").await);
    assert!(fence_admits(&server, "failover=synchronous").await);
    assert!(!table_fence_admits(&server, "mode=rows").await);
    assert_entering_is_replicated(&server, "show status like 'wsrep_last_committed'");
    keep_record(&*store, "nightly").await;
    serve_in_order(&*store, &server).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn a_galera_node_outside_the_primary_component_is_skipped() {
    let (outside, healthy) = (galera(), MariaDb::start(&[]));
    init(&outside.url()).await.unwrap();
    init(&healthy.url()).await.unwrap();
    let url = format!("mysql://root@127.0.0.1:{},127.0.0.1:{}/locks", outside.port(), healthy.port());
    let earlier = open(&url).await;
    outside.sql("set global wsrep_cluster_address = ''");
    eventually("the node to leave its cluster", async || {
        outside.sql("show status like 'wsrep_ready'").ends_with("OFF")
    })
    .await;
    for (one, store) in [("a", try_open(&url).await.unwrap()), ("b", earlier)] {
        grant(&*store, &Claim::new(name(one), LONG_TTL)).await;
    }
    assert_eq!(healthy.sql("select count(*) from leasehold"), "2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn a_restarted_member_grants_nothing_outside_its_group() {
    let mut group = MySqlGroup::start(1, &[]);
    let url = format!("{}?failover=synchronous&connect_timeout=2s", deploy(group.primary(), &group.hosts()).await);
    let earlier = open(&url).await;
    assert!(is_safe(&*earlier));
    group.member(0).restart();
    assert_eq!(group.member(0).sql("select @@read_only"), "0");
    let error = try_open(&url).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains("group"), "{error}");
    assert!(earlier.request(&Claim::new(name("job"), LONG_TTL)).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn a_primary_without_a_majority_is_skipped_and_reports_no_holder() {
    let (mut group, healthy) = (MySqlGroup::start(2, &[]), MariaDb::start(&[]));
    let ports = group.ports();
    let url = deploy(group.primary(), &format!("127.0.0.1:{}", ports[0])).await;
    let both = deploy(&healthy, &format!("127.0.0.1:{},127.0.0.1:{}", ports[0], healthy.port())).await;
    let alone = open(&format!("{url}?connect_timeout=2s&response_timeout=3s")).await;
    let first = Claim::new(name("job"), LONG_TTL);
    grant(&*alone, &first).await;
    alone.release(&first, Duration::ZERO).await.unwrap();
    group.member(1).kill();
    for _ in 0..2 {
        assert!(alone.request(&Claim::new(name("job"), LONG_TTL)).await.unwrap_err().is_retryable());
    }
    let states = "select member_state from performance_schema.replication_group_members";
    eventually("the loss of the majority", async || group.member(0).sql(states).contains("UNREACHABLE")).await;
    let store = try_open(&both).await.unwrap();
    grant(&*store, &Claim::new(name("job"), LONG_TTL)).await;
    assert_eq!(healthy.sql("select state from leasehold"), "held");
    assert!(codes(&warnings(&*store).await).contains(&"quorum"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn a_multi_primary_group_gives_no_fence() {
    let mut group = MySqlGroup::start(1, &["--group-replication-single-primary-mode=off"]);
    let server = group.member(0);
    let is_refused = async |keys: &str| {
        let error = init(&format!("{}?{keys}", server.url())).await.err();
        error.is_some_and(|error| {
            error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("multi-primary")
        })
    };
    assert!(is_refused("mode=rows").await && is_refused("failover=synchronous").await);
    assert!(!is_refused("failover=asynchronous").await);
    assert!(!fence_admits(server, "failover=asynchronous").await);
    assert!(!table_fence_admits(server, "failover=asynchronous").await);
    assert_entering_is_replicated(server, "select @@global.gtid_executed");
    server.sql("create user app; grant all on locks.* to app");
    keep_record(&*open(&format!("{}?failover=asynchronous", server.url().replace("root@", "app@"))).await, "job").await;
    server.sql(
        "stop group_replication; set global group_replication_enforce_update_everywhere_checks = on;
         set global group_replication_bootstrap_group = on; start group_replication",
    );
    eventually("a writable member", async || equal(server.sql("select @@read_only"), "0")).await;
    assert!(is_refused("failover=asynchronous").await);
}
