//! Concurrent calls for different names, which share their statements.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, BreakMode, Claim, Contention, LockStore, Locks, ReleaseOutcome, Result, Share, Space};
use lock_postgres::PostgresStore;
use lock_testkit::{CountingProxy, PgBouncer, PostgresServer, WAIT_TIMEOUT};
use tokio::task::JoinSet;

use crate::fixture::{LONG_TTL, Table, grant, init, name, open};
use crate::scene::{Scene, claim, convert, permit};

const CALLS: usize = 100;

/// A store with one connection, whose round trips are counted.
struct Distant {
    store: Arc<PostgresStore>,
    proxy: CountingProxy,
}

impl Distant {
    async fn open(table: &Table) -> Distant {
        let proxy = CountingProxy::to(table.server.port(), Duration::from_millis(20));
        let url = table.url("&prune_after=0s").replace(&table.server.port().to_string(), &proxy.port().to_string());
        Distant { store: open(&url).await, proxy }
    }

    fn round_trips(&self) -> usize {
        self.proxy.traffic().round_trips
    }

    /// Makes the calls concurrently. They must succeed, in fewer round trips than half their number.
    async fn together<T: Send + 'static>(
        &self,
        what: &str,
        calls: impl Iterator<Item: Future<Output = Result<T>> + Send + 'static>,
    ) -> Vec<T> {
        let before = self.round_trips();
        let outputs = all(calls).await;
        let used = self.round_trips() - before;
        assert!(used < outputs.len() / 2, "{} {what} took {used} round trips", outputs.len());
        outputs
    }

    /// Like [`together`](Distant::together), with one call for each claim that has to return true.
    async fn for_each<F: Future<Output = Result<bool>> + Send + 'static>(
        &self,
        what: &str,
        claims: &[Claim],
        call: impl Fn(Arc<PostgresStore>, Claim) -> F,
    ) {
        let outputs = self.together(what, claims.iter().map(|claim| call(self.store.clone(), claim.clone()))).await;
        assert!(outputs.iter().all(|is_expected| *is_expected), "{what}: {outputs:?}");
    }
}

async fn all<T: Send + 'static>(calls: impl Iterator<Item: Future<Output = Result<T>> + Send + 'static>) -> Vec<T> {
    let results = calls.collect::<JoinSet<_>>().join_all().await;
    results.into_iter().map(Result::unwrap).collect()
}

fn names(kind: &str) -> impl Iterator<Item = String> {
    (0..CALLS).map(move |number| format!("{kind}/{number}"))
}

/// The claims' queue entries do not lapse during a test.
fn waiters(share: Share) -> Vec<Claim> {
    let waiter = |job: String| Claim::queueing(name(&job), LONG_TTL).with_share(share);
    names(Contention::LONG_ENTRY_MARKER).map(waiter).collect()
}

async fn is_granted(store: Arc<PostgresStore>, claim: Claim) -> Result<bool> {
    let Attempt::Granted(lease) = store.request(&claim).await? else { return Ok(false) };
    claim.set_token(lease.token.map(|token| token.number()));
    Ok(true)
}

async fn is_refused(store: Arc<PostgresStore>, claim: Claim) -> Result<bool> {
    Ok(!is_granted(store, claim).await?)
}

