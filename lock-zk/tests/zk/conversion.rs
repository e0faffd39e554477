//! Upgrades and downgrades, and their effect on the nodes.

use lock_core::{Attempt, BreakMode, Claim, Converter, LockStore, Share};
use lock_testkit::{bounded, eventually};

use crate::fixture::{
    client, locks, locks_on, nodes, secs, shared_server, shared_server_proxy, start_writing, store, through,
    unique_name,
};

#[tokio::test(flavor = "multi_thread")]
async fn downgrade_keeps_position_and_token() {
    let (name, client) = (unique_name("place"), client(shared_server()).await);
    let locks = locks(shared_server().endpoints(), secs(60)).await;
    let writer = locks.rw_lock(&name).write().await.unwrap();
    let token = writer.token_if_any().unwrap().number();
    let before = nodes(&client, name.as_str()).await.remove(0);
    assert!(before.ends_with("-__WRIT__0000000000"), "{before}");
    let waiter = start_writing(&locks, &name).await;
    let reader = writer.downgrade().await.unwrap();
    let after = nodes(&client, name.as_str()).await.remove(0);
    assert_eq!(after, before.replace("__WRIT__", "held-__READ__"));
    let shown = locks.inspect(&name).await.unwrap().remove(0);
    assert_eq!((shown.share, shown.token.unwrap().number()), (Share::Read, token));
    assert_eq!(reader.token_if_any().unwrap().number(), token);
    reader.renew().await.unwrap();
    reader.release().await.unwrap();
    let next = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
    assert!(next.token_if_any().unwrap().number() > token);
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_does_not_overtake_a_waiting_writer() {
    let name = unique_name("overtaking");
    let locks = locks(shared_server().endpoints(), secs(60)).await;
    let reader = locks.rw_lock(&name).read().await.unwrap();
    let waiter = start_writing(&locks, &name).await;
    let reader = reader.try_upgrade().await.unwrap().unwrap_err();
    assert!(!waiter.is_finished(), "a writer was admitted while a reader holds the lock");
    reader.renew().await.unwrap();
    let token = reader.token_if_any().unwrap().number();
    reader.release().await.unwrap();
    let next = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
    assert!(next.token_if_any().unwrap().number() > token);
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_excludes_concurrent_readers() {
    let name = unique_name("race");
    let inside = std::sync::Arc::new(std::sync::atomic::AtomicI64::new(0));
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..4 {
        let locks = locks(shared_server().endpoints(), secs(60)).await;
        let (name, inside) = (name.clone(), inside.clone());
        tasks.spawn(async move {
            use std::sync::atomic::Ordering::SeqCst;
            let mut upgraded = 0;
            for _ in 0..40 {
                let reader = locks.rw_lock(&name).read().await.unwrap();
                assert!(inside.fetch_add(1, SeqCst) < 1000, "a reader was admitted while a writer holds the lock");
                match reader.try_upgrade().await.unwrap() {
                    Ok(writer) => {
                        assert_eq!(inside.fetch_add(999, SeqCst), 1, "an upgrade succeeded despite other holders");
                        tokio::task::yield_now().await;
                        inside.fetch_sub(1000, SeqCst);
                        upgraded += 1;
                        writer.release().await.unwrap();
                    }
                    Err(reader) => {
                        inside.fetch_sub(1, SeqCst);
                        reader.release().await.unwrap();
                    }
                }
            }
            upgraded
        });
    }
    let mut upgraded = 0;
    while let Some(task) = bounded("the cycles", tasks.join_next()).await {
        upgraded += task.unwrap();
    }
    assert!(upgraded > 0, "no upgrade ever succeeded");
}

#[tokio::test(flavor = "multi_thread")]
async fn conversion_with_lost_reply_is_recovered() {
    let proxy = shared_server_proxy();
    let job = unique_name("job");
    let (ours, client) = (locks(through(&proxy), secs(60)).await, client(shared_server()).await);
    let writer = ours.rw_lock(&job).write().await.unwrap();
    let token = writer.token_if_any().cloned();
    proxy.lose_replies();
    let converting = tokio::spawn(writer.downgrade());
    eventually("the new node", async || nodes(&client, job.as_str()).await[0].contains("__READ__")).await;
    proxy.forward();
    let reader = bounded("the reader", converting).await.unwrap().unwrap();
    assert_eq!(reader.token_if_any().map(|token| token.number()), token.map(|token| token.number()));
    bounded("a renewal", async { while reader.renew().await.is_err() {} }).await;
    reader.release().await.unwrap();

    let reader = ours.rw_lock(&job).read().await.unwrap();
    proxy.lose_replies();
    let converting = tokio::spawn(reader.try_upgrade());
    eventually("the new node", async || nodes(&client, job.as_str()).await[0].contains("__WRIT__")).await;
    // Dropping the future releases whichever share it has.
    converting.abort();
    drop(converting.await);
    proxy.forward();
    eventually("the node's deletion", async || nodes(&client, job.as_str()).await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fence_condition_ends_with_a_conversion() {
    let name = unique_name("condition");
    let store = store(shared_server().endpoints()).await;
    let client = client(shared_server()).await;
    let writer = locks_on(&store, secs(60)).rw_lock(&name).write().await.unwrap();
    let holder = writer.holder();
    let condition = store.fence_condition(&name, holder).await.unwrap().unwrap();
    let reader = writer.downgrade().await.unwrap();
    assert_eq!(client.check_stat(&condition.path).await.unwrap(), None);
    let first = reader.try_upgrade().await.unwrap().unwrap();
    let upgraded = store.fence_condition(&name, holder).await.unwrap().unwrap();
    assert!(upgraded.czxid > condition.czxid);
    assert_eq!(upgraded.czxid.unsigned_abs(), first.token_if_any().unwrap().number());
    let second = first.downgrade().await.unwrap().try_upgrade().await.unwrap().unwrap();
    let again = store.fence_condition(&name, holder).await.unwrap().unwrap();
    assert!(again.path != upgraded.path && client.check_stat(&upgraded.path).await.unwrap().is_none());
    second.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_reader_blocks_writers_but_not_readers() {
    let name = unique_name("revoked");
    let locks = locks(shared_server().endpoints(), secs(4)).await;
    let reader = locks.rw_lock(&name).read().await.unwrap();
    let seen = locks.inspect(&name).await.unwrap().remove(0);
    locks.break_lock(&name, &seen, BreakMode::Revoke).await.unwrap().unwrap();
    let shown = locks.inspect(&name).await.unwrap().remove(0);
    assert!(shown.vacant && shown.share == Share::Read && shown.remaining.is_some(), "{shown:?}");
    assert!(locks.rw_lock(&name).try_write().await.unwrap().is_none());
    assert!(locks.rw_lock(&name).try_read().await.unwrap().is_some());
    bounded("the loss", reader.lost()).await;
    bounded("the end of the block", locks.rw_lock(&name).write()).await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn exclusive_request_is_not_granted_after_a_downgrade() {
    let ours = store(shared_server().endpoints()).await;
    let claim = Claim::queueing(unique_name("again"), secs(60)).with_share(Share::Write);
    let Attempt::Granted(lease) = ours.request(&claim).await.unwrap() else { panic!("not granted") };
    ours.convert(&claim, lease.token.unwrap().number(), Share::Read).await.unwrap().unwrap();
    assert!(matches!(ours.request(&claim).await.unwrap(), Attempt::Held(_)));
}
