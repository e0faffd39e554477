use std::sync::Arc;
use std::time::Duration;

use lock_conformance::steps::patient;
use lock_core::Share;
use lock_postgres::{PostgresConfig, PostgresStore};
use lock_testkit::{Authority, PgBouncer, PostgresServer};

use super::{Server, init};

impl Server for PostgresServer {
    const ADMIN: &str = "postgres";
    const IS_HELD: &str = "holder is not null";
    const USER_SUFFIX: &str = "";
    const FEWEST_CONNECTIONS: usize = 1;
    const FENCE_SEES_RELEASE: bool = true;
    const REFUSAL_OF_42: &str = "'42' is no fencing token";
    const ISOLATION_LEVELS: &[&str] = &["read committed", "repeatable read", "serializable"];
    const QUALIFIED_TABLE: &str = "by_hand.lease";
    const GRANT_ALL_TO_APP: &str = "grant all on all tables in schema public to app";
    const COUNT_TLS_CONNECTIONS: &str = "select count(*) from pg_stat_ssl join pg_stat_activity using (pid)
        where ssl and application_name like 'leasehold%'";

    controls!(PostgresServer, shared_postgres);

    fn start_with_tls(authority: &Authority, certificate: &str) -> PostgresServer {
        let [pem, key] = ["pem", "key"].map(|ending| authority.file(&format!("{certificate}.{ending}")));
        PostgresServer::start(&["ssl=on", &format!("ssl_cert_file={pem}"), &format!("ssl_key_file={key}")])
    }

    async fn start_with_password(password: &str) -> PostgresServer {
        let server = PostgresServer::start(&["password_encryption=scram-sha-256"]);
        init(&server.url()).await;
        server.psql(&format!("create role app login superuser password '{password}'"));
        server.require_password("app");
        server
    }

    async fn start_small(connections: usize) -> PostgresServer {
        // The test's own queries use the reserved connection.
        let limit = format!("max_connections={}", connections + 1);
        let server = PostgresServer::start(&[&limit, "superuser_reserved_connections=1"]);
        init(&server.url()).await;
        server.psql(&format!("create role app login; {}", Self::GRANT_ALL_TO_APP));
        server
    }

    fn count_connections(&self, user: &str) -> usize {
        self.psql(&format!("select count(*) from pg_stat_activity where usename = '{user}'")).parse().unwrap()
    }

    fn change_password(&self, password: &str) {
        self.psql(&format!("alter role app password '{password}'"));
        self.psql("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'app'");
    }

    fn refuse_job_7(&self, table: &str) {
        self.psql(&format!(
            "create function {table}_refuse() returns trigger language plpgsql as $$ begin
                 if new.name = 'job 7' then raise 'not this one'; end if; return new; end $$;
             create trigger refuse before insert or update on {table} for each row execute function {table}_refuse()"
        ));
    }

    fn install_fence(&self, schema: &str) -> String {
        for _ in 0..2 {
            let script = lock_postgres::FENCE_SQL;
            self.psql(&format!("create schema if not exists {schema}; set search_path to {schema}; {script}"));
        }
        format!("select {schema}.enter_fence($1, $2)")
    }

    fn is_waiting_in(&self, schema: &str) -> bool {
        let waiting = format!("wait_event_type = 'Lock' and query like '%{schema}%'");
        self.psql(&format!("select count(*) from pg_stat_activity where {waiting}")) == "1"
    }

    async fn fence(url: &str, share: Share) -> String {
        let config = PostgresConfig::from_url(&patient(url).unwrap()).unwrap();
        let fence = PostgresStore::connect(config).await.unwrap().fence_condition();
        if share.is_exclusive() { fence.check() } else { fence.check_share() }.to_owned()
    }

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
