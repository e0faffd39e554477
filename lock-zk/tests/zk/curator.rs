//! Interoperation with Curator's `InterProcessMutex`: mutual exclusion, one queue, and increasing tokens.

use lock_testkit::{bounded, equal, eventually};
use std::io::Write as _;

use crate::contender::Contender;
use crate::fixture::{client, locks, nodes, secs, shared_server, start_waiting, unique_name};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn curator_and_our_lock_share_one_fifo_queue() {
    let (zookeeper, name) = (shared_server(), unique_name("fifo"));
    let (locks, client) = (locks(zookeeper.endpoints(), secs(60)).await, client(zookeeper).await);
    let mut curator = Contender::curator();
    let wait_for_entries = async |count: usize| {
        eventually("the queue length", async || equal(nodes(&client, name.as_str()).await.len(), count)).await;
    };
    let first = locks.lock(&name).acquire().await.unwrap();
    curator.send(&format!("acquire a /app/{name}"));
    wait_for_entries(2).await;
    let third = start_waiting(&locks, &name).await;
    wait_for_entries(3).await;
    curator.send(&format!("acquire b /app/{name}"));
    wait_for_entries(4).await;
    assert!(curator.is_quiet(), "Curator acquired the lock while we hold it");

    let mut tokens = vec![first.token_if_any().unwrap().number()];
    first.release().await.unwrap();
    tokens.push(curator.wait_until_held("a"));
    assert!(!third.is_finished(), "we acquired the lock while Curator holds it");
    let by = locks.inspect(&name).await.unwrap().pop().unwrap();
    assert_eq!(by.holder, None, "a foreign holder has a holder ID: {by:?}");
    assert_eq!(by.token.unwrap().number(), tokens[1]);
    assert!(locks.lock(&name).try_acquire().await.unwrap().is_none());

    curator.release("a");
    let third = bounded("our grant", third).await.unwrap().unwrap();
    tokens.push(third.token_if_any().unwrap().number());
    assert!(curator.is_quiet(), "Curator acquired the lock while we hold it");
    third.release().await.unwrap();
    tokens.push(curator.wait_until_held("b"));
    curator.release("b");
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    assert!(nodes(&client, name.as_str()).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn tokens_increase_across_our_lock_and_curator() {
    let (zookeeper, name) = (shared_server(), unique_name("mixed"));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("tokens");
    let locks = locks(zookeeper.endpoints(), secs(60)).await;
    let mut curator = Contender::curator();
    curator.send(&format!("cycles 20 5 /app/{name} {}", file.display()));
    let mut ours = Vec::new();
    for _ in 0..5 {
        let (locks, name, file) = (locks.clone(), name.clone(), file.clone());
        ours.push(tokio::spawn(async move {
            for _ in 0..20 {
                let guard = locks.lock(&name).acquire().await.unwrap();
                let mut tokens = std::fs::File::options().create(true).append(true).open(&file).unwrap();
                writeln!(tokens, "{}", guard.token_if_any().unwrap().number()).unwrap();
                guard.release().await.unwrap();
            }
        }));
    }
    for task in ours {
        bounded("our cycles", task).await.unwrap();
    }
    assert_eq!(curator.read_line(), "done");
    let text = std::fs::read_to_string(&file).unwrap();
    let tokens: Vec<u64> = text.lines().map(|line| line.parse().unwrap()).collect();
    assert_eq!(tokens.len(), 200);
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn breaking_a_foreign_holder_spares_its_successor() {
    let (zookeeper, name) = (shared_server(), unique_name("foreign"));
    let locks = locks(zookeeper.endpoints(), secs(60)).await;
    let mut curator = Contender::curator();
    curator.send(&format!("acquire a /app/{name}"));
    curator.wait_until_held("a");
    let seen = locks.inspect(&name).await.unwrap().pop().unwrap();
    let broken = locks.break_lock(&name, &seen, lock_core::BreakMode::Now).await.unwrap().unwrap();
    let guard = locks.lock(&name).acquire().await.unwrap();
    assert!(guard.token_if_any() > broken.token.as_ref());
    assert!(
        locks.break_lock(&name, &seen, lock_core::BreakMode::Now).await.unwrap().is_none(),
        "a stale break evicted the next holder"
    );
    guard.release().await.unwrap();
}
