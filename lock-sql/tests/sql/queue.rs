//! The queue table: its absence, clients that ignore it, and its cost.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::steps::{grant, name};
use lock_core::{Attempt, BreakMode, Claim, Contention, ErrorKind, LockStore, Severity, Share, Space, WaitStyle};
use lock_testkit::{equal, eventually};
use tokio::task::JoinSet;

use crate::fixture::{LONG_TTL, Table, init, locks, on_both_servers, open};
use crate::server::Server;

async fn queue_finding(store: &dyn LockStore) -> String {
    let finding = store.diagnose().await.unwrap().into_iter().find(|finding| finding.code == "queue").unwrap();
    assert_eq!(finding.severity == Severity::Warning, finding.text.contains("no order"), "{finding}");
    finding.text
}

async fn is_queued(store: &dyn LockStore, claim: &Claim) -> bool {
    let Attempt::Held(held) = store.request(claim).await.unwrap() else { panic!("a held lock was granted") };
    held.has_leased_entry
}

async fn hand_over(store: &Arc<dyn LockStore>) {
    let holder = Claim::new(name("job"), LONG_TTL);
    grant(&**store, &holder).await;
    let (waits, mut waiting) = tokio::sync::mpsc::unbounded_channel();
    let waiter = tokio::spawn(locks(store).lock("job").on_wait(move |_| _ = waits.send(())).acquire());
    waiting.recv().await.unwrap();
    store.release(&holder, Duration::ZERO).await.unwrap();
    waiter.await.unwrap().unwrap().release().await.unwrap();
}

async fn locks_work_without_the_table_and_init_adds_it<S: Server>() {
    let table = Table::<S>::new().await;
    let (before, admin) = (table.open().await, format!("{}?table={}", table.server.url(), table.name));
    assert_eq!(before.guarantees().waiting, WaitStyle::Queued);
    hand_over(&before).await;
    table.server.sql(&format!("drop table {}_queue", table.name));
    let after = table.open().await;
    assert_ne!(after.guarantees().waiting, WaitStyle::Queued);
    for store in [&before, &after] {
        hand_over(store).await;
        assert!(store.waiters(&name("job"), Space::Locks).await.unwrap().is_empty());
        assert!(queue_finding(&**store).await.contains("leasehold init"));
    }
    init(&admin).await;
    let again = open(&admin).await;
    assert_eq!((again.guarantees().waiting, again.realm()), (WaitStyle::Queued, before.realm()));
    assert!(queue_finding(&*again).await.contains("in order"));
}

async fn unprivileged_client_skips_queue_but_is_excluded<S: Server>() {
    let table = Table::<S>::new().await;
    let before = table.open().await;
    table.server.sql(&format!("revoke delete on {0}_queue from {0}{1}", table.name, S::USER_SUFFIX));
    let (old, new) = (table.open().await, open(&format!("{}?table={}", table.server.url(), table.name)).await);
    assert_ne!(old.guarantees().waiting, WaitStyle::Queued);
    assert!(queue_finding(&*old).await.contains("grant the privileges"));
    let [first, waiter, other] = [(); 3].map(|()| Claim::queueing(name("job"), LONG_TTL));
    grant(&*new, &first).await;
    assert!(is_queued(&*new, &waiter).await);
    assert!(!is_queued(&*old, &other).await);
    new.release(&first, Duration::ZERO).await.unwrap();
    let passed = grant(&*old, &other).await;
    assert!(is_queued(&*new, &waiter).await);
    old.release(&other, Duration::ZERO).await.unwrap();
    assert!(grant(&*new, &waiter).await > passed);
    new.release(&waiter, Duration::ZERO).await.unwrap();
    hand_over(&before).await;
}

async fn a_waiter_is_served_after_its_lease_row_was_deleted<S: Server>() {
    let table = Table::<S>::new().await;
    let (store, waiter) = (table.open().await, Claim::queueing(name("job"), LONG_TTL));
    let token = grant(&*store, &Claim::new(name("job"), LONG_TTL)).await;
    assert!(is_queued(&*store, &waiter).await);
    table.server.sql(&format!("delete from {}", table.name));
    assert!(grant(&*store, &waiter).await > token);
    assert_eq!(table.server.sql(&format!("select count(*) from {}_queue", table.name)), "0");
}

async fn pruning_removes_the_entries_of_dead_waiters<S: Server>() {
    let table = Table::<S>::new().await;
    let store = table.open().await;
    grant(&*store, &Claim::new(name("job"), LONG_TTL)).await;
    assert!(is_queued(&*store, &Claim::queueing(name("job"), LONG_TTL)).await);
    let count = format!("select count(*) from {}_queue", table.name);
    assert_eq!(table.server.sql(&count), "1");
    table.server.sql(&format!("update {}_queue set expires_at = '2001-01-01'", table.name));
    S::prune(&table.url(""), LONG_TTL).await;
    assert_eq!(table.server.sql(&count), "0");
}

async fn read_only_user_sees_the_queue_or_gets_an_error<S: Server>() {
    let table = Table::<S>::new().await;
    let (store, job) =
        (open(&format!("{}?table={}", table.server.url(), table.name)).await, name(Contention::LONG_ENTRY_MARKER));
    grant(&*store, &Claim::new(job.clone(), LONG_TTL)).await;
    assert!(is_queued(&*store, &Claim::queueing(job.clone(), LONG_TTL)).await);
    let revoke =
        |what| table.server.sql(&format!("revoke {what} on {0}_queue from {0}{1}", table.name, S::USER_SUFFIX));
    revoke("insert, update, delete");
    assert_eq!(table.open().await.waiters(&job, Space::Locks).await.unwrap().len(), 1);
    revoke("select");
    assert_eq!(table.open().await.waiters(&job, Space::Locks).await.unwrap_err().kind(), ErrorKind::Denied);
}

