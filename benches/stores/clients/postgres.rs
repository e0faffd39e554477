//! An upsert and an update; and `pg_advisory_lock`.

use std::sync::Arc;

use sqlx::PgConnection;

use super::bare::{Bare, Requests};
use super::pool::{Borrowed, Pool};
use super::version;
use crate::worker::{Lock, Result, serve};

const HOLDER: &str = "0123456789abcdef0123456789abcdef";
const UPSERT: &str = "insert into bare (name, holder, token, expires_at)
    values ($1, $2, 1, clock_timestamp() + interval '60 s')
    on conflict (name) do update set holder = excluded.holder, token = bare.token + 1, expires_at = excluded.expires_at
    where bare.holder is null or bare.expires_at <= clock_timestamp() returning token";
const UPDATE: &str = "update bare set holder = null where name = $1 and holder = $2";
const LOCK: &str = "select pg_advisory_lock(hashtextextended($1, 0))";
const UNLOCK: &str = "select pg_advisory_unlock(hashtextextended($1, 0))";

pub(super) async fn work_bare(url: &str) -> Result<()> {
    let pool = Pool::<PgConnection>::new(url);
    serve(version("sqlx"), |name| Bare { requests: pool.clone(), name }).await
}

impl Requests for Arc<Pool<PgConnection>> {
    type Held = ();

    async fn take(&self, name: &str) -> Result<Option<()>> {
        let mut borrowed = self.borrow().await?;
        Ok(sqlx::query(UPSERT).bind(name).bind(HOLDER).fetch_optional(borrowed.connection()).await?.map(drop))
    }

    async fn unlock(&self, name: &str, (): ()) -> Result<()> {
        let mut borrowed = self.borrow().await?;
        sqlx::query(UPDATE).bind(name).bind(HOLDER).execute(borrowed.connection()).await?;
        Ok(())
    }
}

/// A session-level advisory lock, which occupies a connection while it is awaited or held.
struct Advisory {
    pool: Arc<Pool<PgConnection>>,
    name: String,
}

pub(super) async fn work_advisory(url: &str) -> Result<()> {
    let pool = Pool::new(url);
    serve(version("sqlx"), |name| Advisory { pool: pool.clone(), name }).await
}

impl Lock for Advisory {
    type Held = Borrowed<PgConnection>;

    async fn acquire(&self) -> Result<Self::Held> {
        let mut borrowed = self.pool.borrow().await?;
        sqlx::query(LOCK).bind(&self.name).execute(borrowed.connection()).await?;
        Ok(borrowed)
    }

    async fn release(&self, mut held: Self::Held) -> Result<()> {
        sqlx::query(UNLOCK).bind(&self.name).execute(held.connection()).await?;
        Ok(())
    }
}
