//! Deployments for the conformance suite, each in a separate schema of one server.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use lock_conformance::steps::patient;
use lock_conformance::{Deployment, Factory, Failure, async_trait};
use lock_core::{Clock, LockStore, Registry, StoreUrl};
#[cfg(feature = "sqlx-pool")]
use lock_postgres::PostgresConfig;
use lock_postgres::{PostgresDriver, PostgresStore};
use lock_testkit::{PgBouncer, Pgpool, PostgresServer};

/// A store that is being opened.
type Opening = Pin<Box<dyn Future<Output = lock_core::Result<Arc<dyn LockStore>>> + Send>>;
type Open = fn(StoreUrl) -> Opening;

fn by_url(url: StoreUrl) -> Opening {
    Box::pin(async move { Registry::new().with(PostgresDriver).open(&url, &Clock::system()).await })
}

/// Opens a store over an application pool, with the URL's table, timeouts and failover mode.
#[cfg(feature = "sqlx-pool")]
fn over_pool(url: StoreUrl) -> Opening {
    Box::pin(async move {
        let all = PostgresConfig::from_url(&url)?;
        let options = sqlx::postgres::PgConnectOptions::new_without_pgpass();
        let (host, port) = &all.hosts[0];
        let options = options.host(host).port(port.unwrap_or(5432)).username("app").database("postgres");
        let options = options.application_name(&format!("leasehold {}", all.table));
        let mut config = PostgresConfig::default();
        (config.table, config.prune_after) = (all.table, all.prune_after);
        (config.connect_timeout, config.response_timeout) = (all.connect_timeout, all.response_timeout);
        config.failover = all.failover;
        let pool = sqlx::postgres::PgPoolOptions::new().max_connections(4).connect_lazy_with(options);
        Ok(Arc::new(PostgresStore::from_pool(pool, config).await?) as _)
    })
}

/// Starts a server with the role `app`, which gets only the documented privileges.
fn start_server() -> Arc<PostgresServer> {
    let server = PostgresServer::start(&[]);
    server.psql("create role app login");
    Arc::new(server)
}

/// One server for all cases.
pub(crate) struct PostgresFactory {
    url: String,
    /// Opens a store at a URL.
    open: Open,
    keys: &'static str,
    deployments: AtomicU32,
    _pooler: Option<PgBouncer>,
    pgpool: Option<Pgpool>,
    server: Arc<PostgresServer>,
}

impl PostgresFactory {
    /// Connects directly to the server, with these URL parameters.
    pub(crate) fn directly(keys: &'static str) -> PostgresFactory {
        let server = start_server();
        PostgresFactory {
            url: server.url(),
            open: by_url,
            keys,
            deployments: AtomicU32::new(0),
            _pooler: None,
            pgpool: None,
            server,
        }
    }

    /// Connects with an application pool instead.
    #[cfg(feature = "sqlx-pool")]
    pub(crate) fn over_pool(self) -> PostgresFactory {
        PostgresFactory { open: over_pool, ..self }
    }

    /// Connects through a transaction pooler.
    pub(crate) fn pooled(keys: &'static str) -> PostgresFactory {
        let server = start_server();
        let pooler = PgBouncer::start(&server);
        let (url, deployments) = (pooler.url(), AtomicU32::new(0));
        PostgresFactory { url, open: by_url, keys, deployments, _pooler: Some(pooler), pgpool: None, server }
    }

    /// Connects through Pgpool-II, whose standby has stopped replaying. With the function list, it balances all the
    /// reads that it does by default, and most others.
    pub(crate) fn behind_pgpool(keys: &'static str) -> PostgresFactory {
        let direct = PostgresFactory::directly(keys);
        // Parallel cases need more than 32 connections, and those that Pgpool-II caches must fit in the server too.
        let pgpool = Pgpool::start(&direct.server, &[Pgpool::FUNCTION_LIST, "num_init_children = 150", "max_pool = 1"]);
        PostgresFactory { url: pgpool.url(), pgpool: Some(pgpool), ..direct }
    }

    fn is_advisory(&self) -> bool {
        self.keys.contains("advisory")
    }
}

struct Schema {
    url: String,
    open: Open,
    name: String,
    server: Arc<PostgresServer>,
}

#[async_trait]
impl Factory for PostgresFactory {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        let name = format!("s{}", self.deployments.fetch_add(1, Ordering::Relaxed));
        let url = match self.is_advisory() {
            false => format!("{}?table={name}.lease{}", self.url, self.keys),
            // Advisory locks are per database, regardless of the table.
            true => {
                self.server.psql(&format!("create database {name}"));
                if let Some(pgpool) = &self.pgpool {
                    pgpool.catch_up(&self.server);
                }
                let url = format!("{}/{name}", self.url.trim_end_matches("/postgres"));
                format!("{url}?table={name}.lease{}", self.keys)
            }
        };
        Registry::new().with(PostgresDriver).init(&patient(&url)?).await?;
        let (database, tables) = match self.is_advisory() {
            false => ("postgres", format!("{name}.lease, {name}.lease_shares, {name}.lease_queue")),
            true => (name.as_str(), format!("{name}.lease")),
        };
        let grants = format!(
            "grant usage on schema {name} to app; grant select, insert, update, delete on {tables} to app;
             grant select, update on {name}.lease_meta to app"
        );
        let granted = self.server.psql_command().args(["-d", database, "-c", &grants]).status();
        assert!(granted.is_ok_and(|status| status.success()), "{grants}");
        let url = url.replace("postgres@", "app@");
        Ok(Arc::new(Schema { url, open: self.open, name, server: self.server.clone() }))
    }

    fn ttl(&self) -> Duration {
        Duration::from_millis(1_500)
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        // Both modes have the same codes.
        PostgresStore::FINDING_CODES
    }

    fn ends_sessions(&self) -> bool {
        // Pgpool-II takes a terminated backend for a shutdown, and detaches the primary that all cases share.
        self.is_advisory() && self.pgpool.is_none()
    }
}

#[async_trait]
impl Deployment for Schema {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok((self.open)(patient(&self.url)?).await?)
    }

    async fn end_sessions(&self) -> Result<(), Failure> {
        // The application name identifies this deployment's connections.
        let end = "select pg_terminate_backend(pid) from pg_stat_activity where application_name = ";
        self.server.psql(&format!("{end}'leasehold {}.lease'", self.name));
        Ok(())
    }
}
