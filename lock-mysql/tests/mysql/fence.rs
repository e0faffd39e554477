//! The fence in the transaction of the caller, on a real table.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::Random;
use lock_core::{Attempt, Claim, Clock, FencingToken, LockStore, RenewalBatch, RenewalOutcome};
use lock_mysql::{FenceCondition, MySqlStore};
use sqlx::mysql::{MySqlDatabaseError, MySqlPool, MySqlPoolOptions};
use sqlx::{AssertSqlSafe, MySql, Row as _, Transaction};

use crate::fixture::{LONG, Table, grant, grant_eventually, name};

const SCHEDULES: u64 = 1_000;
/// Number of schedules that run at the same time.
const MAX_CONCURRENT: usize = 16;
/// Short, so that a pause, which is up to twice as long, often exceeds it.
const TTL: Duration = Duration::from_millis(20);

pub(crate) const ISOLATION_LEVELS: [&str; 4] =
    ["read uncommitted", "read committed", "repeatable read", "serializable"];

/// The point at which the statement of the fence is run.
#[derive(Clone, Copy, Debug)]
enum FencePoint {
    Never,
    /// First, as the documentation says.
    BeforeReading,
    BeforeWriting,
}

/// A table with a number for each schedule, which holders read and write.
struct Resource {
    table: Table,
    store: Arc<MySqlStore>,
    pool: MySqlPool,
    fence: FenceCondition,
    accounts: String,
}

/// The transaction of one holder, with its pauses before each step.
struct Write {
    fence_point: FencePoint,
    isolation: &'static str,
    pauses: [Duration; 3],
}

impl Resource {
    async fn new() -> Arc<Resource> {
        let table = Table::new().await;
        let store = table.open().await;
        let accounts = format!("{}_accounts", table.name);
        table.server.sql(&format!(
            "create table {accounts} (id bigint primary key, value bigint not null);
             insert into {accounts} select seq, 0 from seq_1_to_{SCHEDULES}"
        ));
        let pool = MySqlPoolOptions::new().max_connections(2 * MAX_CONCURRENT as u32);
        let pool = pool.connect(&table.server.url()).await.unwrap();
        let fence = store.fence_condition();
        Arc::new(Resource { table, store, pool, fence, accounts })
    }

    /// Reads the value and writes it plus one; returns whether that was committed.
    async fn add_one(&self, id: u64, claim: &Claim, token: &FencingToken, write: &Write) -> Result<bool, sqlx::Error> {
        tokio::time::sleep(write.pauses[0]).await;
        let mut transaction = begin(&self.pool, write.isolation).await?;
        if matches!(write.fence_point, FencePoint::BeforeReading)
            && !passes(&mut transaction, self.fence.check(), claim, token).await?
        {
            return Ok(false);
        }
        let read = format!("select value from {} where id = ?", self.accounts);
        let read = sqlx::query(AssertSqlSafe(read)).bind(id).fetch_one(&mut *transaction).await?;
        let value: i64 = read.try_get(0)?;
        tokio::time::sleep(write.pauses[1]).await;
        if matches!(write.fence_point, FencePoint::BeforeWriting)
            && !passes(&mut transaction, self.fence.check(), claim, token).await?
        {
            return Ok(false);
        }
        let update = format!("update {} set value = ? where id = ?", self.accounts);
        sqlx::query(AssertSqlSafe(update)).bind(value + 1).bind(id).execute(&mut *transaction).await?;
        tokio::time::sleep(write.pauses[2]).await;
        transaction.commit().await.map(|()| true)
    }

    /// Two holders after each other, of which the first pauses, perhaps for longer than its lease;
    /// returns which of them committed.
    async fn schedule(&self, id: u64, fence_point: Option<FencePoint>) -> [bool; 2] {
        let mut random = Random::new(id);
        let mut write = |longest: Duration| Write {
            fence_point: fence_point.unwrap_or(match random.below(2) {
                0 => FencePoint::BeforeReading,
                _ => FencePoint::BeforeWriting,
            }),
            isolation: match fence_point {
                // At the highest level the database itself would refuse many lost updates.
                Some(FencePoint::Never) => "read committed",
                _ => ISOLATION_LEVELS[random.below(4) as usize],
            },
            pauses: [(); 3].map(|()| Duration::from_micros(random.below(longest.as_micros() as u64))),
        };
        let (first, second) = (write(TTL * 2), write(TTL / 4));
        let job = name(&format!("account/{id}"));
        let claims = [Claim::new(job.clone(), TTL), Claim::new(job, LONG)];
        let token = grant(&*self.store, &claims[0]).await;
        let paused = self.add_one(id, &claims[0], &token, &first);
        let next = async {
            let token = grant_eventually(&*self.store, &claims[1]).await;
            self.add_one(id, &claims[1], &token, &second).await
        };
        let (paused, next) = tokio::join!(paused, next);
        [committed(paused), committed(next)]
    }

