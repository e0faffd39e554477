//! One test of expiry, tokens, order and a crash on several stores.

use std::time::Duration;

use leasehold::inspecting::Space;
use leasehold::testing::{Call, Disturbance};

const TTL: Duration = Duration::from_secs(10);

async fn compare(store: &str, url: &str) -> leasehold::Result<()> {
    let (ours, faults) = leasehold::connect(url).ttl(TTL).faulty().await?;
    let theirs = leasehold::connect(url).await?;
    let name = format!("compare/{store}");
    let rival = theirs.lock(&name).wait(6 * TTL);

    // Expiry: a fixed lock is not renewed.
    let expiring = ours.lock(&name).fixed().acquire().await?;
    let next = rival.acquire().await?;
    assert!(!expiring.is_valid(), "{store}: two holders after an expiry");

    // Tokens: `token_if_any` also works on a store that `for_correctness` refuses.
    assert!(next.token_if_any() > expiring.token_if_any(), "{store}: the token did not rise");
    next.release().await?;

    // Order: a holder that asks again comes after the waiter.
    let first = ours.lock(&name).acquire().await?;
    let waiter = tokio::spawn(rival.run_owned(async |guard| guard.token_if_any().cloned()));
    while ours.waiters_in(Space::Locks, &name).await?.is_empty() {
        assert!(!waiter.is_finished(), "{store}: the waiter was never in a queue");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    first.release().await?;
    let again = ours.lock(&name).run(async |guard| guard.token_if_any().cloned()).await?;
    assert!(waiter.await.expect("the waiter")? < again, "{store}: the waiter was overtaken");

    // A crash: no more calls arrive. `mem::forget` would keep renewing.
    let crashed = ours.lock(&name).acquire().await?;
    faults.always(Call::Renew, Disturbance::Hang);
    faults.always(Call::Release, Disturbance::Fail);
    let next = rival.acquire().await?;
    assert!(!crashed.is_valid(), "{store}: two holders after a crash");
    next.release().await
}

// End of the recipe.

use leasehold::store::Contention;
use lock_testkit::{Etcd, PostgresServer, RedisServer, ZooKeeper};

#[tokio::test]
async fn stores_agree() {
    let redis = RedisServer::start(&[]);
    let postgres = PostgresServer::start(&[]);
    let etcd = Etcd::start(1);
    let zookeeper = ZooKeeper::start(1);
    let stores = [
        ("memory", "memory:compare".to_owned()),
        ("Redis", redis.url()),
        ("PostgreSQL", postgres.url()),
        ("etcd", format!("etcd://{}/test", etcd.endpoints()[0])),
        ("ZooKeeper", format!("zk://{}/test", zookeeper.endpoints()[0])),
    ];
    let mut comparisons = tokio::task::JoinSet::new();
    for (store, url) in stores {
        leasehold::registry().init(&url.parse().unwrap()).await.expect(store);
        // With the marker in the lock's name, the waiter keeps its place through a stall of this machine.
        let marked = format!("{store}/{}", Contention::LONG_ENTRY_MARKER);
        comparisons.spawn(async move { compare(&marked, &url).await.expect(store) });
    }
    comparisons.join_all().await;
}
