//! [`Lender`]: the program's own pool, which lends connections to the store.

use std::sync::Arc;

use lock_core::kit::sql::{Lent, check_pool_size, pool_closed};
use lock_core::{Effect, Error, Result, random};
use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection, PgPool, Row as _};
use tokio::time::timeout;

use crate::config::PostgresConfig;
use crate::connect_options::{MARK_SETTING, direct_settings};
use crate::connection::{Client, Connection, ConnectionKind};
use crate::error;
use crate::primary::check_server;

/// The program's own pool, which lends connections to the store.
#[derive(Clone, Debug)]
pub(crate) struct Lender {
    pool: PgPool,
    /// The server and the database, for messages.
    server: Arc<str>,
}

impl Lender {
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for a pool that is too small.
    pub(crate) fn new(pool: PgPool) -> Result<Lender> {
        check_pool_size(pool.options().get_max_connections())?;
        let options = pool.connect_options();
        let (host, port) = (options.get_host(), options.get_port());
        let server = format!("postgres {host}:{port}/{}", options.get_database().unwrap_or_default());
        Ok(Lender { pool, server: Arc::from(server) })
    }

    /// The options of the pool's next connection, with the login that is right now.
    pub(crate) fn options(&self) -> PgConnectOptions {
        PgConnectOptions::clone(&self.pool.connect_options())
    }

    /// Takes a connection out of the pool, checks that it leads to the primary, and gives it the
    /// settings of a direct one.
    pub(crate) async fn lend(&self, config: &PostgresConfig, kind: ConnectionKind) -> Result<Connection> {
        let limit = config.connect_timeout;
        let lending = async {
            let mut connection = self.pool.acquire().await.map_err(|failed| match failed {
                sqlx::Error::PoolClosed => pool_closed(&self.server),
                failed => error::classify_connect(&self.server, &failed),
            })?;
            connection.close_on_drop();
            let mut client = Client::Lent(Lent::new(connection));
            let mark = random::hex128();
            if kind == ConnectionKind::Direct {
                let settings = sqlx::raw_sql(AssertSqlSafe(direct_settings(config, &mark)));
                let set = settings.execute(&mut *client).await;
                set.map_err(|failed| error::classify_connect(&self.server, &failed))?;
            }
            check_server(client, self.options(), &self.server, kind, &mark).await
        };
        let late = |_| {
            let what = format_args!("{}: getting a connection from the application's pool", self.server);
            Err(Error::no_answer(what, limit, Effect::None))
        };
        timeout(limit, lending).await.unwrap_or_else(late)
    }

    /// True if a pooler that shares connections between transactions is between the pool and the
    /// server. It opens a connection beside the pool to find out, and closes it.
    pub(crate) async fn has_pooler(&self, config: &PostgresConfig) -> Result<bool> {
        let mark = random::hex128();
        let options = self.options().application_name(&config.application_name()).options([(MARK_SETTING, &mark)]);
        let detecting = async {
            let mut client = match PgConnection::connect_with(&options).await {
                Err(failed) if error::is_unknown_setting(&failed) => return Ok(true),
                client => client?,
            };
            let text = format!("select pg_catalog.current_setting('{MARK_SETTING}', true)");
            let row = sqlx::raw_sql(AssertSqlSafe(text)).fetch_one(&mut client).await?;
            client.close().await?;
            Ok(row.try_get::<Option<String>, _>(0)? != Some(mark))
        };
        let limit = config.connect_timeout;
        match timeout(limit, detecting).await {
            Ok(found) => found.map_err(|failed| error::classify_connect(&self.server, &failed)),
            Err(_) => Err(Error::no_answer(format_args!("{}: connecting", self.server), limit, Effect::None)),
        }
    }
}
