//! Simultaneous calls, whose reads share queries.

use std::time::Duration;

use lock_core::Locks;
use lock_testkit::fixture::{LONG_TTL, secs};
use lock_testkit::{Proxy, Server as _};
use mongodb::bson::doc;
use tokio::task::JoinSet;

use crate::fixture::{LONG_TIMEOUTS, administer, connect, open, shared_server};

/// Connects through a proxy, with timeouts for a busy machine.
async fn connect_through(proxy: &Proxy, database: &str) -> Locks {
    let url = format!("mongodb://127.0.0.1:{}/{database}?{LONG_TIMEOUTS}", proxy.port());
    Locks::builder_of(open(&url).await.unwrap()).ttl(LONG_TTL).call_timeout(secs(120)).build()
}

/// The server's count of the queries on the store's collection.
async fn queries(database: &str) -> i64 {
    let pipeline = [doc! { "$collStats": { "latencyStats": {} } }];
    let command = doc! { "aggregate": "leasehold", "pipeline": pipeline.to_vec(), "cursor": {} };
    let reply = administer(&shared_server().url(database), command).await;
    let rows = reply.get_document("cursor").unwrap().get_array("firstBatch").unwrap();
    let statistics = rows[0].as_document().unwrap().get_document("latencyStats").unwrap();
    statistics.get_document("reads").unwrap().get_i64("ops").unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn burst_takes_fewer_queries_than_names() {
    const NAMES: i64 = 200;
    let proxy = Proxy::to(shared_server().ports()[0]);
    let locks = connect_through(&proxy, "burst").await;
    proxy.delay(Duration::from_millis(10));
    let before = queries("burst").await;
    let tries: JoinSet<_> = (0..NAMES).map(|number| locks.lock(format!("order-{number}")).try_acquire()).collect();
    let guards: Vec<_> = tries.join_all().await.into_iter().map(|tried| tried.unwrap().unwrap()).collect();
    // Each new name reads its holders, its queue and the realm.
    let count = queries("burst").await - before;
    assert!((1..NAMES).contains(&count), "{count} queries for {} names", guards.len());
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
