//! Readers and permits, with older tables, older versions and concurrent transactions.

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use lock_core::{
    Attempt, BreakMode, Claim, Contention, ErrorKind, LockStore, Offer, Offers, RaiseOutcome, ReleaseOutcome, Share,
    Space,
};
use lock_testkit::{Inconclusive, bounded, conclude_async, equal, eventually};
use sqlx::AssertSqlSafe;
use sqlx::postgres::{PgPool, PgPoolOptions};

use crate::fixture::{LONG_TTL, Table, as_app, codes, grant, init, locks, name, open, server_with_app, warnings};

const TWO: Share = Share::Permit(NonZeroU32::MIN.saturating_add(1));

fn claim_of(share: Share) -> Claim {
    Claim::new(name("job"), LONG_TTL).with_share(share)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn init_adds_shares_to_old_tables_and_keeps_locks() {
    let table = Table::new().await;
    table.server.psql(&format!("drop table {}_shares", table.name));
    let early = table.open().await;
    assert_eq!(early.guarantees().offers, Offers::of(&[Offer::Publish, Offer::Linger]));
    let found = warnings(&*early).await;
    assert_eq!(codes(&found), ["table", "queue"]);
    assert!(found[0].text.contains("leasehold init"), "{}", found[0]);
    let refused = locks(&early).rw_lock("job").read().await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::TooWeak, "{refused}");
    let first = grant(&*early, &claim_of(Share::Lock)).await;

    init(&table.url("")).await.unwrap();
    let store = table.open().await;
    assert_eq!(store.guarantees().offers, Offers::ALL);
    assert_eq!(codes(&warnings(&*store).await), [] as [&str; 0]);
    let held = store.inspect(&name("job"), Space::Locks).await.unwrap().pop().unwrap();
    assert_eq!(held.token, Some(first.clone()));
    assert!(matches!(store.request(&claim_of(Share::Read)).await.unwrap(), Attempt::Held(_)));
    store.break_lock(&name("job"), &held, BreakMode::Now).await.unwrap().unwrap();

    // A store that connected before `init` keeps working, and readers exclude its locks.
    let reader = claim_of(Share::Read);
    assert!(grant(&*store, &reader).await > first);
    let late = claim_of(Share::Lock);
    assert!(matches!(early.request(&late).await.unwrap(), Attempt::Held(_)));
    store.release(&reader, Duration::ZERO).await.unwrap();
    grant(&*early, &late).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn earlier_versions_see_a_shared_name_as_held() {
    let table = Table::new().await;
    let store = table.open().await;
    let readers = [claim_of(Share::Read), claim_of(Share::Read)];
    for reader in &readers {
        grant(&*store, reader).await;
    }
    // The condition by which an earlier version decides that a name is free.
    let is_free = "holder is null or expires_at <= clock_timestamp()";
    let count = |what: &str| table.server.psql(&format!("select count(*) from {} where {what}", table.name));
    assert_eq!(count(is_free), "0");
    store.release(&readers[0], Duration::ZERO).await.unwrap();
    assert_eq!(count(is_free), "0");
    store.release(&readers[1], Duration::ZERO).await.unwrap();
    assert_eq!(count(is_free), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_locks_work_without_privileges_on_shares() {
    let table = Table::new().await;
    let schema = table.name.split('.').next().unwrap();
    let (lease, role) = (&table.name, format!("{schema}_locker"));
    table.server.psql(&format!(
        "create role {role} login; grant usage on schema {schema} to {role};
         grant select, insert, update, delete on {lease} to {role}; grant select, update on {lease}_meta to {role}"
    ));
    let store = open(&table.url("").replace("postgres@", &format!("{role}@"))).await;
    let found = warnings(&*store).await;
    assert!(codes(&found) == ["table", "queue"] && found[0].text.contains("privileges"), "{found:?}");
    assert!(!store.guarantees().offers.contains(Offer::Read.into()));
    let claim = claim_of(Share::Lock);
    grant(&*store, &claim).await;
    assert_eq!(store.inspect(&name("job"), Space::Locks).await.unwrap().len(), 1);
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    let reader = claim_of(Share::Read);
    grant(&*table.open().await, &reader).await;
    let denied = store.request(&claim_of(Share::Lock)).await.unwrap_err();
    assert_eq!(denied.kind(), ErrorKind::Denied, "{denied}");

    let locks = locks(&store);
    let listing = locks.list_all().await.unwrap();
    assert_eq!((listing.locks.len(), listing.permits.len()), (1, 0), "{listing:?}");
    assert_eq!(listing.records.unwrap_err().kind(), ErrorKind::Denied);
    grant(&*table.open().await, &claim_of(TWO)).await;
    assert_eq!(locks.inspect_in(Space::Permits, "job").await.unwrap_err().kind(), ErrorKind::Denied);
    assert_eq!(locks.list_all().await.unwrap_err().kind(), ErrorKind::Denied);
    assert!(locks.inspect_in(Space::Permits, "unused").await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_shares_are_pruned_and_repeat_no_token() {
    let table = Table::new().await;
    let store = table.open().await;
    let mut last = 0;
    for share in [Share::Read, TWO] {
        let forgotten = Claim::new(name("job"), Duration::from_millis(50)).with_share(share);
        last = grant(&*store, &forgotten).await.number().max(last);
    }
    let held = Claim::new(name("held"), LONG_TTL).with_share(Share::Read);
    grant(&*store, &held).await;
    let rows = format!("select (select count(*) from {0}), (select count(*) from {0}_shares)", table.name);
    assert_eq!(table.server.psql(&rows), "3|3");
    let mut removed = 0;
    while removed < 2 {
        removed += store.prune(Duration::ZERO).await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(table.server.psql(&rows), "1|1", "only the held lease should remain");
    for share in [Share::Read, TWO, Share::Lock] {
        let claim = claim_of(share);
        assert!(grant(&*store, &claim).await.number() > last);
        store.release(&claim, Duration::ZERO).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn permit_waiter_is_notified_of_any_release() {
    let table = Table::new().await;
    let (here, there) = (locks(&table.open().await), locks(&table.open().await));
    let waits = format!("select count(*) from {}_shares where waited_for", table.name);
    for released in 0..2 {
        let mut permits = [here.semaphore("job", 2).acquire().await, here.semaphore("job", 2).acquire().await];
        permits.rotate_left(released);
        let waiter = tokio::spawn(there.semaphore("job", 2).acquire());
        eventually("a waiter", async || equal(table.server.psql(&waits), "2")).await;
        let [first, second] = permits;
        // The leases last for far longer than the test.
        first.unwrap().release().await.unwrap();
        waiter.await.unwrap().unwrap().release().await.unwrap();
        second.unwrap().release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_readers_share_one_connection() {
    const MANY: usize = 2_000;
    let table = Table::new().await;
    let store = open(&table.url("&connections=1")).await;
    let claims: Vec<_> = (0..MANY).map(|_| claim_of(Share::Read)).collect();
    let mut requests = tokio::task::JoinSet::new();
    for claim in &claims {
        let (store, claim) = (store.clone(), claim.clone());
        requests.spawn(async move { store.request(&claim).await });
    }
    for attempt in requests.join_all().await {
        assert!(matches!(attempt.unwrap(), Attempt::Granted(_)));
    }
    let mut releases = tokio::task::JoinSet::new();
    for claim in claims {
        let store = store.clone();
        releases.spawn(async move { store.release(&claim, Duration::ZERO).await });
    }
    let releases = releases.join_all().await;
    let failed = releases.iter().find(|released| !matches!(released, Ok(ReleaseOutcome::Held)));
    assert!(failed.is_none(), "{failed:?}");
    grant(&*store, &claim_of(Share::Lock)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_share_whose_row_was_locked_for_a_moment_is_released() {
    let table = Table::new().await;
    let store = open(&table.url("&connections=1")).await;
    let pool = PgPoolOptions::new().max_connections(2).connect(&table.server.url()).await.unwrap();
    let lock = format!("select from {}_shares for update", table.name);
    // The release has found the row locked: it is the last statement of its connection, which is idle.
    let was_tried = "select exists (select from pg_stat_activity where application_name = $1 and state = 'idle'
        and query like '%for update of h skip locked%for no key update of h skip locked%')";
    // The sum of the release's pauses.
    const MOMENT: Duration = Duration::from_secs(1);
    conclude_async(async || {
        let reader = claim_of(Share::Read);
        grant(&*store, &reader).await;
        let mut other = pool.begin().await.unwrap();
        sqlx::query(AssertSqlSafe(lock.clone())).execute(&mut *other).await.unwrap();
        let started = Instant::now();
        let releasing = tokio::spawn({
            let store = store.clone();
            async move { store.release(&reader, Duration::ZERO).await }
        });
        let application = format!("leasehold {}", table.name);
        let query = || sqlx::query_scalar::<_, bool>(was_tried).bind(application.clone());
        // Polled without a pause, because the release waits only briefly.
        bounded("the release's first attempt", async { while !query().fetch_one(&pool).await.unwrap() {} }).await;
        other.rollback().await.unwrap();
        let locked_for = started.elapsed();
        match releasing.await.unwrap() {
            Err(error) if locked_for >= MOMENT => {
                Err(Inconclusive(format!("the row was locked for {locked_for:?}: {error}")))
            }
            outcome => {
                assert_eq!(outcome.unwrap(), ReleaseOutcome::Held);
                Ok(())
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_permit_stays_taken_and_a_broken_one_does_not() {
    let table = Table::new().await;
    let store = table.open().await;
    let (revoked, broken) = (claim_of(TWO), claim_of(TWO));
    let last = [grant(&*store, &revoked).await, grant(&*store, &broken).await][1].clone();
    let seen = store.inspect(&name("job"), Space::Permits).await.unwrap();
    let of = |claim: &Claim| seen.iter().find(|by| by.holder == Some(claim.holder())).unwrap();
    let eviction = store.break_lock(&name("job"), of(&revoked), BreakMode::Revoke).await.unwrap().unwrap();
    assert!(eviction.token.as_ref() > Some(&last) && !eviction.free_in.is_zero(), "{eviction:?}");
    assert_eq!(store.release(&revoked, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
    assert!(matches!(store.request(&claim_of(TWO)).await.unwrap(), Attempt::Held(_)));
    store.break_lock(&name("job"), of(&broken), BreakMode::Now).await.unwrap().unwrap();
    assert!(store.break_lock(&name("job"), of(&broken), BreakMode::Now).await.unwrap().is_none());
    assert!(grant(&*store, &claim_of(TWO)).await > last);
    let left = store.inspect(&name("job"), Space::Permits).await.unwrap();
    assert_eq!(left.iter().filter(|by| by.vacant).count(), 1, "{left:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_writers_exceed_a_raised_reader_token() {
    let table = Table::new().await;
    let store = table.open().await;
    let (reader, other) = (claim_of(Share::Read), claim_of(Share::Read));
    grant(&*store, &reader).await;
    let second = grant(&*store, &other).await.number();
    let raiser = store.token_raiser().unwrap();
    for (number, expected) in [(100, RaiseOutcome::Raised), (100, RaiseOutcome::Raised), (99, RaiseOutcome::Refused)] {
        assert_eq!(raiser.raise(&reader, number).await.unwrap(), expected, "to {number}");
    }
    assert_eq!(grant(&*store, &reader).await.number(), 100);
    assert_eq!(grant(&*store, &other).await.number(), second, "the other reader's token changed");
    for claim in [&reader, &other] {
        store.release(claim, Duration::ZERO).await.unwrap();
    }
    assert!(grant(&*store, &claim_of(Share::Write)).await.number() > 100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downgrade_waits_for_the_fenced_transaction() {
    let table = Table::new().await;
    let (pool, store) = (PgPool::connect(&table.server.url()).await.unwrap(), table.open().await);
    let locks = locks(&store);
    let writer = locks.rw_lock("job").write().await.unwrap();
    let token = writer.token_if_any().unwrap().number() as i64;
    let mut transaction = pool.begin().await.unwrap();
    let check = sqlx::query(AssertSqlSafe(store.fence_condition().check().to_owned()));
    let check = check.bind("job").bind(token).bind(writer.holder().to_string());
    assert!(check.fetch_optional(&mut *transaction).await.unwrap().is_some());
    let converting = tokio::spawn(writer.downgrade());
    for _ in 0..3 {
        let attempt = store.request(&claim_of(Share::Read)).await.unwrap();
        assert!(matches!(attempt, Attempt::Held(_)), "reader granted during a fenced transaction: {attempt:?}");
    }
    transaction.commit().await.unwrap();
    let reader = converting.await.unwrap().unwrap();
    grant(&*store, &claim_of(Share::Read)).await;
    reader.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn role_with_only_select_sees_readers() {
    let table = Table::new().await;
    let reader = claim_of(Share::Read);
    grant(&*table.open().await, &reader).await;
    let schema = table.name.split('.').next().unwrap();
    table.server.psql(&format!(
        "create role {schema}_monitor login; grant usage on schema {schema} to {schema}_monitor;
         grant select on all tables in schema {schema} to {schema}_monitor"
    ));
    let monitor = open(&table.url("").replace("postgres@", &format!("{schema}_monitor@"))).await;
    let holders = monitor.inspect(reader.name(), Space::Locks).await.unwrap();
    assert_eq!(holders[0].holder, Some(reader.holder()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_wakes_every_waiter_that_fits() {
    const PERMITS: Share = Share::Permit(NonZeroU32::MIN.saturating_add(5));
    let table = Table::new().await;
    let (here, there) = (table.open().await, table.open().await);
    let claim = || Claim::queueing(name(Contention::LONG_ENTRY_MARKER), LONG_TTL).with_share(PERMITS);
    let holders = [(); 6].map(|()| claim());
    for holder in &holders {
        grant(&*here, holder).await;
    }
    let refusal = async |waiter: &Claim| match there.request(waiter).await.unwrap() {
        Attempt::Held(held) => held,
        Attempt::Granted(_) => panic!("a permit of a full semaphore was granted"),
    };
    let waiters = [(); 5].map(|()| claim());
    refusal(&waiters[0]).await;
    // The store's first wait only opens the listening connection.
    there.wait(&waiters[1], &refusal(&waiters[1]).await).await.unwrap();
    let mut refusals = Vec::new();
    for waiter in &waiters[1..] {
        refusals.push((waiter, refusal(waiter).await));
    }

    for holder in &holders[..4] {
        here.release(holder, Duration::ZERO).await.unwrap();
    }
    // The first waiter never requests, so no departure from the queue wakes the others.
    let (last, last_held) = refusals.pop().unwrap();
    for (waiter, held) in &refusals {
        bounded("a waiter that fits", there.wait(waiter, held)).await.unwrap();
    }
    let woken = tokio::time::timeout(Duration::from_millis(200), there.wait(last, &last_held)).await;
    assert!(woken.is_err(), "the fifth waiter was woken for four permits");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn permit_is_released_after_the_queue_table_has_become_unusable() {
    let server = server_with_app(&[]).await;
    let stores = [open(&as_app(&server.url())).await, open(&as_app(&server.url())).await];
    for (store, change) in stores.iter().zip(["revoke all on leasehold_queue from app", "drop table leasehold_queue"]) {
        let holder = claim_of(TWO);
        grant(&*open(&server.url()).await, &holder).await;
        server.psql(change);
        assert_eq!(store.release(&holder, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held, "{change}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_reader_needs_no_queue_entry_unless_a_writer_waits() {
    let table = Table::new().await;
    table.server.psql(&format!(
        "create sequence {0}_entries;
         create function {0}_count() returns trigger language plpgsql as
             'begin perform nextval(''{0}_entries''); return new; end';
         create trigger count before insert on {0}_queue for each row execute function {0}_count()",
        table.name
    ));
    let entries = || table.server.psql(&format!("select last_value from {}_entries", table.name));
    let store = table.open().await;
    let claim_of = |share| Claim::queueing(name(Contention::LONG_ENTRY_MARKER), LONG_TTL).with_share(share);
    let is_refused = async |claim: Claim| matches!(store.request(&claim).await.unwrap(), Attempt::Held(_));

    let writer = claim_of(Share::Write);
    grant(&*store, &writer).await;
    assert!(is_refused(claim_of(Share::Read)).await);
    assert!(is_refused(claim_of(Share::Read)).await);
    store.release(&writer, Duration::ZERO).await.unwrap();

    // Both readers are still in the queue. They keep out a writer, but no further reader.
    let before = entries();
    grant(&*store, &claim_of(Share::Read)).await;
    assert_eq!(entries(), before, "the reader has entered the queue");

    // This writer is not the first waiter, so it leaves no mark. Only its entry stops the next reader.
    assert!(is_refused(claim_of(Share::Write)).await);
    assert!(is_refused(claim_of(Share::Read)).await, "a reader has overtaken a waiting writer");
}
