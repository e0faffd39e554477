use std::io::Write as _;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::steps::patient;
use lock_core::Share;
use lock_mysql::{MySqlConfig, MySqlStore};
use lock_testkit::{Authority, MariaDb, PgBouncer};

use super::{Server, init};

impl Server for MariaDb {
    const ADMIN: &str = "root";
    const IS_HELD: &str = "state = 'held'";
    const USER_SUFFIX: &str = "@'127.0.0.1'";
    const FEWEST_CONNECTIONS: usize = 2;
    const FENCE_SEES_RELEASE: bool = false;
    const REFUSAL_OF_42: &str = "this is no fencing token";
    const ISOLATION_LEVELS: &[&str] = &["read uncommitted", "read committed", "repeatable read", "serializable"];
    const QUALIFIED_TABLE: &str = "by-hand.lease";
    const GRANT_ALL_TO_APP: &str = "grant all on locks.* to app@'127.0.0.1'";
    const COUNT_TLS_CONNECTIONS: &str =
        "select variable_value from information_schema.global_status where variable_name = 'SSL_ACCEPTS'";

    controls!(MariaDb, shared_mariadb);

    fn start_with_tls(authority: &Authority, certificate: &str) -> MariaDb {
        let [pem, key] = ["pem", "key"].map(|ending| authority.file(&format!("{certificate}.{ending}")));
        MariaDb::start(&[&format!("--ssl-cert={pem}"), &format!("--ssl-key={key}")])
    }

    async fn start_with_password(password: &str) -> MariaDb {
        let server = MariaDb::start(&[]);
        init(&server.url()).await;
        let user = "app@'127.0.0.1'";
        server.sql(&format!("create user {user} identified by '{password}'; grant all on *.* to {user}"));
        server
    }

    async fn start_small(connections: usize) -> MariaDb {
        // The server admits one administrator above the limit, for the test's own queries.
        let server = MariaDb::start(&[&format!("--max-connections={connections}")]);
        init(&server.url()).await;
        server.sql(&format!("create user app@'127.0.0.1'; {}", Self::GRANT_ALL_TO_APP));
        server
    }

    fn count_connections(&self, user: &str) -> usize {
        self.sql(&format!("select count(*) from information_schema.processlist where user = '{user}'")).parse().unwrap()
    }

    fn change_password(&self, password: &str) {
        self.sql(&format!("set password for app@'127.0.0.1' = password('{password}')"));
        self.sql("kill hard user app@'127.0.0.1'");
    }

    fn refuse_job_7(&self, table: &str) {
        self.sql(&format!(
            "create trigger {table}_refuse before update on {table} for each row
                 set new.token = if(new.name = 'job 7', -1, new.token)"
        ));
    }

    fn install_fence(&self, schema: &str) -> String {
        self.sql(&format!("create database {schema}"));
        for _ in 0..2 {
            let mut client = self.client().stdin(Stdio::piped()).spawn().unwrap();
            write!(client.stdin.take().unwrap(), "use {schema};\n{}", lock_mysql::FENCE_SQL).unwrap();
            assert!(client.wait().unwrap().success());
        }
        format!("call {schema}.enter_fence(?, ?)")
    }

    fn is_waiting_in(&self, schema: &str) -> bool {
        // `innodb_trx` is not refreshed while it is polled. A procedure runs in its own database.
        let waiting = format!("db = '{schema}' and command <> 'Sleep' and time_ms > 200");
        self.sql(&format!("select count(*) from information_schema.processlist where {waiting}")) == "1"
    }

    async fn fence(url: &str, share: Share) -> String {
        let config = MySqlConfig::from_url(&patient(url).unwrap()).unwrap();
        let fence = MySqlStore::connect(config).await.unwrap().fence_condition();
        match share {
            Share::Read => fence.check_read(),
            Share::Permit(_) => fence.check_permit(),
            _ => fence.check(),
        }
        .to_owned()
    }

    fn start_counting() -> MariaDb {
        MariaDb::start(&[])
    }

    fn count_writes(&self) -> u32 {
        let shown = self.sql(
            "show global status where variable_name in ('Com_insert', 'Com_insert_select', 'Com_update', 'Com_delete')",
        );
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
