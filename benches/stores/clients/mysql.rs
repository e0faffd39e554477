//! Two updates; and `GET_LOCK`.

use std::sync::Arc;

use sqlx::MySqlConnection;

use super::bare::{Bare, Requests};
use super::pool::{Borrowed, Pool};
use super::version;
use crate::worker::{Lock, Result, serve};

const HOLDER: &str = "0123456789abcdef0123456789abcdef";
const ADD: &str = "insert ignore into bare values (?, null, 0, utc_timestamp(6))";
const ACQUIRE: &str = "update bare set holder = ?, token = last_insert_id(token + 1),
        expires_at = utc_timestamp(6) + interval 60 second
    where name = ? and (holder is null or expires_at <= utc_timestamp(6))";
const RELEASE: &str = "update bare set holder = null where name = ? and holder = ?";

/// The requests of one lock. Its row is inserted on first use.
struct Rows {
    pool: Arc<Pool<MySqlConnection>>,
    added: tokio::sync::OnceCell<()>,
}

pub(super) async fn work_bare(url: &str) -> Result<()> {
    let pool = Pool::<MySqlConnection>::new(url);
    let rows = || Rows { pool: pool.clone(), added: Default::default() };
    serve(version("sqlx"), |name| Bare { requests: rows(), name }).await
}

impl Requests for Rows {
    type Held = ();

    async fn take(&self, name: &str) -> Result<Option<()>> {
        let mut borrowed = self.pool.borrow().await?;
        let add = async { sqlx::query(ADD).bind(name).execute(borrowed.connection()).await.map(drop) };
        self.added.get_or_try_init(|| add).await?;
        let acquired = sqlx::query(ACQUIRE).bind(HOLDER).bind(name).execute(borrowed.connection()).await?;
        Ok((acquired.rows_affected() == 1).then_some(()))
    }

    async fn unlock(&self, name: &str, (): ()) -> Result<()> {
        let mut borrowed = self.pool.borrow().await?;
        sqlx::query(RELEASE).bind(name).bind(HOLDER).execute(borrowed.connection()).await?;
        Ok(())
    }
}

/// A named lock, which occupies a connection while it is awaited or held.
struct Named {
    pool: Arc<Pool<MySqlConnection>>,
    name: String,
}

pub(super) async fn work_named(url: &str) -> Result<()> {
    let pool = Pool::new(url);
    serve(version("sqlx"), |name| Named { pool: pool.clone(), name }).await
}

impl Lock for Named {
    type Held = Borrowed<MySqlConnection>;

    async fn acquire(&self) -> Result<Self::Held> {
        let mut borrowed = self.pool.borrow().await?;
        let query = sqlx::query_scalar::<_, Option<i64>>("select get_lock(?, 3600)").bind(&self.name);
        match query.fetch_one(borrowed.connection()).await? {
            Some(1) => Ok(borrowed),
            other => Err(format!("GET_LOCK returned {other:?}").into()),
        }
    }

    async fn release(&self, mut held: Self::Held) -> Result<()> {
        sqlx::query("do release_lock(?)").bind(&self.name).execute(held.connection()).await?;
        Ok(())
    }
}
