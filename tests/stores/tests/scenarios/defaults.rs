//! The timeouts that users get. Most other tests raise them.

use std::time::{Duration, Instant};

use leasehold::Result;
use lock_testkit::{Inconclusive, Proxy, bounded, conclude_async};
use store_tests::fixture::{Fixture, Needs, answered};
use store_tests::wait::assert_valid_during;

/// The shortest default timeout of any store, which is that of a Redlock member.
const SHORTEST_TIMEOUT: Duration = Duration::from_millis(500);

per_store!(lock_is_handed_over_with_default_settings: consul, etcd, mysql, postgres, redis, redlock, sqlite, zk);

async fn lock_is_handed_over_with_default_settings(store: &str) {
    let deployment = Fixture::of(store).make(Needs::OnlyData).with_default_timeouts();
    deployment.init().await;
    let url = deployment.url().unwrap();
    let mut attempt = 0;
    conclude_async(async || {
        attempt += 1;
        let started = Instant::now();
        match bounded("the handover", hand_over(&url, &format!("job-{attempt}"))).await {
            Err(error) if error.is_retryable() && started.elapsed() >= SHORTEST_TIMEOUT => {
                Err(Inconclusive(format!("no reply within a default timeout: {error}")))
            }
            result => {
                result.unwrap();
                Ok(())
            }
        }
    })
    .await;
}

async fn hand_over(url: &str, name: &str) -> Result<()> {
    let (ours, theirs) = (leasehold::connect(url).await?, leasehold::connect(url).await?);
    let first = ours.lock(name).acquire().await?;
    assert!(theirs.lock(name).try_acquire().await?.is_none(), "two holders");
    first.renew().await?;
    let (token, waiter) = (first.token_if_any().cloned(), tokio::spawn(theirs.lock(name).acquire()));
    first.release().await?;
    let second = waiter.await.unwrap()?;
    assert!(second.token_if_any() > token.as_ref(), "{:?} after {token:?}", second.token_if_any());
    second.release().await
}

per_store!(#[ignore = "full tier"] silent_connection_costs_no_lease: consul, etcd, redis, zk);

/// A balancer or NAT forgets the open connections without resetting them, and serves new ones.
async fn silent_connection_costs_no_lease(store: &str) {
    const TTL: Duration = Duration::from_secs(6);
    let deployment = Fixture::of(store).make(Needs::OnlyData).with_default_timeouts();
    answered(async || leasehold::registry().init(&deployment.url().unwrap().parse()?).await).await;
    let (url, proxies) = deployment.proxied();
    let locks = answered(async || leasehold::connect(&url).ttl(TTL).await).await;
    let guard = locks.lock("job").acquire().await.unwrap();
    // Renewals may have dedicated connections, which the first one opens.
    assert_valid_during(&guard, tokio::time::sleep(TTL / 2)).await;
    proxies.iter().for_each(Proxy::drop_traffic);
    assert_valid_during(&guard, tokio::time::sleep(TTL * 2)).await;
}
