//! [`Scene`]: two stores on one table, with control over the age of its leases and the order of statements.

use std::fmt::Debug;
use std::num::NonZeroU32;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Waker};
use std::time::Duration;

use lock_conformance::steps::request;
use lock_core::{Attempt, Claim, Clock, HeldBy, LockName, LockStore, RenewalBatch, RenewalOutcome, Result, Share};
use lock_testkit::fixture::{retry, unique_name};
use lock_testkit::{WAIT_TIMEOUT, eventually};
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, PgPool, Postgres, Transaction};

use crate::fixture::{LONG_TTL, Table, grant, init, open_any, shared_server};

pub(crate) struct Scene {
    pub(crate) table: Table,
    /// The connections of an operator or an application.
    pub(crate) pool: PgPool,
    pub(crate) store: Arc<dyn LockStore>,
    /// The store of another process.
    pub(crate) rival: Arc<dyn LockStore>,
    /// The lease table, and the shares table if the mode has one.
    tables: Vec<String>,
}

/// Where a statement pauses. Except at `RowWrite`, it has taken its snapshot, but has not locked the name's row.
#[derive(Clone, Copy)]
pub(crate) enum Point {
    NameInsert,
    NameUpdate,
    /// A lock request sends a second statement if the first finds that the name is shared.
    SecondNameUpdate,
    ShareInsert,
    /// The statement has checked its conditions, and is about to write its first row.
    RowWrite,
}

/// A paused statement. It waits for an advisory lock that this transaction holds.
pub(crate) struct Pause(Transaction<'static, Postgres>);

impl Pause {
    pub(crate) async fn resume(self) {
        // Batches share a message only after a slow one.
        tokio::time::sleep(Duration::from_millis(10)).await;
        self.0.rollback().await.unwrap();
    }
}

impl Scene {
    pub(crate) async fn new() -> Scene {
        Scene::on(Table::new().await, "").await
    }

    pub(crate) async fn advisory() -> Scene {
        let name = format!("{}.lease", unique_name("scene").as_str().replace('-', "_"));
        let table = Table { server: shared_server(), name };
        init(&table.url(ADVISORY)).await.unwrap();
        Scene::on(table, ADVISORY).await
    }

    pub(crate) async fn on(table: Table, parameters: &str) -> Scene {
        // Automatic pruning starts at random, and its statement could be paused instead of the intended one.
        let url = table.url(&format!("&prune_after=0s{parameters}"));
        let store = retry(|| open_any(&url)).await;
        let rival = retry(|| open_any(&url)).await;
        let pool = PgPoolOptions::new().acquire_timeout(WAIT_TIMEOUT).connect_lazy(&table.server.url()).unwrap();
        let mut tables = vec![table.name.clone()];
        if parameters != ADVISORY {
            tables.push(format!("{}_shares", table.name));
        }
        Scene { table, pool, store, rival, tables }
    }

    /// Runs statements in which `{t}` stands for the lease table.
    pub(crate) async fn sql(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql.replace("{t}", &self.table.name))).execute(&self.pool).await.unwrap();
    }

    /// Like [`sql`](Scene::sql), but leaves the transaction open.
    pub(crate) async fn begin(&self, sql: &str) -> Transaction<'static, Postgres> {
        let mut transaction = self.pool.begin().await.unwrap();
        sqlx::raw_sql(AssertSqlSafe(sql.replace("{t}", &self.table.name))).execute(&mut *transaction).await.unwrap();
        transaction
    }

    /// Grants a lease on a new name.
    pub(crate) async fn hold(&self, share: Share) -> Claim {
        let claim = claim(&unique_name("scene"), share);
        claim.set_token(Some(grant(&*self.store, &claim).await.number()));
        claim
    }

    pub(crate) async fn release(&self, claim: &Claim) {
        retry(|| self.store.release(claim, Duration::ZERO)).await;
    }

    /// Returns a lock claim that has queued behind the holders of a name.
    pub(crate) async fn queue(&self, job: &LockName) -> Claim {
        let waiter = Claim::queueing(job.clone(), LONG_TTL);
        assert_refused(&*self.store, &waiter).await;
        waiter
    }

    /// The claim's lease, as another process sees it.
    pub(crate) async fn seen(&self, claim: &Claim) -> HeldBy {
        let holders = self.rival.inspect(claim.name(), claim.share().space()).await.unwrap();
        let found = holders.iter().find(|by| by.holder == Some(claim.holder()));
        found.unwrap_or_else(|| panic!("{claim:?} is not among the holders: {holders:?}")).clone()
    }

    /// Backdates all leases, as if this time had passed. The row of a shared name keeps its expiry in the year 9999.
    pub(crate) async fn age(&self, time: Duration) {
        let time = format!("interval '{} seconds'", time.as_secs());
        for table in &self.tables {
            self.sql(&format!(
                "update {table} set since = since - {time},
                 expires_at = case when expires_at < '9999-01-01' then expires_at - {time} else expires_at end"
            ))
            .await;
        }
    }

    pub(crate) async fn expire(&self) {
        self.age(2 * LONG_TTL).await;
    }

    /// Polls `call` until a trigger has paused its statement in the server. Later statements are not paused.
    pub(crate) async fn pause(&self, point: Point, call: &mut (impl Future<Output: Debug> + Unpin)) -> Pause {
        static PAUSES: AtomicU32 = AtomicU32::new(0);
        let id = PAUSES.fetch_add(1, Ordering::Relaxed);
        let (event, tables, level, occurrence) = match point {
            Point::NameInsert => ("insert", &self.tables[..1], "statement", 1),
            Point::NameUpdate => ("update", &self.tables[..1], "statement", 1),
            Point::SecondNameUpdate => ("update", &self.tables[..1], "statement", 2),
            Point::ShareInsert => ("insert", &self.tables[1..], "statement", 1),
            Point::RowWrite => ("insert or update or delete", &self.tables[..], "row", 1),
        };
        let lock = format!("pg_advisory_xact_lock(-1, {id})");
        self.sql(&format!(
            "create sequence {{t}}_count{id};
             create or replace function {{t}}_pause() returns trigger
             language plpgsql security definer set lock_timeout = 0 as $$ begin
                 if tg_name = 'pause{id}' then
                     if nextval('{{t}}_count{id}') = {occurrence} then perform {lock}; end if;
                 end if;
                 if tg_op = 'DELETE' then return old; end if;
                 return new;
             end $$"
        ))
        .await;
        for table in tables {
            let trigger = format!("pause{id} before {event} on {table} for each {level}");
            self.sql(&format!("create trigger {trigger} execute function {{t}}_pause()")).await;
        }
        let mut transaction = self.begin(&format!("select {lock}")).await;
        tokio::select! {
            outcome = call => panic!("the call ended without a pause: {outcome:?}"),
            () = until_blocking(&mut transaction) => {}
        }
        Pause(transaction)
    }

    /// Starts `calls` while the store's connection is occupied, so that they form its next message.
    pub(crate) async fn start_together<F: Future>(&self, calls: F) -> Pin<Box<F>> {
        let blocker = claim(&unique_name("blocker"), Share::Lock);
        let mut blocking = self.store.request(&blocker);
        let pause = self.pause(Point::RowWrite, &mut blocking).await;
        let mut calls = Box::pin(calls);
        assert!(calls.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        pause.resume().await;
        blocking.await.unwrap();
        calls
    }

    /// Records the message and the transaction of each later update of the lease table.
    pub(crate) async fn record_writes(&self) {
        self.sql(
            "create table {t}_writes (
                 id serial, name text, message timestamptz default statement_timestamp(),
                 transaction bigint default txid_current());
             create function {t}_record() returns trigger language plpgsql
                 as 'begin insert into {t}_writes (name) values (new.name); return null; end';
             create trigger record after update on {t} for each row execute function {t}_record()",
        )
        .await;
    }

    /// Says how many messages and transactions have made the last recorded writes of these names.
    pub(crate) fn last_writes(&self, names: &[&LockName]) -> String {
        let names: Vec<_> = names.iter().map(|job| format!("'{job}'")).collect();
        self.table.server.psql(&format!(
            "select count(distinct message) || ' messages, ' || count(distinct transaction) || ' transactions'
             from (select distinct on (name) * from {}_writes where name in ({}) order by name, id desc) w",
            self.table.name,
            names.join(", ")
        ))
    }

    pub(crate) fn count_writes(&self, job: &LockName) -> usize {
        let count = format!("select count(*) from {}_writes where name = '{job}'", self.table.name);
        self.table.server.psql(&count).parse().unwrap()
    }
}

