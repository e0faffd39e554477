//! The procedures of `fence.sql`: their row locks, and the marks that they keep during a move.

use std::sync::Arc;

use lock_testkit::fixture::unique_mariadb_url;
use lock_testkit::{MariaDb, equal, eventually};
use sqlx::{MySql, MySqlExecutor, MySqlPool, Transaction};
use tokio::task::JoinHandle;

use crate::fixture::shared_server;
use crate::gate::count_row_waits;

/// A database with the procedures.
struct Fence {
    server: Arc<MariaDb>,
    database: String,
    pool: MySqlPool,
}

impl Fence {
    async fn install() -> Fence {
        let server = shared_server();
        let url = unique_mariadb_url();
        let database = url.rsplit('/').next().unwrap().to_owned();
        // Without a strict mode, only the procedures' own checks keep the server from cutting a value off.
        server.sql(&format!("use {database}; set sql_mode = '';\n{}", lock_mysql::FENCE_SQL));
        Fence { server, database, pool: MySqlPool::connect(&url).await.unwrap() }
    }

    async fn until_waiting(&self, count: usize) {
        eventually("waits for the row", async || equal(count_row_waits(&self.server, &self.database), count)).await;
    }

    /// Queues for the row of a name, in a new transaction.
    fn lock_row(&self, name: &'static str) -> JoinHandle<Transaction<'static, MySql>> {
        let pool = self.pool.clone();
        tokio::spawn(async move {
            let mut transaction = pool.begin().await.unwrap();
            let lock = sqlx::query("select 1 from fence_marks where name = ? for update").bind(name);
            lock.execute(&mut *transaction).await.unwrap();
            transaction
        })
    }

    /// Lets the one call that waits for the row have it, and takes it back as soon as that call unlocks it.
    async fn yield_row(&self, name: &'static str, holder: Transaction<'static, MySql>) -> Transaction<'static, MySql> {
        self.until_waiting(1).await;
        let next = self.lock_row(name);
        self.until_waiting(2).await;
        holder.commit().await.unwrap();
        next.await.unwrap()
    }
}

async fn enter(session: impl MySqlExecutor<'_>, name: &str, token: &str) -> sqlx::Result<()> {
    sqlx::query("call enter_fence(?, ?)").bind(name).bind(token).execute(session).await.map(drop)
}

async fn admits(session: impl MySqlExecutor<'_>, name: &str, token: &str) -> bool {
    let Err(error) = enter(session, name, token).await else { return true };
    assert!(error.to_string().contains("LATE0"), "{error}");
    false
}

