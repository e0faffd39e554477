//! The calls of sqlx that may open a connection.
//!
//! Each of their futures contains sqlx's whole login. They are boxed in one module, so that they share its code.

use lock_sql::BoxFuture;
use sqlx::pool::PoolConnection;
use sqlx::postgres::{PgConnectOptions, PgListener, PgNotification, PgPoolOptions};
use sqlx::{Connection as _, PgConnection, PgPool, Postgres, Result};

pub(super) fn connect(options: PgConnectOptions) -> BoxFuture<'static, Result<PgConnection>> {
    Box::pin(async move { PgConnection::connect_with(&options).await })
}

pub(super) fn open_pool(pool: PgPoolOptions, options: PgConnectOptions) -> BoxFuture<'static, Result<PgPool>> {
    Box::pin(pool.connect_with(options))
}

pub(super) fn acquire(pool: &PgPool) -> BoxFuture<'_, Result<PoolConnection<Postgres>>> {
    Box::pin(pool.acquire())
}

pub(super) fn listen<'a>(pool: &'a PgPool, channel: &'a str) -> BoxFuture<'a, Result<PgListener>> {
    Box::pin(async move {
        let mut listener = PgListener::connect_with(pool).await?;
        listener.eager_reconnect(false);
        listener.listen(channel).await?;
        Ok(listener)
    })
}

pub(super) fn try_recv(listener: &mut PgListener) -> BoxFuture<'_, Result<Option<PgNotification>>> {
    Box::pin(listener.try_recv())
}
