//! The connections and transactions of an application, on either server.

use lock_core::Claim;
use sqlx::mysql::{MySqlDatabaseError, MySqlPoolOptions};
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, MySql, MySqlPool, PgPool, Postgres};

pub(crate) enum Pool {
    Postgres(PgPool),
    MySql(MySqlPool),
}

pub(crate) enum Transaction {
    Postgres(sqlx::Transaction<'static, Postgres>),
    MySql(sqlx::Transaction<'static, MySql>),
}

/// Evaluates the same expression for either kind of transaction.
macro_rules! either {
    ($transaction:expr, $inner:ident => $then:expr) => {
        match $transaction {
            Transaction::Postgres($inner) => $then,
            Transaction::MySql($inner) => $then,
        }
    };
}

impl Pool {
    pub(crate) async fn connect(url: &str) -> Pool {
        match url.starts_with("postgres") {
            true => Pool::Postgres(PgPoolOptions::new().max_connections(32).connect(url).await.unwrap()),
            false => Pool::MySql(MySqlPoolOptions::new().max_connections(32).connect(url).await.unwrap()),
        }
    }

    /// Begins a transaction at the server's default isolation level.
    pub(crate) async fn begin(&self) -> Transaction {
        match self {
            Pool::Postgres(pool) => Transaction::Postgres(pool.begin().await.unwrap()),
            Pool::MySql(pool) => Transaction::MySql(pool.begin().await.unwrap()),
        }
    }

    pub(crate) async fn begin_at(&self, isolation: &str) -> Transaction {
        match self {
            Pool::Postgres(pool) => {
                let begin = format!("begin isolation level {isolation}");
                Transaction::Postgres(pool.begin_with(AssertSqlSafe(begin)).await.unwrap())
            }
            Pool::MySql(pool) => {
                let begin = format!("set transaction isolation level {isolation}; start transaction");
                Transaction::MySql(pool.begin_with(AssertSqlSafe(begin)).await.unwrap())
            }
        }
    }
}

impl Transaction {
    pub(crate) async fn run(&mut self, sql: String, values: &[&str]) -> sqlx::Result<()> {
        either!(self, inner => {
            let query = values.iter().fold(sqlx::query(AssertSqlSafe(sql)), |query, value| query.bind(*value));
            query.execute(&mut **inner).await.map(drop)
        })
    }

    pub(crate) async fn number(&mut self, sql: String) -> sqlx::Result<i64> {
        either!(self, inner => sqlx::query_scalar(AssertSqlSafe(sql)).fetch_one(&mut **inner).await)
    }

    /// Returns true if this statement of the fence admits the holder.
    pub(crate) async fn passes(&mut self, check: &str, claim: &Claim, token: u64) -> sqlx::Result<bool> {
        let (check, name, holder) = (check.to_owned(), claim.name().to_string(), claim.holder().to_string());
        either!(self, inner => {
            let check = sqlx::query(AssertSqlSafe(check)).bind(name).bind(token as i64).bind(holder);
            Ok(check.fetch_optional(&mut **inner).await?.is_some())
        })
    }

    pub(crate) async fn commit(self) -> sqlx::Result<()> {
        either!(self, inner => inner.commit().await)
    }

    pub(crate) async fn rollback(self) {
        either!(self, inner => inner.rollback().await).unwrap();
    }
}

/// Returns true if the server refused a transaction because of a concurrent one.
pub(crate) fn is_conflict(error: &sqlx::Error) -> bool {
    error.as_database_error().is_some_and(|error| match error.try_downcast_ref::<MySqlDatabaseError>() {
        Some(error) => [1020, 1213].contains(&error.number()),
        None => error.code().as_deref() == Some("40001"),
    })
}
