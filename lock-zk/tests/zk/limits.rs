//! The limits of the servers: session timeouts, and the size of a log record.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::join_all;
use lock_core::{BreakMode, Claim, Clock, ErrorKind, Holder, LockName, LockStore, Locks};
use lock_testkit::{ZooKeeper, bounded, equal, eventually};
use lock_zk::{ZkConfig, ZkStore};
use zookeeper_client::{Acls, CreateMode};

use crate::fixture::{
    client, config, locks, nodes, open_url, secs, session_of, shared_server, shared_server_proxy, through, unique_name,
};

#[tokio::test(flavor = "multi_thread")]
async fn fixed_lease_or_delay_above_the_session_limit_is_refused() {
    let zookeeper = ZooKeeper::start_stock(1, &[], &[]);
    let locks = Locks::builder_of(open_url(&format!("zk://{}/app", zookeeper.endpoints()[0])).await.unwrap()).build();
    let promised = locks.guarantees();
    let held = locks.lock("job").ttl(secs(40)).fixed().acquire().await.unwrap();
    assert_eq!(held.ttl(), secs(40));
    for lock in [locks.lock("job").ttl(secs(1_800)).fixed(), locks.lock("job").lock_delay(secs(60))] {
        let error = lock.wait(secs(1)).acquire().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
        assert!(error.to_string().contains("limit of 40s"), "{error}");
    }
    assert_eq!((promised.limits.shortest_ttl, promised.limits.longest_ttl), (Some(secs(8)), Some(secs(40))));
    assert_eq!(locks.guarantees(), promised);
}

#[tokio::test(flavor = "multi_thread")]
async fn break_is_refused_if_it_cannot_outlast_the_lease() {
    let (name, client) = (unique_name("longer"), client(shared_server()).await);
    let locks = locks(shared_server().endpoints(), secs(30)).await;
    // A holder that was granted ten minutes before maxSessionTimeout was lowered.
    let record = format!(r#"{{"holder":"{}","host":"h","pid":7,"ttl":600000}}"#, Holder::fresh());
    client.mkdir(&format!("/app/{name}"), &CreateMode::Container.with_acls(Acls::anyone_all())).await.unwrap();
    let mode = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
    client.create(&format!("/app/{name}/lock-"), record.as_bytes(), &mode).await.unwrap();
    let (before, seen) = (nodes(&client, name.as_str()).await, locks.inspect(&name).await.unwrap().remove(0));
    let error = locks.break_lock(&name, &seen, BreakMode::Revoke).await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("maxSessionTimeout"), "{error}");
    assert_eq!(nodes(&client, name.as_str()).await, before);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn server_restarts_after_sessions_with_huge_paths_end() {
    let mut zookeeper = ZooKeeper::start(1);
    let (prefix, client) = (format!("/{}", "p".repeat(12_000)), client(&zookeeper).await);
    let store = ZkStore::connect(ZkConfig::new(zookeeper.endpoints(), &prefix), &Clock::system()).await.unwrap();
    // A holder and nine waiters for each name, all requesting a session concurrently.
    let claim = |number: usize| Claim::queueing(LockName::new(format!("job-{}", number % 20)).unwrap(), secs(60));
    let claims: Vec<_> = (0..200).map(claim).collect();
    let request = async |claim| {
        while let Err(error) = store.request(claim).await {
            assert!(error.is_retryable(), "{error}");
        }
    };
    bounded("all requests", join_all(claims.iter().map(request))).await;

    let mut bytes = HashMap::<i64, usize>::new();
    for dir in (0..20).map(|number| format!("{prefix}/job-{number}")) {
        for path in client.list_children(&dir).await.unwrap().iter().map(|node| format!("{dir}/{node}")) {
            *bytes.entry(session_of(&client, &path).await).or_default() += path.len();
        }
    }
    assert!(bytes.values().sum::<usize>() > 2 << 20 && bytes.values().all(|bytes| *bytes < 1 << 20), "{bytes:?}");
    bytes.keys().for_each(|session| zookeeper.end_session(*session));
    zookeeper.kill_all();
    zookeeper.start_all();
    locks(zookeeper.endpoints(), secs(30)).await.lock("job").acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn released_locks_free_space_in_their_session() {
    let (prefix, client) = (format!("/{}", "r".repeat(12_000)), client(shared_server()).await);
    let mut config = config(shared_server().endpoints());
    config.prefix.clone_from(&prefix);
    let store = ZkStore::connect(config, &Clock::system()).await.unwrap();
    let locks = Locks::builder_of(Arc::new(store)).ttl(secs(60)).build();
    for _ in 0..50 {
        locks.lock("job").acquire().await.unwrap().release().await.unwrap();
    }
    assert_eq!(client.list_children(&format!("{prefix}/%sessions")).await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_value_is_refused_without_losing_the_connection() {
    const MIB: usize = 1 << 20;
    let proxy = shared_server_proxy();
    let locks = locks(through(&proxy), secs(60)).await;
    let election = locks.election(unique_name("large"));
    let largest = vec![b'x'; MIB - 4096];
    let leader = election.campaign(&largest).await.unwrap();
    let connections = proxy.attempts();

    let oversized = vec![b'x'; MIB];
    let campaign = locks.election(unique_name("oversized")).try_campaign(&oversized).await;
    for error in [campaign.unwrap_err(), leader.proclaim(&oversized).await.unwrap_err()] {
        assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("1 MiB"), "{error}");
    }
    assert!(election.leader().await.unwrap().unwrap().value == Some(largest), "the value has changed");
    leader.resign().await.unwrap();
    assert_eq!(proxy.attempts(), connections);
}

#[tokio::test(flavor = "multi_thread")]
async fn value_that_outgrows_its_record_is_refused_before_a_long_wait() {
    let zookeeper = ZooKeeper::start_configured(&["maxSessionTimeout=600000"], &[]);
    let election = locks(zookeeper.endpoints(), secs(300)).await.election("large");
    // With this TTL, a candidate that has waited stores its value as JSON numbers.
    let value = vec![b'x'; 300_000];
    let _leader = election.campaign(&value).await.unwrap();
    let error = bounded("the refusal", election.campaign(&value)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
    let client = client(&zookeeper).await;
    eventually("the candidate's withdrawal", async || equal(nodes(&client, "large").await.len(), 1)).await;
}
