//! Operators list, evict and prune waiters.

use std::time::Duration;

use lock_consul::ConsulDriver;
use lock_core::{Attempt, BreakMode, Claim, Contention, ErrorKind, LockStore as _, Registry, Result, Share, Space};
use lock_testkit::{Proxy, eventually};

use crate::fairness::{entries, is_granted};
use crate::fixture::{keys, locks_at, open, port, secs, shared_acl_server, shared_server, store, unique_name};
use crate::privileges;

#[tokio::test(flavor = "multi_thread")]
async fn evicted_waiter_fails_and_no_longer_blocks_others() -> Result<()> {
    let store = store(shared_server().endpoints()).await;
    for share in [Share::Lock, Share::Permit(1.try_into().unwrap())] {
        let name = unique_name(Contention::LONG_ENTRY_MARKER);
        let [holder, evicted, next] = [(); 3].map(|()| Claim::queueing(name.clone(), secs(600)).with_share(share));
        assert!(is_granted(&store, &holder).await && !is_granted(&store, &evicted).await);
        store.release(&holder, Duration::ZERO).await?;
        let Attempt::Held(held) = store.request(&next).await? else { panic!("a waiter was overtaken") };
        assert_eq!((held.by.holder, held.by.waiting), (Some(evicted.holder()), true));
        let stale = store.waiters(&name, share.space()).await?.pop().unwrap();

        assert!(store.break_lock(&name, &held.by, BreakMode::Revoke).await?.is_some_and(|it| it.token.is_none()));
        assert_eq!(store.request(&evicted).await.unwrap_err().kind(), ErrorKind::Contended);
        assert!(is_granted(&store, &next).await);
        assert!(store.break_lock(&name, &stale, BreakMode::Now).await?.is_none());
        assert_eq!(store.inspect(&name, share.space()).await?[0].holder, Some(next.holder()));
        store.release(&evicted, Duration::ZERO).await?;
        assert_eq!(entries(&name), [""; 0]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_waiter_with_a_smaller_limit_does_not_keep_permits_idle() -> Result<()> {
    let ours = locks_at(&shared_server().server(0).endpoint()).await;
    let name = unique_name("idle");
    let _permit = ours.semaphore(&name, 3).acquire().await?;
    let dead = Claim::queueing(name.clone(), secs(600)).with_share(Share::Permit(1.try_into().unwrap()));
    assert!(!is_granted(&store(shared_server().endpoints()).await, &dead).await);
    // Without a call, the ticket would count for a minute.
    ours.semaphore(&name, 3).wait(secs(30)).acquire().await?.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_access_follows_the_tokens_privileges() -> Result<()> {
    let (consul, name) = (shared_acl_server(), unique_name("shown"));
    let place = |rules: &str| format!("{}@{}/app", consul.create_token(rules), consul.server(0).endpoint());
    let ours = locks_at(&place(&privileges::documented())).await;
    let guard = ours.lock(&name).acquire().await?;
    let waiter = tokio::spawn(ours.lock(&name).acquire());
    let reader = locks_at(&place(r#"key_prefix "app/" { policy = "read" }"#)).await;
    eventually("a waiter", async || reader.waiters_in(Space::Locks, &name).await.unwrap().len() == 1).await;

    let rules = format!(
        r#"key "app/%realm" {{ policy = "read" }} key "app/{name}" {{ policy = "write" }}
        session_prefix "" {{ policy = "write" }}"#
    );
    let narrow = open(&format!("consul://{}?response_timeout=10s", place(&rules))).await?;
    assert_eq!(narrow.waiters(&name, Space::Locks).await.unwrap_err().kind(), ErrorKind::Denied);
    let claim = Claim::queueing(name.clone(), secs(60));
    assert!(matches!(narrow.request(&claim).await?, Attempt::Held(_)));
    guard.release().await?;
    waiter.await.unwrap()?.release().await?;
    assert!(matches!(narrow.request(&claim).await?, Attempt::Granted(_)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_removes_only_the_keys_of_dead_waiters() -> Result<()> {
    let (server, prefix) = (shared_server().server(0), unique_name("pruned"));
    let place = format!("{}/{prefix}", server.endpoint());
    let ours = locks_at(&place).await;
    let _guard = ours.lock("live").acquire().await?;
    let _waiter = tokio::spawn(ours.lock("live").acquire());
    eventually("a waiter", async || ours.waiters_in(Space::Locks, "live").await.unwrap().len() == 1).await;
    server.http("PUT", &format!("/v1/kv/{prefix}/data"), r#"{"at":1}"#).unwrap();
    let before = keys(server, &format!("{prefix}/"));
    // The last is the entry of an earlier version.
    for key in ["lock/1", "lock/flag", "permits/2", "3"] {
        server.http("PUT", &format!("/v1/kv/{prefix}/dead/%25waiting/{key}"), r#"{"at":1}"#).unwrap();
    }
    let url = format!("consul://{place}?response_timeout=10s&connect_timeout=10s").parse()?;
    assert_eq!(Registry::new().with(ConsulDriver).prune(&url, None).await?, Some(4));
    assert_eq!(keys(server, &format!("{prefix}/")), before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn withdrawal_fails_until_the_ticket_is_removed() -> Result<()> {
    let proxy = Proxy::to(port(&shared_server().server(0).endpoint()));
    let store = store(vec![format!("127.0.0.1:{}", proxy.port())]).await;
    let name = unique_name(Contention::LONG_ENTRY_MARKER);
    let [holder, waiter] = [(); 2].map(|()| Claim::queueing(name.clone(), secs(600)));
    assert!(is_granted(&store, &holder).await && !is_granted(&store, &waiter).await);

    proxy.cut();
    assert!(store.release(&waiter, Duration::ZERO).await.unwrap_err().is_retryable());
    proxy.forward();
    store.release(&waiter, Duration::ZERO).await?;
    assert_eq!(entries(&name), [""; 0]);
    Ok(())
}
