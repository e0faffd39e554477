//! Connections that are borrowed from the application's pool.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Effect, Error, ErrorExt as _, Result, random};
use lock_sql::{BoxFuture, Lender, Lent};
use sqlx::pool::PoolConnection;
use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, Connection as _, Row as _};
use tokio::time::timeout;

use crate::client::connect::{MARK_SETTING, check_server, direct_settings};
use crate::client::connection::{Connection, ConnectionKind};
use crate::client::failover::CurrentPrimary;
use crate::client::socket::{RawConnection, Socket, for_primary};
use crate::client::sqlx_calls;
use crate::client::tls::Endpoint;
use crate::config::PostgresConfig;
use crate::error;

pub(crate) type PgLender = Lender<sqlx::Postgres>;

/// Inside a transaction, the two times differ. sqlx does not know of a transaction whose `begin()` was cancelled.
const IS_IDLE: &str = "select pg_catalog.now() operator(pg_catalog.=) pg_catalog.statement_timestamp()";

/// How long to wait for a replaced connection to close. It cannot while its runtime is idle.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

pub(super) fn new(pool: sqlx::PgPool) -> PgLender {
    let options = pool.connect_options();
    let host = options.get_host();
    let port = options.get_port();
    let server = format!("postgres {host}:{port}/{}", options.get_database().unwrap_or_default());
    Lender { pool, acquire: sqlx_calls::acquire, server, classify: error::classify_connect }
}

/// The options of the pool's next connection, including the current login.
pub(super) fn options(lender: &PgLender) -> PgConnectOptions {
    PgConnectOptions::clone(&lender.pool.connect_options())
}

/// Takes a slot of the pool, and fills it with a new connection to the primary, made with the pool's options and hooks.
///
/// The slot keeps the store within the pool's size. Its old connection is replaced, because the application may have
/// left a transaction open on it. A grant inside that transaction would be reported, but never committed.
pub(super) fn lend<'a>(
    lender: &'a PgLender,
    config: &'a PostgresConfig,
    kind: ConnectionKind,
    primary: &'a Arc<CurrentPrimary>,
) -> BoxFuture<'a, Result<Connection>> {
    let open = move |mut slot: PoolConnection<sqlx::Postgres>| async move {
        let failure = |failed| error::classify_check(&lender.server, &failed);
        // sqlx runs the `after_connect` hook only for a pool, so a temporary one opens the connection.
        let opener = lender.pool.options().clone().max_connections(1).min_connections(0);
        let opener = opener.idle_timeout(None).max_lifetime(None).connect_lazy_with(options(lender));
        let new = sqlx_calls::acquire(&opener).await.map_err(|failed| lender.error(&failed))?.detach();
        drop(timeout(CLOSE_TIMEOUT, std::mem::replace(&mut *slot, new).close()).await);
        let mut client = Socket::Plain(RawConnection::Lent(Lent::new(slot)));
        let is_idle = client.fetch_one(IS_IDLE.into()).await.and_then(|row| row.try_get::<bool, _>(0));
        if !is_idle.map_err(failure)? {
            let text = "the pool's after_connect hook leaves a transaction open; commit it there";
            return Err(Error::invalid_config(format!("{}: {text}", lender.server)));
        }
        let mark = random::hex128();
        if kind == ConnectionKind::Direct {
            client.send(direct_settings(config, &mark).into(), None).await.map_err(failure)?;
        }
        let endpoint = Endpoint::of_pool(options(lender));
        let mut connection = check_server(config, client, endpoint, &lender.server, kind, &mark).await?;
        connection.register(primary, 0).await?;
        Ok(connection)
    };
    Box::pin(lender.lend(config.connect_timeout, open))
}

/// Returns true if the pool connects through a transaction pooler. The probe uses a temporary connection outside the
/// pool.
pub(crate) async fn has_pooler(lender: &PgLender, config: &PostgresConfig) -> Result<bool> {
    let mark = random::hex128();
    let options = options(lender).application_name(&config.application_name()).options([(MARK_SETTING, &mark)]);
    let detecting = async {
        let mut client = match sqlx_calls::connect(options).await {
            Err(failed) if error::is_unknown_setting(&failed) => return Ok(true),
            client => client.map_err(|failed| lender.error(&failed))?,
        };
        let failure = |failed| error::classify_check(&lender.server, &failed);
        let text = format!("select pg_catalog.current_setting('{MARK_SETTING}', true)");
        let row =
            sqlx::raw_sql(AssertSqlSafe(for_primary(text.into()))).fetch_one(&mut client).await.map_err(failure)?;
        client.close().await.map_err(failure)?;
        Ok(row.try_get::<Option<String>, _>(0).map_err(failure)? != Some(mark))
    };
    let limit = config.connect_timeout;
    match timeout(limit, detecting).await {
        Ok(found) => found,
        Err(_) => Err(Error::no_answer(format_args!("{}: connecting", lender.server), limit, Effect::None)),
    }
}
