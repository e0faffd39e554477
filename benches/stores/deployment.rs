//! Starts each store's server and reads its version and call counter.

use std::any::Any;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use lock_testkit::{
    Consul, Etcd, Kubernetes, MariaDb, Minio, MongoDb, Nats, PooledPostgres, PostgresServer, RedisServer, Server as _,
    ZooKeeper,
};
use sqlx::{MySqlPool, PgPool};
use tokio::runtime::Runtime;

/// For Consul, whose sessions cannot be shorter by default, and for stores that take seconds to serve a whole fleet.
const LONG_TTL: Duration = Duration::from_secs(10);

// The SQL stores keep a row for each recently used name, and query plans depend on their number. These add 20,000
// free rows, to leasehold's table and to the bare client's.
const POSTGRES_ROWS: &str = "
    insert into {table} (name, token, since, expires_at)
        select md5(n::text), 1, now(), now() from generate_series(1, 20000) n;
    create table bare (name text collate \"C\" primary key, holder text, token bigint not null,
        expires_at timestamptz not null) with (fillfactor = 70);
    insert into bare select name, null, token, expires_at from {table};
    analyze {table}, bare";
const MYSQL_ROWS: &str = "
    insert into leasehold (name, holder, state, token, since, expires_at)
        with recursive numbers (n) as (select 1 union all select n + 1 from numbers where n < 200)
        select concat('used-', a.n, '-', b.n), repeat('0', 16), 'free', 1, utc_timestamp(6), utc_timestamp(6)
        from numbers a, numbers b where b.n <= 100;
    create table bare (name varbinary(200) primary key, holder varbinary(32), token bigint not null,
        expires_at datetime(6) not null, unique (name, token));
    insert into bare select name, null, token, expires_at from leasehold;
    analyze table leasehold, bare";

/// A running store.
pub(crate) struct Deployment {
    pub(crate) endpoint: Endpoint,
    /// The server's port on 127.0.0.1, if a proxy can go in front of it.
    pub(crate) port: Option<u16>,
    pub(crate) counter: Option<Counter>,
    /// The server's name and the version that it reports, such as `Redis 7.0.15`.
    pub(crate) version: Option<String>,
    /// Short, so that a fleet's turn includes renewals and a takeover is quick to measure.
    pub(crate) ttl: Duration,
    _server: Box<dyn Any>,
}

#[derive(Clone)]
pub(crate) struct Endpoint {
    /// What leasehold connects to.
    pub(crate) url: String,
    /// What other clients connect to: `HOST:PORT`, a database URL or a file.
    pub(crate) address: String,
}

/// The server's own count of the calls that it has received.
pub(crate) struct Counter {
    /// What is counted, for the page.
    pub(crate) source: &'static str,
    pub(crate) read: Box<dyn Fn() -> Option<f64>>,
}

impl Deployment {
    fn new(url: String, address: String, port: Option<u16>, server: impl Any) -> Deployment {
        let (endpoint, ttl) = (Endpoint { url, address }, Duration::from_secs(5));
        Deployment { endpoint, port, counter: None, version: None, ttl, _server: Box::new(server) }
    }

    fn with_version(self, name: &str, version: Option<String>) -> Deployment {
        let version = version.as_deref().unwrap_or("(unknown version)");
        Deployment { version: Some(format!("{name} {version}")), ..self }
    }

    /// Takes the version that follows `label` in the reply to `request`.
    fn asking_version(self, name: &str, request: &str, label: &str) -> Deployment {
        let reply = ask(&self.endpoint.address, request).unwrap_or_default();
        let version = reply.split_once(label).and_then(|(_, rest)| first_version(rest));
        self.with_version(name, version)
    }

    fn counting(self, source: &'static str, read: impl Fn() -> Option<f64> + 'static) -> Deployment {
        Deployment { counter: Some(Counter { source, read: Box::new(read) }), ..self }
    }

    /// Counts by adding up the last number of each line that starts with `prefix` in the reply to `request`.
    fn counting_lines(self, source: &'static str, request: &'static str, prefix: &'static str) -> Deployment {
        let address = self.endpoint.address.clone();
        self.counting(source, move || {
            let reply = ask(&address, request)?;
            let lines = reply.lines().filter(|line| line.starts_with(prefix));
            lines
                .filter_map(|line| line.rsplit([' ', ':']).next()?.parse::<f64>().ok())
                .reduce(|sum, count| sum + count)
        })
    }
}

