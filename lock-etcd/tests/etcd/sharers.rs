//! Readers and permits: interoperation, cost, and the loss of a member.

use std::time::Instant;

use lock_core::{Attempt, Claim, LockStore as _, Locks, ReleaseOutcome, Space};
use lock_testkit::{Etcd, Process, bounded, equal, eventually};
use tokio::task::JoinSet;

use crate::fixture::{keys, locks, locks_on, non_retrying_store, secs, shared_server, store, unique_name};
use crate::go::GoMutex;
use crate::interop::{etcdctl, numbers};

async fn wait_for_keys(etcd: &Etcd, name: &str, count: usize) {
    eventually("the queue length", async || equal(keys(etcd, name).len(), count)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_and_etcdctl_share_one_fifo_queue() {
    let (etcd, name) = (shared_server(), unique_name("readers"));
    let dir = tempfile::tempdir().unwrap();
    let (revision, go) = (dir.path().join("revision"), dir.path().join("go"));
    let (locks, others) = (locks(etcd.endpoints(), secs(60)).await, locks(etcd.endpoints(), secs(60)).await);
    let (one, two) = (locks.rw_lock(&name).read().await.unwrap(), others.rw_lock(&name).read().await.unwrap());
    let greatest = two.token_if_any().unwrap().number().max(one.token_if_any().unwrap().number());

    let script = format!("echo $ETCD_LOCK_REV > $0; while [ ! -e {} ]; do sleep 0.01; done", go.display());
    let mut writer = Process::start(&mut etcdctl(etcd, name.as_str(), &script, &revision));
    wait_for_keys(etcd, name.as_str(), 3).await;
    let late = [tokio::spawn(locks.rw_lock(&name).read()), tokio::spawn(others.rw_lock(&name).read())];
    wait_for_keys(etcd, name.as_str(), 5).await;
    assert!(locks.rw_lock(&name).try_read().await.unwrap().is_none(), "a reader overtook a waiting writer");
    one.release().await.unwrap();
    assert!(numbers(&revision).is_empty(), "etcdctl acquired the lock while a reader holds it");
    two.release().await.unwrap();
    eventually("etcdctl's turn", async || !numbers(&revision).is_empty()).await;
    assert!(late.iter().all(|late| !late.is_finished()), "a reader was admitted while etcdctl holds the lock");
    assert!(numbers(&revision)[0] > greatest);

    std::fs::write(&go, "").unwrap();
    for late in late {
        let late = bounded("a reader's turn", late).await.unwrap().unwrap();
        assert!(late.token_if_any().unwrap().number() > numbers(&revision)[0]);
    }
    writer.wait();
    locks.close().await;
    others.close().await;
    assert!(keys(etcd, name.as_str()).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn downgrade_admits_readers_but_not_go_mutex() {
    let (etcd, name) = (shared_server(), unique_name("downgrade"));
    let (locks, others) = (locks(etcd.endpoints(), secs(60)).await, locks(etcd.endpoints(), secs(60)).await);
    let writer = locks.rw_lock(&name).write().await.unwrap();
    let reader = tokio::spawn(others.rw_lock(&name).read());
    wait_for_keys(etcd, name.as_str(), 2).await;
    let mut go = GoMutex::start(etcd, name.as_str(), 1);
    wait_for_keys(etcd, name.as_str(), 3).await;

    let token = writer.token_if_any().unwrap().number();
    let first = writer.downgrade().await.unwrap();
    assert_eq!(first.token_if_any().unwrap().number(), token);
    let second = bounded("the reader that came before Go", reader).await.unwrap().unwrap();
    assert!(go.waits(), "Go acquired the lock while a reader holds it");
    let shown = others.inspect(&name).await.unwrap();
    assert_eq!(shown.iter().map(|by| by.holder).collect::<Vec<_>>(), [Some(first.holder()), Some(second.holder())]);
    let first = first.try_upgrade().await.unwrap().expect_err("upgraded despite another reader");
    first.release().await.unwrap();
    let second = second.try_upgrade().await.unwrap().expect_err("an upgrade overtook the Go waiter");
    assert!(go.waits(), "Go acquired the lock while a reader holds it");
    let last = second.token_if_any().unwrap().number();
    second.release().await.unwrap();
    assert!(go.granted() > last);
    go.unlock();
    go.finish();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn upgraded_reader_excludes_other_programs() {
    let (etcd, name) = (shared_server(), unique_name("upgrade"));
    let locks = locks(etcd.endpoints(), secs(9)).await;
    let reader = locks.rw_lock(&name).read().await.unwrap();
    let mut token = reader.token_if_any().unwrap().number();
    let mut writer = reader.try_upgrade().await.unwrap().unwrap();
    for _ in 0..2 {
        assert!(writer.token_if_any().unwrap().number() > token);
        token = writer.token_if_any().unwrap().number();
        // A renewal compares the session's keys with its claims.
        writer.renew().await.unwrap();
        assert!(
            locks.rw_lock(&name).try_read().await.unwrap().is_none(),
            "a reader was admitted while a writer holds the lock"
        );
        let reader = writer.downgrade().await.unwrap();
        reader.renew().await.unwrap();
        locks.rw_lock(&name).try_read().await.unwrap().expect("another reader").release().await.unwrap();
        writer = reader.try_upgrade().await.unwrap().unwrap();
    }
    let mut go = GoMutex::start(etcd, name.as_str(), 1);
    wait_for_keys(etcd, name.as_str(), 2).await;
    assert!(go.waits());
    token = writer.token_if_any().unwrap().number();
    writer.release().await.unwrap();
    assert!(go.granted() > token);
    go.unlock();
    go.finish();
    assert!(keys(etcd, name.as_str()).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn lingering_lock_blocks_other_programs() {
    let (etcd, name) = (shared_server(), unique_name("lingers"));
    let ours = store(etcd.endpoints()).await;
    // Nothing renews it, and the first start of the Go program builds it.
    let claim = Claim::new(name.clone(), secs(600));
    assert!(matches!(ours.request(&claim).await.unwrap(), Attempt::Granted(_)));
    let mut go = GoMutex::start(etcd, name.as_str(), 1);
    wait_for_keys(etcd, name.as_str(), 2).await;
    let (linger, released) = (secs(5), Instant::now());
    assert_eq!(ours.release(&claim, linger).await.unwrap(), ReleaseOutcome::Held);
    assert!(go.waits(), "Go acquired a lingering lock");
    drop((ours, claim));
    go.granted();
    assert!(released.elapsed() >= linger, "after {:?}", released.elapsed());
    go.unlock();
    go.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn share_costs_one_transaction_and_failed_try_writes_nothing() {
    let etcd = Etcd::start(1);
    let (ours, theirs) = (non_retrying_store(etcd.endpoints()).await, non_retrying_store(etcd.endpoints()).await);
    let (ours, theirs) = (locks_on(&ours, secs(60)), locks_on(&theirs, secs(60)));
    let (mut readers, mut permits) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        readers.push(theirs.rw_lock("job").read().await.unwrap());
        permits.push(theirs.semaphore("job", 4).acquire().await.unwrap());
    }
    // Opens the session.
    ours.lock("other").acquire().await.unwrap().release().await.unwrap();
    let before = etcd.transactions();
    for _ in 0..20 {
        ours.rw_lock("job").read().await.unwrap().release().await.unwrap();
        ours.semaphore("job", 4).acquire().await.unwrap().release().await.unwrap();
    }
    assert_eq!(etcd.transactions() - before, 80, "transactions for 40 shares");

    permits.push(theirs.semaphore("job", 4).acquire().await.unwrap());
    let held = |locks: Locks| async move { locks.list_all().await.unwrap().permits[0].1.len() };
    assert_eq!(held(ours.clone()).await, 4);
    let before = etcd.committed_proposals();
    for _ in 0..20 {
        assert!(ours.rw_lock("job").try_write().await.unwrap().is_none());
        assert!(ours.semaphore("job", 4).try_acquire().await.unwrap().is_none());
    }
    // A transaction that may write is proposed, although it then writes nothing.
    let tries = etcd.committed_proposals() - before;
    assert!(tries <= 40, "{tries} proposals by 40 tries");
    assert_eq!(held(ours).await, 4);
    drop((readers, permits));
    theirs.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn permit_waiters_are_woken_one_by_one() {
    let etcd = Etcd::start(1);
    let (ours, theirs) = (non_retrying_store(etcd.endpoints()).await, non_retrying_store(etcd.endpoints()).await);
    let (ours, theirs) = (locks_on(&ours, secs(60)), locks_on(&theirs, secs(60)));
    let semaphore = ours.semaphore("job", 2);
    let mut holders = vec![semaphore.acquire().await.unwrap(), semaphore.acquire().await.unwrap()];
    let mut waiting = Vec::new();
    for ahead in 2..12 {
        waiting.push(tokio::spawn(theirs.semaphore("job", 2).acquire()));
        eventually("the waiter to queue", async || {
            ours.waiters_in(Space::Permits, "job").await.unwrap().len() == ahead - 1
        })
        .await;
    }
    let shown = ours.waiters_in(Space::Permits, "job").await.unwrap();
    assert_eq!(shown.iter().map(|by| by.ahead.unwrap()).collect::<Vec<_>>(), (2..12).collect::<Vec<_>>());
    for waiter in waiting {
        assert!(!waiter.is_finished());
        holders.remove(0).release().await.unwrap();
        holders.push(bounded("the first waiter's grant", waiter).await.unwrap().unwrap());
    }
    drop(holders);
    theirs.close().await;
    ours.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shares_and_their_order_survive_the_loss_of_the_leader() {
    let mut etcd = Etcd::start(3);
    let (ours, theirs) = (store(etcd.endpoints()).await, store(etcd.endpoints()).await);
    let (ours, theirs) = (locks_on(&ours, secs(20)), locks_on(&theirs, secs(20)));
    let readers = [ours.rw_lock("job").read().await.unwrap(), theirs.rw_lock("job").read().await.unwrap()];
    let permits =
        [ours.semaphore("job", 2).acquire().await.unwrap(), theirs.semaphore("job", 2).acquire().await.unwrap()];
    let writer = tokio::spawn(theirs.rw_lock("job").write());
    eventually("the waiter to queue", async || equal(ours.waiters_in(Space::Locks, "job").await.unwrap().len(), 1))
        .await;
    let leader = etcd.leader();
    etcd.member_mut(leader).kill();
    etcd.leader_other_than(leader);
    assert!(ours.rw_lock("job").try_read().await.unwrap().is_none(), "a reader overtook a waiting writer");
    assert!(
        ours.semaphore("job", 2).try_acquire().await.unwrap().is_none(),
        "a third permit was granted with a limit of two"
    );
    let greatest = readers.iter().map(|reader| reader.token_if_any().unwrap().number()).max().unwrap();
    for reader in readers {
        reader.renew().await.unwrap();
        assert!(!writer.is_finished(), "a writer was admitted while a reader holds the lock");
        reader.release().await.unwrap();
    }
    let writer = bounded("the writer's turn", writer).await.unwrap().unwrap();
    assert!(writer.token_if_any().unwrap().number() > greatest);
    let leader = writer.downgrade().await.unwrap();
    theirs.rw_lock("job").read().await.unwrap().release().await.unwrap();
    leader.release().await.unwrap();
    for permit in permits {
        permit.release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tries_that_lose_the_last_permit_write_nothing() {
    // A dedicated server, because the tokens count its writes.
    let etcd = Etcd::start(1);
    let locks = locks(etcd.endpoints(), secs(60)).await;
    let semaphore = locks.semaphore("uploads", 3);
    let _others = [semaphore.acquire().await.unwrap(), semaphore.acquire().await.unwrap()];
    let before = locks.lock("before").acquire().await.unwrap();

    let tries: JoinSet<_> = (0..32).map(|_| semaphore.try_acquire()).collect();
    let granted: Vec<_> = tries.join_all().await.into_iter().filter_map(Result::unwrap).collect();
    assert_eq!(granted.len(), 1);

    let after = locks.lock("after").acquire().await.unwrap();
    let writes_between = after.token_if_any().unwrap().number() - before.token_if_any().unwrap().number() - 1;
    assert_eq!(writes_between, 1);
}