async fn evicted_waiter_is_refused_although_its_wait_saw_the_release<S: Server>() {
    let table = Table::<S>::new().await;
    let (store, job) = (table.open().await, name(Contention::LONG_ENTRY_MARKER));
    for share in [Share::Lock, Share::Write, Share::Read] {
        let (holder, waiter) =
            (Claim::new(job.clone(), LONG_TTL), Claim::queueing(job.clone(), LONG_TTL).with_share(share));
        grant(&*store, &holder).await;
        let Attempt::Held(held) = store.request(&waiter).await.unwrap() else { panic!("a held lock was granted") };
        store.release(&holder, Duration::ZERO).await.unwrap();
        store.wait(&waiter, &held).await.unwrap();
        let mut seen = store.waiters(&job, Space::Locks).await.unwrap().remove(0);
        seen.waiting = true;
        assert!(store.break_lock(&job, &seen, BreakMode::Now).await.unwrap().is_some());
        assert!(store.break_lock(&job, &seen, BreakMode::Now).await.unwrap().is_none());
        assert!(store.request(&waiter).await.unwrap_err().to_string().contains("evicted"));
        assert!(store.waiters(&job, Space::Locks).await.unwrap().is_empty());
        store.release(&waiter, Duration::ZERO).await.unwrap();
        assert_eq!(table.server.sql(&format!("select count(*) from {}_queue", table.name)), "0");
    }
}

/// On MySQL, an operator can evict a waiter between the statement that queues it and the one that reads its position.
async fn eviction_during_the_first_request_is_not_lost<S: Server>() {
    let table = Table::<S>::new().await;
    let (store, job) = (table.open().await, name(Contention::LONG_ENTRY_MARKER));
    grant(&*store, &Claim::new(job.clone(), LONG_TTL)).await;
    let fresh = Claim::queueing(job.clone(), LONG_TTL);
    let reused = || locks(&store).lock(job.as_str()).as_holder(fresh.holder());
    // This wait is not polled again, so its entry and then the marker stay, as if its process had died.
    let (queued, mut is_queued) = tokio::sync::mpsc::unbounded_channel();
    let earlier = reused().on_wait(move |_| _ = queued.send(()));
    let mut earlier = Box::pin(earlier.acquire());
    tokio::select! {
        ended = &mut earlier => panic!("the wait ended: {ended:?}"),
        _ = is_queued.recv() => {}
    }
    let seen = store.waiters(&job, Space::Locks).await.unwrap().remove(0);
    store.break_lock(&job, &seen, BreakMode::Now).await.unwrap().unwrap();
    assert!(store.request(&fresh).await.unwrap_err().to_string().contains("evicted"));
    // A new wait of a holder that the caller supplies ignores the marker.
    let error = reused().wait(Duration::from_millis(1)).acquire().await.unwrap_err();
    assert!(error.held_by().is_some(), "{error}");
}

async fn distant_waiter_refreshes_rarely_and_the_first_does_not<S: Server>() {
    let table = Table::<S>::new().await;
    let (store, job) = (table.open().await, name(Contention::LONG_ENTRY_MARKER));
    grant(&*store, &Claim::new(job.clone(), LONG_TTL)).await;
    let mut is_rare = Vec::new();
    for _ in 0..5 {
        let waiter = Claim::queueing(job.clone(), LONG_TTL);
        assert!(is_queued(&*store, &waiter).await);
        let Attempt::Held(held) = store.request(&waiter).await.unwrap() else { panic!("a held lock was granted") };
        is_rare.push(held.retry_after > Contention::ENTRY_TTL);
    }
    assert_eq!(is_rare, [false, false, false, false, true]);
}

async fn statements_per_handover_do_not_grow_with_the_waiters<S: Server>() {
    let server = S::start_counting();
    init(&server.url()).await;
    let mut costs = Vec::new();
    for count in [4_u32, 32] {
        let holder = locks(&open(&server.url()).await).lock("job").acquire().await.unwrap();
        let mut waiters = JoinSet::new();
        for _ in 0..count {
            let lock = locks(&open(&server.url()).await).lock("job");
            waiters.spawn(async move { lock.acquire().await.unwrap().release().await.unwrap() });
        }
        eventually("all waiters", async || {
            equal(server.sql("select count(*) from leasehold_queue"), count.to_string())
        })
        .await;
        let (before, started) = (server.count_writes(), tokio::time::Instant::now());
        holder.release().await.unwrap();
        waiters.join_all().await;
        let writes = server.count_writes() - before;
        // Each waiter extends its entry once a second, however slow the machine is.
        costs.push(f64::from(writes) / f64::from(count) - started.elapsed().as_secs_f64());
    }
    assert!(costs[1] < costs[0].max(4.0) * 3.0, "writing statements per handover: {costs:?}");
}

on_both_servers! {
    read_only_user_sees_the_queue_or_gets_an_error,
    evicted_waiter_is_refused_although_its_wait_saw_the_release,
    eviction_during_the_first_request_is_not_lost,
    distant_waiter_refreshes_rarely_and_the_first_does_not,
    locks_work_without_the_table_and_init_adds_it,
    unprivileged_client_skips_queue_but_is_excluded,
    a_waiter_is_served_after_its_lease_row_was_deleted,
    pruning_removes_the_entries_of_dead_waiters,
    #[ignore = "full tier"]
    statements_per_handover_do_not_grow_with_the_waiters,
}