async fn was_held(store: Arc<PostgresStore>, claim: Claim) -> Result<bool> {
    Ok(store.release(&claim, Duration::ZERO).await? == ReleaseOutcome::Held)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_feature_shares_its_round_trips() {
    let distant = Distant::open(&Table::new().await).await;
    let locks = Locks::builder_of(distant.store.clone()).ttl(LONG_TTL).call_timeout(WAIT_TIMEOUT).build();
    let permits = distant.together("permits", names("permit").map(|job| locks.semaphore(job, 3).acquire())).await;
    distant.together("releases of permits", permits.into_iter().map(|guard| guard.release())).await;
    let _readers = distant.together("read locks", names("read").map(|job| locks.rw_lock(job).read())).await;
    let _leaders = distant.together("campaigns", names("lead").map(|job| locks.election(job).campaign("value"))).await;

    let holds = names("hold").map(|job| locks.lock(job).hold_at_least(LONG_TTL).acquire());
    let holds = distant.together("minimum holds", holds).await;
    distant.together("releases of minimum holds", holds.into_iter().map(|guard| guard.release())).await;
    let marked = names("marked").map(|job| locks.lock(job).detect_abandonment().acquire());
    let marked = distant.together("locks that detect abandonment", marked).await;
    distant.together("their releases", marked.into_iter().map(|guard| guard.release())).await;

    let jobs = names("job").map(|job| locks.lock(job).once_for("id"));
    distant.together("starts of jobs", jobs.map(|job| async move { job.start().await })).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_of_holders_share_their_round_trips() {
    let distant = Distant::open(&Table::new().await).await;
    for (share, other) in [(Share::Write, Share::Read), (Share::Read, Share::Write)] {
        let holders: Vec<_> = names(&share.to_string()).map(|job| claim(&name(&job), share)).collect();
        distant.for_each("grants", &holders, is_granted).await;
        let publish = |store: Arc<PostgresStore>, claim: Claim| async move {
            store.publisher().unwrap().publish(&claim, claim.name().as_str().as_bytes()).await
        };
        distant.for_each("publications", &holders, publish).await;
        let raise = |store: Arc<PostgresStore>, claim: Claim| async move {
            claim.set_token(Some(1_000));
            Ok(store.token_raiser().unwrap().raise(&claim, 1_000).await? == lock_core::RaiseOutcome::Raised)
        };
        distant.for_each("raises", &holders, raise).await;
        let inspect = |store: Arc<PostgresStore>, claim: Claim| async move {
            let [by] = &store.inspect(claim.name(), Space::Locks).await?[..] else { return Ok(false) };
            Ok(by.holder == Some(claim.holder()) && by.value.as_deref() == Some(claim.name().as_str().as_bytes()))
        };
        distant.for_each("inspections", &holders, inspect).await;
        distant
            .for_each("conversions", &holders, |store, claim| async move { convert(&*store, &claim, other).await })
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handovers_share_their_round_trips() {
    for (held, wanted) in [(Share::Lock, Share::Lock), (Share::Read, Share::Write), (Share::Write, Share::Read)] {
        let table = Table::new().await;
        let (distant, near) = (Distant::open(&table).await, table.open().await);
        let (holders, waiters) = (waiters(held), waiters(wanted));
        distant.for_each("grants", &holders, is_granted).await;
        // One at a time, because a store postpones the entries of a burst.
        for waiter in &waiters {
            assert!(is_refused(near.clone(), waiter.clone()).await.unwrap());
        }
        distant.for_each("refreshes", &waiters, is_refused).await;
        let is_listed = |store: Arc<PostgresStore>, claim: Claim| async move {
            let listed = store.waiters(claim.name(), Space::Locks).await?;
            Ok(listed.len() == 1 && listed[0].holder == Some(claim.holder()))
        };
        distant.for_each("reads of queues", &waiters, is_listed).await;
        distant.for_each("releases", &holders, was_held).await;
        distant.for_each("handovers", &waiters, is_granted).await;
        assert_eq!(table.server.psql(&format!("select count(*) from {}_queue", table.name)), "0");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn burst_of_permits_does_not_hold_up_a_handover() {
    let table = Table::new().await;
    let distant = Distant::open(&table).await;
    let job = name(Contention::LONG_ENTRY_MARKER);
    let (holder, waiter) = (claim(&job, Share::Lock), Claim::queueing(job, LONG_TTL));
    grant(&*distant.store, &holder).await;
    assert!(is_refused(distant.store.clone(), waiter.clone()).await.unwrap());
    assert!(was_held(distant.store.clone(), holder).await.unwrap());

    let permits = (0..8_000).map(|number| claim(&name(&format!("tenant/{number}")), permit(2)));
    let _burst: JoinSet<_> = permits.map(|claim| is_granted(distant.store.clone(), claim)).collect();
    let before = distant.round_trips();
    grant(&*distant.store, &waiter).await;
    let used = distant.round_trips() - before;
    assert!(used <= 20, "the handover took {used} round trips");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locked_row_fails_only_the_call_that_needs_it() {
    // A dedicated server, because the test counts the timeouts in its log.
    let server = PostgresServer::start(&[]);
    init(&server.url()).await.unwrap();
    let scene = Scene::on(Table { server: Arc::new(server), name: "public.leasehold".to_owned() }, "").await;
    let timeouts = || scene.table.server.log().matches("due to lock timeout").count();
    // A break waits for a fence. A minimum hold waits only for a row that was locked by hand.
    for (mode, breaks) in [("key share", true), ("update", false)] {
        let mut holders = Vec::new();
        for _ in 0..32 {
            let holder = scene.hold(Share::Lock).await;
            holders.push((scene.seen(&holder).await, holder));
        }
        let locked = holders[17].1.name().clone();
        let transaction = scene.begin(&format!("select from {{t}} where name = '{locked}' for {mode}")).await;
        let before = timeouts();
        let mut calls = JoinSet::new();
        for (seen, holder) in holders {
            let store = scene.store.clone();
            calls.spawn(async move {
                let has_ended = if breaks {
                    matches!(store.break_lock(holder.name(), &seen, BreakMode::Revoke).await, Ok(Some(_)))
                } else {
                    matches!(store.release(&holder, LONG_TTL).await, Ok(ReleaseOutcome::Held))
                };
                (!has_ended).then(|| holder.name().clone())
            });
        }
        let failed: Vec<_> = calls.join_all().await.into_iter().flatten().collect();
        assert_eq!(failed, [locked], "for {mode}");
        assert!(timeouts() - before <= 1, "for {mode}: the connection waited {} times", timeouts() - before);
        transaction.rollback().await.unwrap();
    }
}

/// Slows down each write, so that the statements of different clients overlap.
const SLOW_WRITES: &str = "create function slow() returns trigger language plpgsql
        as 'begin perform pg_sleep(0.001); return new; end';
    create trigger slow before insert or update on leasehold for each row execute function slow();
    create trigger slow before insert or update on leasehold_shares for each row execute function slow()";

/// Takes a share and a lock of a new name, and counts up in its record.
async fn use_name(store: Arc<PostgresStore>, job: String) -> Result<()> {
    let job = name(&job);
    let runs = store.run_store().unwrap();
    store.request(&claim(&job, permit(8))).await?;
    store.request(&claim(&job, Share::Lock)).await?;
    loop {
        let before = runs.read_runs(&job).await?;
        let count = before.as_ref().map_or(0, |before| before.text.parse::<u32>().unwrap());
        if runs.replace_runs(&job, None, before.as_ref(), Some(&(count + 1).to_string())).await? {
            return Ok(());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn opposing_batches_do_not_deadlock_in_any_collation() {
    let server = PostgresServer::start(&[]);
    server.psql("create database english template template0 encoding utf8 locale_provider icu icu_locale 'en-US'");
    let url = format!("{}/english?prune_after=0s", server.url().trim_end_matches("/postgres"));
    init(&url).await.unwrap();
    assert!(server.psql_command().args(["-d", "english", "-c", SLOW_WRITES]).status().unwrap().success());
    let mut stores = Vec::new();
    for has_pooler in [false, true, false, true] {
        stores.push(open(&format!("{url}&pooler={has_pooler}")).await);
    }
    for round in 0..5 {
        // These sort differently in English and by their bytes.
        let mut jobs: Vec<_> = (0..24).map(|n| format!("{}/{round}/{n}", ["archive", "Billing"][n % 2])).collect();
        let mut calls = Vec::new();
        for store in &stores {
            calls.extend(jobs.iter().map(|job| use_name(store.clone(), job.clone())));
            jobs.reverse();
        }
        all(calls.into_iter()).await;
        for job in jobs {
            let record = stores[0].run_store().unwrap().read_runs(&name(&job)).await.unwrap();
            assert_eq!(record.unwrap().text, "4", "{job}");
        }
    }
    // The store's lock timeout ends a deadlock before the server detects it.
    let log = server.log();
    assert_eq!((log.matches("due to lock timeout").count(), log.matches("deadlock detected").count()), (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_records_are_written_in_small_batches() {
    let table = Table::new().await;
    let pooler = PgBouncer::start(&table.server);
    let store = open(&format!("{}?table={}", pooler.url(), table.name)).await;
    let write = |job: String| {
        let store = store.clone();
        async move { store.run_store().unwrap().replace_runs(&name(&job), None, None, Some(&"x".repeat(55_000))).await }
    };
    assert_eq!(all(names("job").map(write)).await, [true; CALLS]);
    let sizes =
        format!("select sum(length(info)) from {}_shares group by xmin::text order by 1 desc limit 1", table.name);
    let largest: usize = table.server.psql(&sizes).parse().unwrap();
    assert!((110_000..=256 << 10).contains(&largest), "the largest transaction wrote {largest} bytes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_records_are_read_in_small_batches() {
    const RECORD_BYTES: usize = 110_000;
    let distant = Distant::open(&Table::new().await).await;
    let text = |job: &str| job.to_owned() + &"x".repeat(RECORD_BYTES);
    for job in names("job") {
        let runs = distant.store.run_store().unwrap();
        assert!(runs.replace_runs(&name(&job), None, None, Some(&text(&job))).await.unwrap());
    }
    let read = |job: String| {
        let store = distant.store.clone();
        async move { Ok(store.run_store().unwrap().read_runs(&name(&job)).await?.unwrap().text == text(&job)) }
    };
    let before = distant.round_trips();
    assert_eq!(distant.together("reads", names("job").map(read)).await, [true; CALLS]);
    let used = distant.round_trips() - before;
    // The record that crosses the limit is still part of the reply.
    assert!(used >= CALLS * RECORD_BYTES / (256 * 1024 + RECORD_BYTES), "{used} round trips");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_is_read_once_without_a_synchronous_standby() {
    let distant = Distant::open(&Table::new().await).await;
    let (runs, job) = (distant.store.run_store().unwrap(), name("job"));
    assert!(runs.replace_runs(&job, None, None, Some("text")).await.unwrap());
    let mut counts = Vec::new();
    // Some reads also prepare the statement, or check the connection.
    for _ in 0..8 {
        let before = distant.round_trips();
        assert_eq!(runs.read_runs(&job).await.unwrap().unwrap().text, "text");
        counts.push(distant.round_trips() - before);
    }
    assert!(counts.contains(&1), "round trips of each read: {counts:?}");
}