/// Sends `request`, and reads until the server closes the connection.
fn ask(address: &str, request: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(2))).ok()?;
    stream.write_all(request.as_bytes()).ok()?;
    let mut reply = String::new();
    stream.read_to_string(&mut reply).ok()?;
    Some(reply)
}

/// The first run of digits and dots in `text`.
fn first_version(text: &str) -> Option<String> {
    let mut runs = text.split(|character: char| !character.is_ascii_digit() && character != '.');
    runs.find(|run| !run.is_empty()).map(str::to_owned)
}

/// The string at `pointer` in the JSON body of an HTTP response.
fn json_string(response: Option<(u16, String)>, pointer: &str) -> Option<String> {
    let (_, body) = response?;
    let body: serde_json::Value = serde_json::from_str(&body).ok()?;
    body.pointer(pointer)?.as_str().map(str::to_owned)
}

fn init(url: &str) {
    let creation = async { leasehold::registry().init(&url.parse().expect("a URL")).await };
    runtime().block_on(creation).expect("the tables or the bucket are created");
}

pub(crate) fn runtime() -> Runtime {
    Runtime::new().expect("a runtime")
}

fn port_of(address: &str) -> Option<u16> {
    address.rsplit(':').next()?.parse().ok()
}

pub(crate) fn memory() -> Deployment {
    Deployment::new("memory:".to_owned(), String::new(), None, ())
}

pub(crate) fn sqlite() -> Deployment {
    let directory = tempfile::tempdir().expect("a directory");
    let path = |name| directory.path().join(name).display().to_string();
    Deployment::new(format!("sqlite:{}", path("locks.db")), path("bare.db"), None, directory)
        .with_version("SQLite", Some(rusqlite::version().to_owned()))
}

pub(crate) fn kubernetes() -> Deployment {
    let cluster = Kubernetes::start();
    let (url, _) = cluster.deploy("locks", include_str!("../../docs/deploy/kubernetes-role.yaml"));
    let version = json_string(cluster.request("GET", "/version", ""), "/gitVersion");
    Deployment { ttl: LONG_TTL, ..Deployment::new(url.clone(), url, cluster.ports().pop(), cluster) }
        .with_version("Kubernetes", version)
}

