//! Test servers, tables and stores.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

pub(crate) use lock_conformance::steps::{codes, grant, grant_eventually, name, patient, request, warnings};
use lock_core::{Claim, FencingToken, Guarantees, LockStore, Locks, Registry, Result};
use lock_mysql::{MySqlConfig, MySqlDriver, MySqlStore};
use lock_testkit::fixture::retry;
pub(crate) use lock_testkit::fixture::{LONG_TTL, shared_mariadb as shared_server};
use lock_testkit::{MariaDb, Proxy};
use sqlx::{AssertSqlSafe, Connection as _, MySql, MySqlConnection, Transaction};

/// The tables of one test, and their server.
pub(crate) struct Table {
    pub(crate) server: Arc<MariaDb>,
    /// The name of the lease table, and of its user.
    pub(crate) name: String,
}

impl Table {
    /// New tables on the shared server.
    pub(crate) async fn new() -> Table {
        let table = Table::on(shared_server()).await;
        // MariaDB skips this comment. MySQL hides its replicas without the privilege.
        table.server.sql(&format!("/*!80000 grant process on *.* to {}@'127.0.0.1' */", table.name));
        table
    }

    /// New tables on this server.
    pub(crate) async fn on(server: Arc<MariaDb>) -> Table {
        static TABLES: AtomicU32 = AtomicU32::new(0);
        let name = format!("t{}", TABLES.fetch_add(1, Ordering::Relaxed));
        init(&format!("{}?table={name}", server.url())).await.unwrap();
        let table = Table { server, name };
        table.add_user(&table.name);
        table
    }

    /// Creates a user with the privileges that the first release documented, which must stay sufficient.
    pub(crate) fn add_user(&self, user: &str) {
        let table = &self.name;
        self.server.sql(&format!(
            "create user {user}@'127.0.0.1';
             grant select, insert, update, delete on locks.{table} to {user}@'127.0.0.1';
             grant select, insert, update, delete on locks.{table}_shares to {user}@'127.0.0.1';
             grant select, insert on locks.{table}_fence to {user}@'127.0.0.1';
             grant select, insert on locks.{table}_shares_fence to {user}@'127.0.0.1';
             grant select, update on locks.{table}_meta to {user}@'127.0.0.1'"
        ));
    }

    /// Returns the URL for the table's user, with extra parameters.
    pub(crate) fn url(&self, keys: &str) -> String {
        self.url_of(&self.name, keys)
    }

    pub(crate) fn url_of(&self, user: &str, keys: &str) -> String {
        format!("mysql://{user}@127.0.0.1:{}/locks?table={}{keys}", self.server.port(), self.name)
    }

    pub(crate) async fn open(&self) -> Arc<MySqlStore> {
        open(&self.url("")).await
    }

    /// Opens a store that reaches the server through a proxy.
    pub(crate) async fn open_through(&self, proxy: &Proxy, keys: &str) -> Arc<MySqlStore> {
        let own = format!(":{}/", self.server.port());
        open(&self.url(keys).replace(&own, &format!(":{}/", proxy.port()))).await
    }

    /// Counts the user's connections that match the SQL condition `which`.
    pub(crate) fn count_connections(&self, which: &str) -> usize {
        let of = format!("user = '{}'", self.name);
        let count = format!("select count(*) from information_schema.processlist where {of} and {which}");
        self.server.sql(&count).parse().unwrap()
    }
}

pub(crate) async fn init(url: &str) -> Result<()> {
    Registry::new().with(MySqlDriver).init(&patient(url)?).await.map(|_| ())
}

pub(crate) async fn try_open(url: &str) -> Result<Arc<MySqlStore>> {
    Ok(Arc::new(MySqlStore::connect(MySqlConfig::from_url(&patient(url)?)?).await?))
}

pub(crate) async fn open(url: &str) -> Arc<MySqlStore> {
    retry(|| try_open(url)).await
}

pub(crate) fn locks(store: &Arc<MySqlStore>) -> Locks {
    Locks::builder_of(store.clone()).ttl(LONG_TTL).build()
}

pub(crate) fn is_safe(store: &dyn LockStore) -> bool {
    store.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty()
}

/// Runs `sql` in an administrator's session, which keeps its locks until it is dropped.
pub(crate) async fn session(server: &MariaDb, sql: &str) -> MySqlConnection {
    let mut session = MySqlConnection::connect(&server.url()).await.unwrap();
    sqlx::raw_sql(AssertSqlSafe(sql.to_owned())).execute(&mut session).await.unwrap();
    session
}

/// Returns true if this statement of the fence admits the holder.
pub(crate) async fn passes(
    transaction: &mut Transaction<'_, MySql>,
    check: &str,
    claim: &Claim,
    token: &FencingToken,
) -> Result<bool, sqlx::Error> {
    let check = sqlx::query(AssertSqlSafe(check.to_owned()));
    let check = check.bind(claim.name().to_string()).bind(token.number()).bind(claim.holder().to_string());
    Ok(check.fetch_optional(&mut **transaction).await?.is_some())
}
