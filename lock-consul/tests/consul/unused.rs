//! The documents of semaphores that nobody holds are deleted.

use std::time::Duration;

use lock_consul::ConsulDriver;
use lock_core::{LockName, Locks, Registry, Result};
use lock_testkit::{ConsulServer, equal, eventually};

use crate::fixture::{keys, locks_at, secs, shared_server, unique_name};

fn server() -> &'static ConsulServer {
    shared_server().server(0)
}

async fn locks_below(prefix: &LockName, parameters: &str) -> Locks {
    locks_at(&format!("{}/{prefix}{parameters}", server().endpoint())).await
}

async fn prune(prefix: &LockName) -> u64 {
    let url = format!("consul://{}/{prefix}?response_timeout=10s&connect_timeout=10s", server().endpoint());
    Registry::new().with(ConsulDriver).prune(&url.parse().unwrap(), None).await.unwrap().unwrap()
}

/// Ends the sessions of a semaphore's holders, as their expiry would.
fn end_sessions(prefix: &LockName, name: &str) {
    for key in keys(server(), &format!("{prefix}/{name}/")).iter().filter(|key| !key.ends_with("/.lock")) {
        server().http("PUT", &format!("/v1/session/destroy/{}", key.rsplit('/').next().unwrap()), "").unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_deletes_only_semaphores_without_a_holder() -> Result<()> {
    let prefix = unique_name("pruned");
    let ours = locks_below(&prefix, "?lock_delay=0s").await;
    let held = ours.semaphore("held", 2).acquire().await?;
    let _lock = ours.lock("lock/.lock").acquire().await?;
    ours.semaphore("running", 1).hold_at_least(secs(600)).acquire().await?.release().await?;
    server().http("PUT", &format!("/v1/kv/{prefix}/data/.lock"), "settings").unwrap();
    let before = keys(server(), &format!("{prefix}/"));

    // More holders than one transaction removes.
    let mut crashed = Vec::new();
    for _ in 0..30 {
        crashed.push(ours.semaphore("crashed", 30).acquire().await?);
    }
    end_sessions(&prefix, "crashed");
    let exited = locks_below(&prefix, "").await;
    exited.semaphore("ended", 1).hold_at_least(secs(2)).acquire().await?.release().await?;
    drop(exited);

    assert!(prune(&prefix).await >= 1);
    eventually("only the used keys", async || {
        prune(&prefix).await;
        equal(keys(server(), &format!("{prefix}/")), before.clone())
    })
    .await;
    held.renew().await?;
    assert!(ours.semaphore("running", 1).try_acquire().await?.is_none());
    let next = ours.semaphore("crashed", 30).acquire().await?;
    assert!(next.token_if_any() > crashed.last().unwrap().token_if_any());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_does_not_shorten_a_lock_delay() -> Result<()> {
    let prefix = unique_name("delayed");
    let ours = locks_below(&prefix, "?lock_delay=60s").await;
    let _permit = ours.semaphore("pool", 1).ttl(secs(600)).acquire().await?;
    end_sessions(&prefix, "pool");
    assert_eq!(prune(&prefix).await, 0);
    assert!(ours.semaphore("pool", 1).try_acquire().await?.is_none(), "granted beside a valid guard");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn running_process_deletes_a_semaphore_after_its_last_hold() -> Result<()> {
    let prefix = unique_name("own");
    let ours = locks_below(&prefix, "").await;
    let semaphore = ours.semaphore("pool", 2).hold_at_least(Duration::from_millis(1500));
    for permit in [semaphore.acquire().await?, semaphore.acquire().await?] {
        permit.release().await?;
    }
    eventually("the deletion", async || equal(keys(server(), &format!("{prefix}/pool")).len(), 0)).await;
    Ok(())
}
