//! Failures and maintenance of three members, with the default timeouts.

use std::time::Duration;

use lock_core::{ErrorKind, Severity};
use lock_testkit::fixture::{retry, secs};
use lock_testkit::{Cluster as _, Maintenance, MongoDb, Release, Server as _, equal, eventually, wait_until};
use mongodb::bson::doc;
use tokio::task::JoinSet;

use crate::fixture::{LONG_TIMEOUTS, administer, assert_refused, connect, connections_to, cycle, open, open_existing};

const DEFAULT_TTL: Duration = secs(30);
/// For a primary that fails without warning. The store's page recommends more, to leave a margin.
const FAILOVER_TTL: Duration = secs(60);
const STEP_DOWN: &str = r#"{"replSetStepDown": 60}"#;

/// Runs the operation while locks are in use. It gets the index of the primary.
async fn survives(ttl: Duration, operation: impl FnOnce(&mut MongoDb, usize) + Send) {
    let mut set = MongoDb::start(3);
    let primary = set.leader();
    let url = set.url("app") + "?replicaSet=test";
    Maintenance::new(set.ports()).ttl(ttl).run(|| open(&url), || operation(&mut set, primary)).await;
}

fn await_successor(set: &MongoDb, primary: usize) {
    wait_until("another primary", || set.leader() != primary);
}

fn direct_url(set: &MongoDb, index: usize) -> String {
    format!("mongodb://{}/app?directConnection=true", set.endpoints()[index])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_a_killed_primary() {
    survives(FAILOVER_TTL, |set, primary| {
        set.kill(primary);
        await_successor(set, primary);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_a_frozen_primary_and_its_return() {
    let mut set = MongoDb::start(3);
    let primary = set.leader();
    let url = set.url("app") + "?replicaSet=test";
    let ports = set.ports();
    let frozen_port = ports[primary];
    // The scenario would count at the servers, but a frozen one cannot close the sockets of clients that have left.
    let counter = tokio::spawn(async move {
        // Each of three clients can have two pools, with ten connections and three monitors each.
        while ports.iter().map(|&port| connections_to(port)).sum::<usize>() <= 3 * 2 * 13 {
            tokio::time::sleep(secs(1)).await;
        }
    });
    let operation = || {
        set.pause_one(primary);
        await_successor(&set, primary);
        // The other two must manage alone before it returns.
        set.command("app", r#"{"insert": "other", "documents": [{}], "writeConcern": {"w": "majority"}}"#);
        wait_until("only a monitor for each of the three clients", || match connections_to(frozen_port) {
            0..=3 => Ok(()),
            count => Err(count),
        });
        set.resume_one(primary);
    };
    // As on the store's page: the oldest version takes longer to resume writes.
    let ttl = if Release::selected(&[Release::MongoDb50]).is_some() { secs(120) } else { FAILOVER_TTL };
    Maintenance::new([]).ttl(ttl).run(|| open(&url), operation).await;
    assert!(!counter.is_finished(), "the clients had more connections than two full pools each");
    counter.abort();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn handshakes_with_a_frozen_primary_are_closed() {
    let mut set = MongoDb::start(3);
    let primary = set.leader();
    let port = set.ports()[primary];
    // With this timeout, the driver finds the successor long before it gives up on the frozen member.
    let locks = connect(&format!("mongodb://127.0.0.1:{port}/app?connect_timeout=40s")).await;
    set.pause_one(primary);
    let calls: JoinSet<_> = (0..10).map(|number| locks.lock(format!("name-{number}")).try_acquire()).collect();
    calls.join_all().await;
    cycle(&locks, "afterwards").await;
    locks.close().await;
    drop(locks);
    eventually("no connection", async || equal(connections_to(port), 0)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_a_stepdown_and_a_rolling_restart() {
    survives(DEFAULT_TTL, |set, primary| {
        set.command("admin", STEP_DOWN);
        await_successor(set, primary);
        for offset in 0..3 {
            set.stop((primary + offset) % 3);
            set.start_all();
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn write_that_is_rolled_back_grants_nothing() {
    let mut set = MongoDb::start(3);
    let primary = set.leader();
    let secondaries = [(primary + 1) % 3, (primary + 2) % 3];
    let url = set.url("app") + "?w=1&readConcernLevel=local";
    let locks = connect(&url).await;
    let observer = connect(&url).await;
    let before = cycle(&locks, "report").await;
    let on_primary = direct_url(&set, primary);
    let version = async |url: &str| {
        let distinct = doc! { "distinct": "leasehold", "key": "v", "query": { "_id": "report" } };
        administer(url, distinct).await.remove("values").unwrap()
    };
    let committed = version(&on_primary).await;

    for index in secondaries {
        set.kill(index);
    }
    let request = tokio::spawn(locks.lock("report").try_acquire());
    eventually("the write on the primary alone", async || version(&on_primary).await != committed).await;
    assert!(observer.inspect("report").await.unwrap().is_empty());
    let error = request.await.unwrap().unwrap_err();
    assert!(error.may_have_taken_effect(), "{error:?}");

    set.kill(primary);
    for index in secondaries {
        set.start_one(index);
    }
    let guard = retry(|| observer.lock("report").ttl(secs(600)).acquire()).await;
    assert!(guard.token_if_any() > Some(&before));
    set.start_all();
    eventually("the rollback", async || version(&on_primary).await == version(&url).await).await;
    assert!(retry(|| locks.lock("report").try_acquire()).await.is_none());
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn secondary_is_refused_and_a_stopped_one_is_reported() {
    let mut set = MongoDb::start(3);
    let primary = set.leader();
    let secondary = (primary + 1) % 3;
    let direct = format!("{}&{LONG_TIMEOUTS}", direct_url(&set, secondary));
    // Until it has heard of the primary, the error is temporary.
    eventually("the secondary to know its primary", async || {
        administer(&direct_url(&set, secondary), doc! { "hello": 1 }).await.contains_key("primary")
    })
    .await;
    assert_refused(open_existing(&direct).await, ErrorKind::InvalidConfig, "is a secondary");
    // Without `directConnection`, it leads to the primary.
    let seed = format!("mongodb://{}/app?readPreference=secondary", set.endpoints()[secondary]);
    cycle(&connect(&seed).await, "report").await;

    let observer = connect(&direct_url(&set, primary)).await;
    set.command("admin", STEP_DOWN);
    let error = eventually("a refused read", async || observer.inspect("report").await.err()).await;
    assert!(error.is_retryable(), "{error:?}");

    await_successor(&set, primary);
    set.kill(primary);
    let url = format!("{}?{LONG_TIMEOUTS}", set.url("app"));
    let findings = retry(|| open(&url)).await.diagnose().await.unwrap();
    let warned: Vec<_> = findings.iter().filter(|finding| finding.severity != Severity::Info).collect();
    assert!(warned.len() == 1 && warned[0].subject.as_ref() == Some(&set.endpoints()[primary]), "{findings:?}");
}
