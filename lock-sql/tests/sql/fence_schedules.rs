//! Holders that pause inside transactions, with and without the fence.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::Random;
use lock_conformance::steps::{grant, grant_eventually, name};
use lock_core::{Claim, FencingToken, LockStore, Share};

use crate::application::{Pool, is_conflict};
use crate::fixture::{LONG_TTL, Table, on_both_servers};
use crate::server::Server;

const SCHEDULES: u64 = 1_000;
/// Number of schedules that run at the same time.
const MAX_CONCURRENT: usize = 16;
/// Short, so that a pause, which is up to twice as long, often exceeds it.
const TTL: Duration = Duration::from_millis(20);

/// The point in the transaction at which the fence check runs.
#[derive(Clone, Copy, Debug)]
enum FencePoint {
    Never,
    /// First, as the documentation says.
    BeforeReading,
    BeforeWriting,
}

/// A table with a number for each schedule, which holders read and write.
struct Resource<S> {
    table: Table<S>,
    store: Arc<dyn LockStore>,
    pool: Pool,
    check: String,
    accounts: String,
}

/// The transaction of one holder, with its pauses before each step.
struct Write {
    fence_point: FencePoint,
    isolation: &'static str,
    pauses: [Duration; 3],
}

impl<S: Server> Resource<S> {
    async fn new() -> Arc<Resource<S>> {
        let table = Table::<S>::new().await;
        let accounts = format!("{}_accounts", table.name);
        let rows: Vec<_> = (1..=SCHEDULES).map(|id| format!("({id}, 0)")).collect();
        table.server.sql(&format!(
            "create table {accounts} (id bigint primary key, value bigint not null); insert into {accounts} values {}",
            rows.join(", ")
        ));
        let (store, pool) = (table.open().await, Pool::connect(&table.server.url()).await);
        let check = S::fence(&table.url(""), Share::Lock).await;
        Arc::new(Resource { table, store, pool, check, accounts })
    }

    /// Reads the value and writes it plus one; returns whether that was committed.
    async fn add_one(&self, id: u64, claim: &Claim, token: &FencingToken, write: &Write) -> Result<bool, sqlx::Error> {
        tokio::time::sleep(write.pauses[0]).await;
        let mut transaction = self.pool.begin_at(write.isolation).await;
        if matches!(write.fence_point, FencePoint::BeforeReading)
            && !transaction.passes(&self.check, claim, token.number()).await?
        {
            return Ok(false);
        }
        let value = transaction.number(format!("select value from {} where id = {id}", self.accounts)).await?;
        tokio::time::sleep(write.pauses[1]).await;
        if matches!(write.fence_point, FencePoint::BeforeWriting)
            && !transaction.passes(&self.check, claim, token.number()).await?
        {
            return Ok(false);
        }
        transaction.run(format!("update {} set value = {value} + 1 where id = {id}", self.accounts), &[]).await?;
        tokio::time::sleep(write.pauses[2]).await;
        transaction.commit().await.map(|()| true)
    }

    /// Runs two consecutive holders, the first of which may pause for longer than its lease. Returns which of them
    /// committed.
    async fn schedule(&self, id: u64, fence_point: Option<FencePoint>) -> [bool; 2] {
        let mut random = Random::new(id);
        let mut write = |longest: Duration| Write {
            fence_point: fence_point.unwrap_or(match random.below(2) {
                0 => FencePoint::BeforeReading,
                _ => FencePoint::BeforeWriting,
            }),
            isolation: match fence_point {
                // At a higher level the database itself would refuse many lost updates.
                Some(FencePoint::Never) => "read committed",
                _ => S::ISOLATION_LEVELS[random.below(S::ISOLATION_LEVELS.len() as u64) as usize],
            },
            pauses: [(); 3].map(|()| Duration::from_micros(random.below(longest.as_micros() as u64))),
        };
        let (first, second) = (write(TTL * 2), write(TTL / 4));
        let job = name(&format!("account/{id}"));
        let claims = [Claim::new(job.clone(), TTL), Claim::new(job, LONG_TTL)];
        let token = grant(&*self.store, &claims[0]).await;
        let paused = self.add_one(id, &claims[0], &token, &first);
        let next = async {
            let token = grant_eventually(&*self.store, &claims[1]).await;
            self.add_one(id, &claims[1], &token, &second).await
        };
        let (paused, next) = tokio::join!(paused, next);
        [committed(paused), committed(next)]
    }

    /// Runs all schedules. Returns the commit counts of first and second holders, and the sum in the table.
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

/// True if the transaction committed; a conflict counts as a refusal.
fn committed(added: Result<bool, sqlx::Error>) -> bool {
    added.unwrap_or_else(|error| {
        assert!(is_conflict(&error), "{error}");
        false
    })
}

async fn fence_prevents_lost_updates<S: Server>() {
    let resource = Resource::<S>::new().await;
    let ([first, second], value) = resource.run(None).await;
    assert_eq!(value, first + second, "{} updates were lost", first + second - value);
    println!("{first} first holders wrote in time, and {second} second ones");
    let all = SCHEDULES as i64;
    assert!(first > 0 && first < all, "expected some but not all first holders to commit: {first}");
    // The database itself refuses few, because of a concurrent transaction.
    assert!(second > all / 2, "{second} second holders wrote");
}

async fn unfenced_schedules_lose_updates<S: Server>() {
    let resource = Resource::<S>::new().await;
    let ([first, second], value) = resource.run(Some(FencePoint::Never)).await;
    let commits = first + second;
    assert_eq!(commits, 2 * SCHEDULES as i64, "an unfenced transaction was refused");
    assert!(value < commits, "no update was lost: these schedules prove nothing");
    println!("{} of {commits} updates were lost", commits - value);
}

on_both_servers! {
    #[ignore = "full tier"]
    fence_prevents_lost_updates,
    #[ignore = "full tier"]
    unfenced_schedules_lose_updates,
}