async fn adopt(pool: &MySqlPool, realm: &str, prefix: &str) -> sqlx::Result<()> {
    sqlx::query("call adopt_fence_realm(?, ?)").bind(realm).bind(prefix).execute(pool).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_holder_is_refused_despite_its_older_snapshot() {
    let Fence { pool, .. } = &Fence::install().await;
    assert!(admits(pool, "job", "x.7.r").await);
    let mut stale = pool.begin().await.unwrap();
    sqlx::query("select * from fence_marks").execute(&mut *stale).await.unwrap();
    assert!(admits(pool, "job", "x.8.r").await);
    // With `innodb_snapshot_isolation`, the server itself refuses the call.
    assert!(enter(&mut *stale, "job", "x.7.r").await.is_err(), "a stale holder was admitted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn call_in_autocommit_mode_overwrites_no_newer_marks() {
    let fence = Fence::install().await;
    // Each case is named after the only column that the overtaking call changes.
    for (name, first, slow, overtaking, stale) in [
        ("highest", "s.1.a", "s.2.a", "s.4.a", ["x.1.a", "x.3.a"]),
        ("exclusive", "s.2.a", "s.4.a", "x.2.a", ["s.1.a", "x.3.a"]),
        ("realm", "s.1.a+s.1.b", "s.2.a+s.2.b", "s.4.a+s.4.b", ["x.3.a", "x.3.b"]),
    ] {
        assert!(admits(&fence.pool, name, first).await);
        let holder = fence.lock_row(name).await.unwrap();
        let overtake = async {
            // The slow call runs its insert, and then its read.
            let holder = fence.yield_row(name, holder).await;
            let mut holder = fence.yield_row(name, holder).await;
            assert!(admits(&mut *holder, name, overtaking).await);
            holder.commit().await.unwrap();
        };
        let (is_admitted, ()) = tokio::join!(admits(&fence.pool, name, slow), overtake);
        assert!(is_admitted, "{slow} was refused");
        for token in stale {
            assert!(!admits(&fence.pool, name, token).await, "{token} was admitted after {overtaking} and {slow}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adoption_keeps_the_marks_of_concurrent_writers() {
    let fence = Fence::install().await;
    assert!(admits(&fence.pool, "job", "x.1.a").await);
    let mut holder = fence.pool.begin().await.unwrap();
    assert!(admits(&mut *holder, "job", "x.3.a").await);
    let write = async {
        let mut holder = fence.yield_row("job", holder).await;
        assert!(!admits(&mut *holder, "job", "x.2.a+x.1.b").await, "the earlier writer's marks were lost");
        assert!(admits(&mut *holder, "job", "x.5.a+x.5.b").await);
        holder.commit().await.unwrap();
    };
    let (adopted, ()) = tokio::join!(adopt(&fence.pool, "b", ""), write);
    adopted.unwrap();
    assert!(!admits(&fence.pool, "job", "x.4.b").await, "the later writer's marks were lost");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_holders_are_refused_in_each_phase_of_a_move() {
    let Fence { pool, .. } = &Fence::install().await;
    assert!(admits(pool, "unmoved", "x.1.a").await);
    // Each history has admitted tokens and adoptions, and is followed by a stale token.
    for (history, stale) in [
        ("x.1.a+x.1.b, x.2.a", "x.2.b"),
        ("x.1.a+x.1.b, x.2.b", "x.2.a"),
        ("x.1.a+x.1.b, x.1.c+x.2.b", "x.2.a"),
        ("x.1.a, x.2.a+x.5.b, adopt b", "x.4.b"),
        ("x.1.a, adopt b, x.1.b, adopt a", "x.1.a"),
        ("x.1.a, adopt b, x.1.b, adopt a, s.1.a", "x.1.a"),
        ("x.5.a, adopt b, adopt a", "s.4.a"),
        ("s.5.a, adopt b, adopt a", "x.4.a"),
    ] {
        let name = format!("({history})");
        for step in history.split(", ") {
            match step.strip_prefix("adopt ") {
                Some(realm) => adopt(pool, realm, &name).await.unwrap(),
                None => assert!(admits(pool, &name, step).await, "{history}: {step} was refused"),
            }
            assert!(!admits(pool, "unmoved", "x.1.b").await, "{step} applied to another name");
        }
        assert!(!admits(pool, &name, stale).await, "{stale} was admitted after {history}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_that_would_corrupt_the_marks_are_refused() {
    let Fence { pool, .. } = &Fence::install().await;
    assert!(admits(pool, "job", "x.1.a").await);
    let long = "r".repeat(1_000);
    for (outcome, reason) in [
        (enter(pool, "job", "ls1.x.9.a.other.7").await, "for another lock"),
        (enter(pool, &"ä".repeat(300), "x.1.a").await, "invalid lock name"),
        (enter(pool, "job", &format!("x.2.a+x.1.{long}")).await, "too many realms"),
        (adopt(pool, &long, "job").await, "too many realms"),
    ] {
        let error = outcome.expect_err(reason);
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[cfg(feature = "sqlx-pool")]
mod from_rust {
    use lock_core::{ErrorKind, Holder, Result, Sequencer};
    use lock_mysql::{enter_fence, enter_fence_in};

    use super::*;

    fn holder(token: &str) -> Sequencer {
        Sequencer::new("счёт/4.2'".parse().unwrap(), token.parse().unwrap(), Holder::fresh())
    }

    async fn enter_in(fence: &Fence, database: &str, token: &str) -> Result<()> {
        let mut transaction = fence.pool.begin().await.unwrap();
        enter_fence_in(database, &mut transaction, holder(token)).await?;
        transaction.commit().await.unwrap();
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn refusal_names_its_cause() {
        let fence = Fence::install().await;
        enter_in(&fence, &fence.database, "x.8.a").await.unwrap();
        for (token, cause, other) in [("x.7.a", "later holder", "realm"), ("x.9.b", "another realm", "later")] {
            let error = enter_in(&fence, &fence.database, token).await.unwrap_err();
            let text = error.to_string();
            assert!(error.kind() == ErrorKind::Fenced && text.contains(cause) && !text.contains(other), "{error:?}");
            assert!(!text.contains("pass the sequencer"), "{text}");
        }
        let missing = enter_in(&fence, "no`such", "x.8.a").await.unwrap_err();
        assert!(missing.kind() == ErrorKind::InvalidConfig && missing.to_string().contains("fence.sql"), "{missing:?}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn lock_timeout_of_the_current_holder_is_retryable() {
        let fence = Fence::install().await;
        let mut earlier = fence.pool.begin().await.unwrap();
        enter_fence(&mut earlier, holder("x.7.a")).await.unwrap();
        let mut current = fence.pool.begin().await.unwrap();
        sqlx::raw_sql("set innodb_lock_wait_timeout = 1").execute(&mut *current).await.unwrap();
        let error = enter_fence(&mut current, holder("x.8.a")).await.unwrap_err();
        assert!(error.is_retryable() && error.to_string().contains("repeat the transaction"), "{error:?}");
    }
}
