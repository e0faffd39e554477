//! [`Lender`]: the program's own pool, which lends connections to the store.

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::sql::{Lent, Loan, check_pool_size, pool_closed};
use lock_core::{Effect, Error, Result, random};
use sqlx::pool::{CloseEvent, PoolConnection};
use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection, PgPool, Postgres, Row as _};
use tokio::time::timeout;

use crate::config::PostgresConfig;
use crate::connect_options::{MARK_SETTING, direct_settings};
use crate::connection::{Client, Connection, ConnectionKind};
use crate::current_primary::CurrentPrimary;
use crate::endpoint::Endpoint;
use crate::error;
use crate::primary::check_server;

/// The program's own pool, which lends connections to the store.
#[derive(Clone, Debug)]
pub(crate) struct Lender {
    pool: PgPool,
    /// The server and the database, for messages.
    server: Arc<str>,
}

/// Inside a transaction, the two times differ. sqlx does not know of a transaction whose `begin()` was cancelled.
const IS_IDLE: &str = "select pg_catalog.now() operator(pg_catalog.=) pg_catalog.statement_timestamp()";

/// How long to wait for a replaced connection to close. It cannot while its runtime is idle.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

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

    /// Describes the pool, so that stores with the same connection settings can share connections.
    pub(crate) fn loan(&self, config: &PostgresConfig, kind: ConnectionKind) -> Loan {
        let options = self.pool.options();
        Loan {
            pool: std::ptr::from_ref(options).addr(),
            max_connections: options.get_max_connections(),
            settings: format!("{kind:?} {:?} {:?}", config.connect_timeout, config.response_timeout),
        }
    }

    pub(crate) fn close_event(&self) -> CloseEvent {
        self.pool.close_event()
    }

    /// Takes a slot of the pool, and replaces its connection with a new one from the same options and hooks.
    /// The old one may have any session state, and works only while the runtime that opened it is driven.
    async fn take_slot(&self) -> Result<PoolConnection<Postgres>, sqlx::Error> {
        // `acquire` pings an idle connection, which hangs if that runtime is idle.
        let mut slot = match self.pool.try_acquire() {
            Some(slot) => slot,
            None => self.pool.acquire().await?,
        };
        slot.close_on_drop();
        let opener = self.pool.options().clone().max_connections(1).min_connections(0);
        let opener = opener.idle_timeout(None).max_lifetime(None).connect_lazy_with(self.options());
        let new = opener.acquire().await?.detach();
        let old = std::mem::replace(&mut *slot, new);
        drop(timeout(CLOSE_TIMEOUT, old.close()).await);
        Ok(slot)
    }

    /// Takes a connection out of the pool, checks that it leads to the primary, and gives it the
    /// settings of a direct one.
    pub(crate) async fn lend(
        &self,
        config: &PostgresConfig,
        kind: ConnectionKind,
        primary: &Arc<CurrentPrimary>,
    ) -> Result<Connection> {
        let limit = config.connect_timeout;
        let lending = async {
            let slot = self.take_slot().await.map_err(|failed| match failed {
                sqlx::Error::PoolClosed => pool_closed(&self.server),
                failed => error::classify_connect(&self.server, &failed),
            })?;
            let mut client = Client::Lent(Lent::new(slot));
            let is_idle =
                sqlx::raw_sql(IS_IDLE).fetch_one(&mut *client).await.and_then(|row| row.try_get::<bool, _>(0));
            if !is_idle.map_err(|failed| error::classify_connect(&self.server, &failed))? {
                let text = "the pool's after_connect hook leaves a transaction open; commit it there";
                return Err(Error::invalid_config(format!("{}: {text}", self.server)));
            }
            let mark = random::hex128();
            if kind == ConnectionKind::Direct {
                let settings = sqlx::raw_sql(AssertSqlSafe(direct_settings(config, &mark)));
                let set = settings.execute(&mut *client).await;
                set.map_err(|failed| error::classify_connect(&self.server, &failed))?;
            }
            let endpoint = Endpoint::of_pool(self.options());
            let mut connection = check_server(config, client, endpoint, &self.server, kind, &mark).await?;
            connection.register(primary, 0).await;
            Ok(connection)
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
