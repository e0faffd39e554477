//! The collection's settings and documents.

use std::time::Duration;

use lock_core::{ErrorKind, Locks, Severity};
use lock_testkit::Release;
use mongodb::bson::doc;

use crate::fixture::{
    LONG_TIMEOUTS, administer, assert_refused, connect, cycle, open, open_existing, registry, shared_server, was_probed,
};

/// The URLs of a database, for the administrator and for the store.
fn urls(database: &str) -> (String, String) {
    let admin = shared_server().url(database);
    let store = format!("{admin}?{LONG_TIMEOUTS}");
    (admin, store)
}

#[tokio::test]
async fn collection_that_breaks_exclusion_is_refused() {
    let (admin, url) = urls("refused");
    let ttl_index = doc! { "key": { "at": 1 }, "name": "expiry", "expireAfterSeconds": 1 };
    for (command, problem) in [
        (doc! { "create": "capped", "capped": true, "size": 4096 }, "is capped"),
        (doc! { "create": "collated", "collation": { "locale": "en", "numericOrdering": true } }, "has a collation"),
        (doc! { "create": "view", "viewOn": "other", "pipeline": [] }, "is a view"),
        (doc! { "createIndexes": "expiring", "indexes": [ttl_index] }, "has the TTL index \"expiry\""),
    ] {
        let url = format!("{url}&collection={}", command.values().next().unwrap().as_str().unwrap());
        administer(&admin, command).await;
        let error = assert_refused(open(&url).await, ErrorKind::InvalidConfig, problem);
        assert!(error.to_string().contains("collection=NAME"), "{error}");
        assert_refused(open_existing(&url).await, ErrorKind::InvalidConfig, problem);
    }
}

#[tokio::test]
async fn diagnosis_finds_a_later_change_of_the_collection() {
    let (admin, url) = urls("changed");
    let store = open(&url).await.unwrap();
    let index = doc! { "key": { "at": 1 }, "name": "expiry", "expireAfterSeconds": 1 };
    administer(&admin, doc! { "createIndexes": "leasehold", "indexes": [index] }).await;
    let findings = store.diagnose().await.unwrap();
    let errors: Vec<_> = findings.iter().filter(|finding| finding.severity == Severity::Error).collect();
    assert!(errors.len() == 1 && errors[0].code == "collection", "{findings:?}");
}

#[tokio::test]
async fn inspecting_an_unused_store_creates_nothing() {
    let (admin, url) = urls("unused");
    let store = open_existing(&url).await.unwrap();
    assert_eq!(store.realm().as_str(), "mongodb:unused");
    store.diagnose().await.unwrap();
    assert!(Locks::builder_of(store).build().list_all().await.unwrap().locks.is_empty());
    let listing = administer(&admin, doc! { "listCollections": 1 }).await;
    assert!(listing.get_document("cursor").unwrap().get_array("firstBatch").unwrap().is_empty(), "{listing}");
}

#[tokio::test]
async fn wired_tiger_is_not_probed_whatever_the_url_declares() {
    let (admin, url) = urls("unprobed");
    if Release::selected(&[Release::MongoDb50]).is_some() {
        // This release has a second storage engine, so only an existing collection shows which one it uses.
        administer(&admin, doc! { "create": "leasehold" }).await;
    }
    for declaration in ["", "&durable=true", "&durable=false"] {
        let url = format!("{url}{declaration}");
        for store in [open_existing(&url).await.unwrap(), open(&url).await.unwrap()] {
            let locks = Locks::builder_of(store).build();
            cycle(&locks, "report").await;
            locks.diagnose().await.unwrap();
            assert!(!was_probed(&admin).await, "{url}");
        }
    }
}

#[tokio::test]
async fn foreign_document_is_neither_replaced_nor_listed() {
    let (admin, url) = urls("foreign");
    let foreign = doc! { "_id": "report", "lockedBy": "another library" };
    administer(&admin, doc! { "insert": "leasehold", "documents": [foreign.clone(), { "_id": 7 }] }).await;
    let locks = connect(&url).await;
    let error = locks.lock("report").try_acquire().await.unwrap_err();
    assert!(error.to_string().contains("is not leasehold's"), "{error}");
    assert!(locks.list_all().await.unwrap().locks.is_empty());
    assert_eq!(administer(&admin, doc! { "count": "leasehold", "query": foreign }).await.get_i32("n").unwrap(), 1);
}

#[tokio::test]
async fn pruning_spares_held_and_recent_names_and_keeps_tokens_rising() {
    let (admin, url) = urls("pruned");
    let locks = connect(&url).await;
    let before = cycle(&locks, "old").await;
    let held = locks.lock("held").acquire().await.unwrap();
    let age = doc! { "q": {}, "u": { "$inc": { "at": -3_600_000_i64 } }, "multi": true };
    administer(&admin, doc! { "update": "leasehold", "updates": [age] }).await;
    cycle(&locks, "recent").await;

    assert_eq!(registry().prune(&url.parse().unwrap(), Some(Duration::ZERO)).await.unwrap(), Some(1));
    let newcomer = connect(&url).await;
    assert!(newcomer.lock("held").try_acquire().await.unwrap().is_none());
    let after = cycle(&newcomer, "old").await;
    assert!(after > before, "{after} follows {before}");
    held.release().await.unwrap();
}

#[tokio::test]
async fn listing_continues_after_a_full_page() {
    let (admin, url) = urls("paged");
    // Queue records, which a listing reads but does not decode.
    let filler: Vec<_> = (0..6000).map(|at| doc! { "_id": format!("lh-queue.{at}"), "v": "", "body": "" }).collect();
    administer(&admin, doc! { "insert": "leasehold", "documents": filler }).await;
    let locks = connect(&url).await;
    let _first = locks.lock("a").acquire().await.unwrap();
    let _last = locks.lock("z").acquire().await.unwrap();
    assert_eq!(locks.list_all().await.unwrap().locks.len(), 2);
}