pub(crate) const ADVISORY: &str = "&mode=advisory&key_form=sqlx";

/// Returns once another session waits for this transaction.
pub(crate) async fn until_blocking(transaction: &mut Transaction<'static, Postgres>) {
    const IS_BLOCKING: &str =
        "select exists (select from pg_locks where not granted and pg_backend_pid() = any (pg_blocking_pids(pid)))";
    eventually("a blocked statement", async || {
        sqlx::query_scalar::<_, bool>(IS_BLOCKING).fetch_one(&mut **transaction).await.unwrap()
    })
    .await;
}

pub(crate) fn permit(limit: u32) -> Share {
    Share::Permit(NonZeroU32::new(limit).unwrap())
}

pub(crate) fn claim(job: &LockName, share: Share) -> Claim {
    Claim::new(job.clone(), LONG_TTL).with_share(share)
}

pub(crate) async fn assert_refused(store: &dyn LockStore, claim: &Claim) {
    let attempt = request(store, claim).await;
    assert!(matches!(attempt, Attempt::Held(_)), "{:?} was granted beside a holder: {attempt:?}", claim.share());
}

/// Renews a lease, and returns whether it is held.
pub(crate) async fn renew(store: &dyn LockStore, claim: &Claim) -> Result<bool> {
    let batch = RenewalBatch::new(&Clock::system(), [claim.clone()]);
    store.renew(&batch).await?;
    Ok(matches!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::HeldFor(_))))
}

/// Converts a lease from [`Scene::hold`], and returns whether that was granted.
pub(crate) async fn convert(store: &dyn LockStore, claim: &Claim, to: Share) -> Result<bool> {
    let lease = store.converter().unwrap().convert(claim, claim.token().unwrap(), to).await?;
    Ok(lease.is_some())
}
