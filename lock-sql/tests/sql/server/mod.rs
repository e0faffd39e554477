//! [`Server`]: what the scenarios need from either database.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::steps::patient;
use lock_core::{Registry, Share};
use lock_mysql::MySqlDriver;
use lock_postgres::PostgresDriver;
use lock_testkit::{Authority, PgBouncer};

pub(crate) trait Server: Sized + Send + Sync + 'static {
    /// The user in [`url`](Server::url).
    const ADMIN: &str;
    /// The condition for a lease row that has not been released.
    const IS_HELD: &str;
    /// What follows a user's name in `grant` and `revoke`.
    const USER_SUFFIX: &str;
    /// The smallest value of `connections` with which a store sends requests in batches.
    const FEWEST_CONNECTIONS: usize;
    const ISOLATION_LEVELS: &[&str];
    /// The fence refuses a released share at once, and not only after a takeover.
    const FENCE_SEES_RELEASE: bool;
    /// A table in a schema or database that does not exist yet.
    const QUALIFIED_TABLE: &str;
    /// Lets the user of [`start_small`](Server::start_small) use tables that were created later.
    const GRANT_ALL_TO_APP: &str;
    const COUNT_TLS_CONNECTIONS: &str;
    /// The error message of `enter_fence` for the token `42`.
    const REFUSAL_OF_42: &str;

    fn start() -> Self;
    fn start_with_clock() -> Self;
    /// Returns the server that non-destructive tests share. It stops when the last of them ends.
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
    /// Starts a server with the default tables, on which a user `app` gets this many connections at most.
    async fn start_small(connections: usize) -> Self;
    /// Returns the number of a user's connections.
    fn count_connections(&self, user: &str) -> usize;
    /// Starts a server with the certificate of this name.
    fn start_with_tls(authority: &Authority, certificate: &str) -> Self;
    /// Starts a server with the default tables, and a user `app` who needs this password.
    async fn start_with_password(password: &str) -> Self;
    /// Changes the password of `app`, and ends its connections.
    fn change_password(&self, password: &str);
    /// Returns how many statements have tried to change a table, whether or not they found a row.
    fn count_writes(&self) -> u32;

    fn sql(&self, sql: &str) -> String;
    /// Creates a user with the table's name, and with the documented privileges on it.
    fn add_user(&self, table: &str);
    /// Ends a user's connections, as an operator or a timeout does.
    async fn end_connections(&self, user: &str);
    /// Inserts rows of names that have been unused for eight days.
    fn insert_old_rows(&self, table: &str, rows: usize);
    /// Makes each grant of the name `job 7` fail.
    fn refuse_job_7(&self, table: &str);
    /// Installs `enter_fence` in a new schema, twice, as repeated deployments do. Returns the statement that calls it.
    fn install_fence(&self, schema: &str) -> String;
    /// Returns true if one call of that schema's `enter_fence` waits for a row.
    fn is_waiting_in(&self, schema: &str) -> bool;
    /// Returns the statement that fences a transaction with a lease of this share.
    async fn fence(url: &str, share: Share) -> String;
    async fn prune(url: &str, idle: Duration) -> u64;
    /// The URLs over which concurrent requests must behave alike, and the pooler that one of them needs.
    fn routes(&self, url: &str) -> (Option<PgBouncer>, Vec<String>);
}

pub(crate) fn registry() -> Registry {
    Registry::new().with(PostgresDriver).with(MySqlDriver)
}

pub(crate) async fn init(url: &str) {
    registry().init(&patient(url).unwrap()).await.unwrap();
}

/// The methods that both test servers have under the same names.
macro_rules! controls {
    ($server:ident, $shared:ident) => {
        fn start() -> $server {
            $server::start(&[])
        }

        fn start_with_clock() -> $server {
            $server::start_with_clock()
        }

        fn shared() -> Arc<$server> {
            lock_testkit::fixture::$shared()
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

mod mysql;
mod postgres;