    /// Runs all schedules; returns the committed updates of first and of second holders, and the
    /// sum in the table.
    async fn run(self: &Arc<Self>, fence_point: Option<FencePoint>) -> ([i64; 2], i64) {
        let mut commits = [0; 2];
        let mut count = |[first, second]: [bool; 2]| {
            commits[0] += i64::from(first);
            commits[1] += i64::from(second);
        };
        let mut running = tokio::task::JoinSet::new();
        for id in 1..=SCHEDULES {
            if running.len() >= MAX_CONCURRENT {
                count(running.join_next().await.unwrap().unwrap());
            }
            let resource = self.clone();
            running.spawn(async move { resource.schedule(id, fence_point).await });
        }
        while let Some(more) = running.join_next().await {
            count(more.unwrap());
        }
        let sum = self.table.server.sql(&format!("select sum(value) from {}", self.accounts));
        (commits, sum.parse().unwrap())
    }
}

/// Begins a transaction with this isolation level.
pub(crate) async fn begin(pool: &MySqlPool, isolation: &str) -> Result<Transaction<'static, MySql>, sqlx::Error> {
    let statement = format!("set session transaction isolation level {isolation}; start transaction");
    pool.begin_with(AssertSqlSafe(statement)).await
}

/// True if this statement of the fence lets the holder pass.
pub(crate) async fn passes(
    transaction: &mut Transaction<'_, MySql>,
    check: &str,
    claim: &Claim,
    token: &FencingToken,
) -> Result<bool, sqlx::Error> {
    let check = sqlx::query(AssertSqlSafe(check.to_owned()));
    let check = check.bind(claim.name().to_string()).bind(token.number()).bind(claim.holder().to_string());
    Ok(check.fetch_optional(&mut **transaction).await?.is_some())
}

/// True if the transaction committed; a deadlock counts as a refusal.
fn committed(added: Result<bool, sqlx::Error>) -> bool {
    added.unwrap_or_else(|error| {
        let reported = error.as_database_error().and_then(|error| error.try_downcast_ref::<MySqlDatabaseError>());
        assert!(reported.is_some_and(|reported| [1020, 1213].contains(&reported.number())), "{error}");
        false
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn no_update_is_lost_behind_the_fence_in_a_thousand_schedules() {
    let resource = Resource::new().await;
    let ([first, second], value) = resource.run(None).await;
    assert_eq!(value, first + second, "{} updates were lost", first + second - value);
    println!("{first} first holders wrote in time, and {second} second ones");
    let all = SCHEDULES as i64;
    assert!(first > 0 && first < all, "some first holders wrote in time, and some came late: {first}");
    // The database itself refuses few, because of a concurrent transaction.
    assert!(second > all / 2, "{second} second holders wrote");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn without_the_fence_the_same_schedules_lose_updates() {
    let resource = Resource::new().await;
    let ([first, second], value) = resource.run(Some(FencePoint::Never)).await;
    let commits = first + second;
    assert_eq!(commits, 2 * SCHEDULES as i64, "nobody is refused");
    assert!(value < commits, "no update was lost: these schedules prove nothing");
    println!("{} of {commits} updates were lost", commits - value);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fenced_transaction_lets_renewals_its_release_and_all_other_names_pass_and_a_takeover_wait() {
    let resource = Resource::new().await;
    let store = &*resource.store;
    for isolation in ISOLATION_LEVELS {
        let claim = Claim::new(name("job"), LONG);
        let token = grant(store, &claim).await;
        let mut transaction = begin(&resource.pool, isolation).await.unwrap();
        assert!(passes(&mut transaction, resource.fence.check(), &claim, &token).await.unwrap());
        let batch = RenewalBatch::new(&Clock::system(), [claim.clone()]);
        store.renew(&batch).await.unwrap();
        assert_eq!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::HeldFor(LONG)), "{isolation}");
        // New rows before and after it: no gap is locked.
        for other in ["job", "jo", "job!", "joc"].map(|other| format!("{other} {isolation}")) {
            let other = Claim::new(name(&other), LONG);
            let attempt = store.request(&other).await.unwrap();
            assert!(matches!(attempt, Attempt::Granted(_)), "{isolation}: {} is kept: {attempt:?}", other.name());
        }
        store.release(&claim, Duration::ZERO).await.unwrap();
        let next = Claim::new(name("job"), LONG);
        for _ in 0..2 {
            let attempt = store.request(&next).await.unwrap();
            assert!(matches!(attempt, Attempt::Held(_)), "{isolation}: granted beside its transaction: {attempt:?}");
        }
        transaction.commit().await.unwrap();
        assert!(grant_eventually(store, &next).await > token);
        let mut late = begin(&resource.pool, isolation).await.unwrap();
        let is_let_in = passes(&mut late, resource.fence.check(), &claim, &token).await.unwrap();
        assert!(!is_let_in, "{isolation}: the earlier holder is refused");
        late.rollback().await.unwrap();
        store.release(&next, Duration::ZERO).await.unwrap();
    }
}
