//! Every built-in queue names and evicts its waiters. The conformance suite cannot require this of other stores.

use std::time::Duration;

use leasehold::store::{Attempt, BreakMode, Claim, Contention, ErrorKind, LockName, Locks, Offer, Share, Space};

use store_tests::fixture::{Fixture, Needs};

per_store!(
    waiter_is_named_and_evicted: memory, consul, etcd, mysql, postgres, redis, sqlite, zk,
    #[ignore = "full tier"] kubernetes,
    #[ignore = "full tier"] s3
);

async fn waiter_is_named_and_evicted(store: &str) {
    let deployment = Fixture::of(store).make(Needs::OnlyData);
    deployment.init().await;
    let (store, name) = (deployment.open().await, LockName::new(Contention::LONG_ENTRY_MARKER).unwrap());
    let has_readers = store.guarantees().offers.contains(Offer::Read.into());
    let share = if has_readers { Share::Read } else { Share::Lock };
    let ttl = Duration::from_secs(60);
    let [holder, newcomer] = [(); 2].map(|()| Claim::new(name.clone(), ttl).with_share(share));
    let waiter = Claim::queueing(name.clone(), ttl);
    assert!(matches!(store.request(&holder).await.unwrap(), Attempt::Granted(_)));
    assert!(matches!(store.request(&waiter).await.unwrap(), Attempt::Held(held) if !held.by.waiting));
    if !has_readers {
        store.release(&holder, Duration::ZERO).await.unwrap();
    }
    let refusal = store.request(&newcomer).await.unwrap();
    assert!(matches!(&refusal, Attempt::Held(held) if held.by.waiting), "{refusal:?}");

    let locks = Locks::builder_of(deployment.open().await).build();
    let seen = locks.waiters_in(Space::Locks, &name).await.unwrap().remove(0);
    assert!(locks.break_lock(&name, &seen, BreakMode::Revoke).await.unwrap().is_some());
    assert_eq!(store.request(&waiter).await.unwrap_err().kind(), ErrorKind::Contended);
}
