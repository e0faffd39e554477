//! [`Server`]: what the scenarios need from either database.

use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use lock_conformance::steps::patient;
use lock_mysql::{MySqlConfig, MySqlStore};
use lock_postgres::{PostgresConfig, PostgresStore};
use lock_testkit::{MariaDb, PgBouncer, PostgresServer};

pub(crate) trait Server: Sized + Send + Sync + 'static {
    /// The user in [`url`](Server::url).
    const ADMIN: &str;
    /// The condition for a lease row that has not been released.
    const IS_HELD: &str;
    /// What follows a user's name in `grant` and `revoke`.
    const USER_SUFFIX: &str;

    fn start() -> Self;
    fn start_with_clock() -> Self;
    /// One server for all tests that do not harm it. It ends with the last of the concurrent tests.
    fn shared() -> Arc<Self>;
    fn url(&self) -> String;
    fn port(&self) -> u16;
    fn kill(&mut self);
    fn restart(&mut self);
    fn pause(&self);
    fn resume(&self);
    fn set_clock(&self, ahead: i64);

    /// Starts a server for [`count_writes`](Server::count_writes).
    fn start_counting() -> Self;
    /// Returns how many statements have tried to change a table, whether or not they found a row.
    fn count_writes(&self) -> u32;

    fn sql(&self, sql: &str) -> String;
    /// Creates a user with the table's name, and with the documented privileges on it.
    fn add_user(&self, table: &str);
    /// Ends a user's connections, as an operator or a timeout does.
    async fn end_connections(&self, user: &str);
    /// Inserts rows of names that have been unused for eight days.
    fn insert_old_rows(&self, table: &str, rows: usize);
    async fn prune(url: &str, idle: Duration) -> u64;
    /// The URLs over which concurrent requests must behave alike, and the pooler that one of them needs.
    fn routes(&self, url: &str) -> (Option<PgBouncer>, Vec<String>);
}

/// The methods that both test servers have under the same names.
macro_rules! controls {
    ($server:ident) => {
        fn start() -> $server {
            $server::start(&[])
        }

        fn start_with_clock() -> $server {
            $server::start_with_clock()
        }

        fn shared() -> Arc<$server> {
            static SHARED: Mutex<Weak<$server>> = Mutex::new(Weak::new());
            let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
            shared.upgrade().unwrap_or_else(|| {
                let server = Arc::new($server::start(&[]));
                *shared = Arc::downgrade(&server);
                server
            })
        }

        fn url(&self) -> String {
            $server::url(self)
        }

        fn port(&self) -> u16 {
            $server::port(self)
        }

        fn kill(&mut self) {
            $server::kill(self)
        }

        fn restart(&mut self) {
            $server::restart(self)
        }

        fn pause(&self) {
            $server::pause(self)
        }

        fn resume(&self) {
            $server::resume(self)
        }

        fn set_clock(&self, ahead: i64) {
            $server::set_clock(self, ahead)
        }
    };
}

impl Server for PostgresServer {
    const ADMIN: &str = "postgres";
    const IS_HELD: &str = "holder is not null";
    const USER_SUFFIX: &str = "";

    controls!(PostgresServer);

    fn start_counting() -> PostgresServer {
        let server = PostgresServer::start(&["shared_preload_libraries=pg_stat_statements"]);
        server.psql("create extension pg_stat_statements");
        server
    }

    fn count_writes(&self) -> u32 {
        self.psql("select sum(calls) from pg_stat_statements where query ~ '(insert|update|delete) '").parse().unwrap()
    }

    fn sql(&self, sql: &str) -> String {
        self.psql(sql)
    }

    fn add_user(&self, table: &str) {
        self.psql(&format!(
            "create role {table} login;
             grant select, insert, update, delete on {table}, {table}_shares, {table}_queue to {table};
             grant select, update on {table}_meta to {table}"
        ));
    }

    async fn end_connections(&self, user: &str) {
        self.psql(&format!("select pg_terminate_backend(pid) from pg_stat_activity where usename = '{user}'"));
    }

    fn insert_old_rows(&self, table: &str, rows: usize) {
        self.psql(&format!(
            "insert into {table} (name, token, since, expires_at)
             select 'old ' || n, n, now(), now() - interval '8 days' from generate_series(1, {rows}) n"
        ));
    }

    async fn prune(url: &str, idle: Duration) -> u64 {
        let config = PostgresConfig::from_url(&patient(url).unwrap()).unwrap();
        PostgresStore::connect(config).await.unwrap().prune(idle).await.unwrap()
    }

    fn routes(&self, url: &str) -> (Option<PgBouncer>, Vec<String>) {
        let pooler = PgBouncer::start(self);
        let pooled = format!("{}?{}", pooler.url(), url.split_once('?').unwrap().1);
        (Some(pooler), vec![url.to_owned(), pooled])
    }
}

impl Server for MariaDb {
    const ADMIN: &str = "root";
    const IS_HELD: &str = "state = 'held'";
    const USER_SUFFIX: &str = "@'127.0.0.1'";

    controls!(MariaDb);

    fn start_counting() -> MariaDb {
        MariaDb::start(&[])
    }

    fn count_writes(&self) -> u32 {
        let shown = self.sql("show global status where variable_name in ('Com_insert', 'Com_update', 'Com_delete')");
        shown.split_whitespace().filter_map(|word| word.parse::<u32>().ok()).sum()
    }

    fn sql(&self, sql: &str) -> String {
        MariaDb::sql(self, sql)
    }

    fn add_user(&self, table: &str) {
        self.sql(&format!(
            "create user {table}@'127.0.0.1';
             grant select, insert, update, delete on locks.{table} to {table}@'127.0.0.1';
             grant select, insert, update, delete on locks.{table}_shares to {table}@'127.0.0.1';
             grant select, insert, update, delete on locks.{table}_queue to {table}@'127.0.0.1';
             grant select, insert on locks.{table}_fence to {table}@'127.0.0.1';
             grant select, insert on locks.{table}_shares_fence to {table}@'127.0.0.1';
             grant select, update on locks.{table}_meta to {table}@'127.0.0.1'"
        ));
        // MariaDB skips the comment. MySQL hides its replicas without that privilege.
        self.sql(&format!("/*!80000 grant process on *.* to {table}@'127.0.0.1' */"));
    }

    async fn end_connections(&self, user: &str) {
        self.sql(&format!("kill hard user {user}@'127.0.0.1'"));
        // The server sends no notice, so only the ping after a second of idleness finds out.
        tokio::time::sleep(Duration::from_millis(1_100)).await;
    }

    fn insert_old_rows(&self, table: &str, rows: usize) {
        self.sql(&format!(
            "insert into {table} (name, holder, state, token, since, expires_at)
             select concat('old ', seq), repeat('0', 16), if(seq % 2, 'free', 'held'), seq, utc_timestamp(),
                utc_timestamp() - interval 8 day from seq_1_to_{rows}"
        ));
    }

    async fn prune(url: &str, idle: Duration) -> u64 {
        let config = MySqlConfig::from_url(&patient(url).unwrap()).unwrap();
        MySqlStore::connect(config).await.unwrap().prune(idle).await.unwrap()
    }

    fn routes(&self, url: &str) -> (Option<PgBouncer>, Vec<String>) {
        (None, vec![format!("{url}&connections=2")])
    }
}