pub(crate) fn mongodb() -> Deployment {
    let server = MongoDb::start(1);
    let url = server.url("app");
    let build: serde_json::Value = server.command("admin", r#"{"buildInfo": 1}"#).parse().unwrap_or_default();
    let version = build["version"].as_str().map(str::to_owned);
    Deployment { ttl: LONG_TTL, ..Deployment::new(url.clone(), url, server.ports().pop(), server) }
        .with_version("MongoDB", version)
}

pub(crate) fn nats() -> Deployment {
    let server = Nats::start(1);
    let port = server.ports()[0];
    let url = server.url("locks");
    init(&url);
    let address = format!("127.0.0.1:{port}");
    let version = Runtime::new()
        .expect("a runtime")
        .block_on(async { async_nats::connect(&address).await.ok().map(|client| client.server_info().version) });
    Deployment { ttl: LONG_TTL, ..Deployment::new(url, address, Some(port), server) }.with_version("NATS", version)
}

pub(crate) fn s3() -> Deployment {
    let server = Minio::start();
    let url = server.url("bench");
    let version = json_string(server.request("GET", "/minio/admin/v3/info", ""), "/servers/0/version");
    Deployment { ttl: LONG_TTL, ..Deployment::new(url.clone(), url, server.ports().pop(), server) }
        .with_version("MinIO", version)
}

pub(crate) fn redis() -> Deployment {
    let server = RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    // The command counters would include every command that a script runs.
    Deployment::new(server.url(), format!("127.0.0.1:{}", server.port()), Some(server.port()), server)
        .counting_lines(
            "`total_reads_processed`, so a script or a pipeline counts once",
            "INFO stats\r\nQUIT\r\n",
            "total_reads_processed:",
        )
        .asking_version("Redis", "INFO server\r\nQUIT\r\n", "redis_version:")
}

/// Three members, with the counter of the first.
pub(crate) fn redlock() -> Deployment {
    let mut members = [redis(), redis(), redis()];
    let hosts = members.each_ref().map(|member| member.endpoint.address.as_str()).join(",");
    let counter = members[0].counter.take();
    let version = members[0].version.take();
    Deployment { counter, version, ..Deployment::new(format!("redlock://{hosts}"), hosts, None, members) }
}

pub(crate) fn etcd() -> Deployment {
    const METRIC: &str = "grpc_server_msg_received_total";
    let server = Etcd::start(1);
    let address = server.endpoints()[0].clone();
    Deployment::new(format!("etcd://{address}/bench/"), address.clone(), port_of(&address), server)
        .counting_lines("gRPC messages received", "GET /metrics HTTP/1.0\r\n\r\n", METRIC)
        .asking_version("etcd", "GET /version HTTP/1.0\r\n\r\n", "etcdserver")
}

pub(crate) fn zk() -> Deployment {
    let server = ZooKeeper::start(1);
    let address = server.endpoints()[0].clone();
    let url = format!("zk://{address}/bench?tick={}ms", ZooKeeper::TICK.as_millis());
    Deployment::new(url, address.clone(), port_of(&address), server)
        .counting_lines("packets received", "srvr", "Received:")
        .asking_version("ZooKeeper", "srvr", "version:")
}

pub(crate) fn postgres() -> Deployment {
    postgres_with("", "leasehold")
}

pub(crate) fn advisory() -> Deployment {
    postgres_with("?mode=advisory&key_form=sqlx", "leasehold_advisory")
}

/// It has no counter, because `pg_stat_statements` would count each setting of a transaction as a call.
pub(crate) fn pgbouncer() -> Deployment {
    let server = PooledPostgres::start();
    init(&server.url());
    Deployment::new(server.url(), server.url(), server.ports().pop(), server)
}

fn postgres_with(parameters: &str, table: &str) -> Deployment {
    // `pg_stat_database` lags by up to ten seconds, which is longer than a turn.
    const COUNT: &str = "select sum(calls)::float8 from pg_stat_statements(false)";
    // The last two restore defaults that the test kit lowers.
    let server = PostgresServer::start(&[
        "max_connections=500",
        "shared_preload_libraries=pg_stat_statements",
        "shared_buffers=128MB",
        "autovacuum_naptime=1min",
    ]);
    let (address, runtime) = (server.url(), runtime());
    let url = format!("{address}{parameters}");
    init(&url);
    server.psql("create extension pg_stat_statements");
    server.psql(&POSTGRES_ROWS.replace("{table}", table));
    let version = first_version(&server.psql("show server_version"));
    let pool = runtime.block_on(PgPool::connect(&address)).expect("a connection");
    Deployment::new(url, address, Some(server.port()), server)
        .with_version("PostgreSQL", version)
        .counting("calls in `pg_stat_statements`", move || {
            runtime.block_on(sqlx::query_scalar(COUNT).fetch_one(&pool)).ok()
        })
}

pub(crate) fn mysql() -> Deployment {
    mysql_with("")
}

pub(crate) fn mysql_advisory() -> Deployment {
    mysql_with("?mode=advisory")
}

fn mysql_with(parameters: &str) -> Deployment {
    const COUNT: &str = "show global status like 'Questions'";
    let server = MariaDb::start(&[]);
    let (address, runtime) = (server.url(), runtime());
    let url = format!("{address}{parameters}");
    init(&url);
    server.sql(MYSQL_ROWS);
    let version = first_version(&server.sql("select version()"));
    let pool = runtime.block_on(MySqlPool::connect(&address)).expect("a connection");
    Deployment::new(url, address, Some(server.port()), server).with_version("MariaDB", version).counting(
        "`Questions`",
        move || {
            let (_, count): (String, String) = runtime.block_on(sqlx::query_as(COUNT).fetch_one(&pool)).ok()?;
            count.parse().ok()
        },
    )
}

pub(crate) fn consul() -> Deployment {
    // The connection limit is per address, and the whole fleet has one address.
    const SETTINGS: &str = r#""limits": { "http_max_conns_per_client": 1000 },
        "telemetry": { "prometheus_retention_time": "1h", "disable_hostname": true }, "#;
    let server = Consul::start_with(1, SETTINGS);
    let address = server.endpoints()[0].clone();
    let deployment = Deployment::new(format!("consul://{address}/bench"), address.clone(), port_of(&address), server);
    Deployment { ttl: LONG_TTL, ..deployment }
        .counting_lines(
            "HTTP requests",
            "GET /v1/agent/metrics?format=prometheus HTTP/1.0\r\n\r\n",
            "consul_api_http_count",
        )
        .asking_version("Consul", "GET /v1/agent/self HTTP/1.0\r\n\r\n", "\"Version\"")
}
