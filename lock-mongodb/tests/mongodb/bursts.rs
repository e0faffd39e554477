//! Simultaneous calls, whose reads and writes share commands.

use std::time::Duration;

use lock_core::{LockGuard, Locks, Result};
use lock_testkit::fixture::{LONG_TTL, secs};
use lock_testkit::{MongoDb, Proxy, Server as _};
use mongodb::bson::doc;
use tokio::task::JoinSet;

use crate::fixture::{FAIL_POINTS, LONG_TIMEOUTS, administer, connect, open, shared_server};

/// Makes the calls of a burst overlap, even on a busy machine.
const LONG_DELAY: Duration = Duration::from_millis(100);

/// Connects through a proxy, with timeouts for a busy machine.
async fn connect_through(proxy: &Proxy, database: &str) -> Locks {
    let url = format!("mongodb://127.0.0.1:{}/{database}?{LONG_TIMEOUTS}", proxy.port());
    Locks::builder_of(open(&url).await.unwrap()).ttl(LONG_TTL).call_timeout(secs(120)).build()
}

/// How often the server has run these commands.
async fn commands(server: &MongoDb, names: &[&str]) -> i64 {
    let status = administer(&server.url("admin"), doc! { "serverStatus": 1 }).await;
    let counters = status.get_document("metrics").unwrap().get_document("commands").unwrap();
    names.iter().map(|name| counters.get_document(name).unwrap().get_i64("total").unwrap()).sum()
}

/// Tries this many names at once, and returns the results in their order.
async fn try_names(locks: &Locks, names: i64) -> Vec<Result<Option<LockGuard>>> {
    let tries: Vec<_> = (0..names).map(|at| tokio::spawn(locks.lock(format!("order-{at}")).try_acquire())).collect();
    let mut results = Vec::new();
    for tried in tries {
        results.push(tried.await.unwrap());
    }
    results
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_and_writes_of_a_burst_share_commands() {
    const NAMES: i64 = 200;
    let server = MongoDb::start(1);
    let proxy = Proxy::to(server.ports()[0]);
    let locks = connect_through(&proxy, "burst").await;
    proxy.delay(LONG_DELAY);
    let results = try_names(&locks, NAMES).await;
    assert!(results.iter().all(|result| matches!(result, Ok(Some(_)))), "{results:?}");
    // Each new name reads its holders, its queue and the realm.
    let reads = commands(&server, &["aggregate"]).await;
    assert!((1..NAMES).contains(&reads), "{reads} queries for {NAMES} names");
    // It is then created, and granted.
    let writes = commands(&server, &["findAndModify", "update"]).await;
    assert!((1..NAMES * 3 / 2).contains(&writes), "{writes} commands for {} writes", NAMES * 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_name_of_two_racing_bursts_has_one_holder() {
    let proxy = Proxy::to(shared_server().ports()[0]);
    let (first, second) = (connect_through(&proxy, "racing").await, connect_through(&proxy, "racing").await);
    proxy.delay(LONG_DELAY);
    let (of_first, of_second) = tokio::join!(try_names(&first, 60), try_names(&second, 60));
    for results in of_first.iter().zip(&of_second) {
        assert!(matches!(results, (Ok(Some(_)), Ok(None)) | (Ok(None), Ok(Some(_)))), "{results:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn missed_write_concern_grants_nothing_in_a_burst() {
    let server = MongoDb::start_with(&FAIL_POINTS);
    let proxy = Proxy::to(server.ports()[0]);
    let locks = connect_through(&proxy, "unconfirmed").await;
    // With existing records, the first write of each try is its grant.
    for result in try_names(&locks, 40).await {
        result.unwrap().unwrap().release().await.unwrap();
    }
    proxy.delay(LONG_DELAY);
    let failure = doc! { "code": 64, "errmsg": "waiting for replication timed out" };
    let data = doc! { "failCommands": ["findAndModify", "update"], "writeConcernError": failure };
    administer(&server.url("admin"), doc! { "configureFailPoint": "failCommand", "mode": "alwaysOn", "data": data })
        .await;
    for result in try_names(&locks, 40).await {
        assert!(result.as_ref().is_err_and(|error| error.may_have_taken_effect()), "{result:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_of_a_burst_gets_its_own_record() {
    let admin = shared_server().url("mixed");
    let holder = connect(&format!("{admin}?{LONG_TIMEOUTS}")).await;
    let mut held = Vec::new();
    for number in 0..10 {
        held.push(holder.lock(format!("held-{number}")).acquire().await.unwrap());
    }
    let foreign: Vec<_> = (0..10).map(|number| doc! { "_id": format!("foreign-{number}") }).collect();
    administer(&admin, doc! { "insert": "leasehold", "documents": foreign }).await;

    let proxy = Proxy::to(shared_server().ports()[0]);
    let locks = connect_through(&proxy, "mixed").await;
    proxy.delay(Duration::from_millis(10));
    let mut calls = JoinSet::new();
    for number in 0..10 {
        let [held, free, foreign] = ["held", "free", "foreign"].map(|kind| locks.lock(format!("{kind}-{number}")));
        calls.spawn(async move {
            let (held, free, foreign) = tokio::join!(held.try_acquire(), free.try_acquire(), foreign.try_acquire());
            assert!(held.unwrap().is_none());
            free.unwrap().unwrap().release().await.unwrap();
            let error = foreign.unwrap_err().to_string();
            assert!(error.contains(&format!("\"foreign-{number}\"")), "{error}");
        });
    }
    calls.join_all().await;
}
