//! Starts each store's server and reads its call counter.

use std::any::Any;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use lock_testkit::{Consul, Etcd, Kubernetes, MariaDb, Minio, PostgresServer, RedisServer, ZooKeeper};
use sqlx::{MySqlPool, PgPool};
use tokio::runtime::Runtime;

/// A running store.
pub(crate) struct Deployment {
    pub(crate) endpoint: Endpoint,
    /// The server's port on 127.0.0.1, if a proxy can go in front of it.
    pub(crate) port: Option<u16>,
    pub(crate) counter: Option<Counter>,
    /// The TTL of a holder that is killed.
    pub(crate) crash_ttl: Duration,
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
        let (endpoint, crash_ttl) = (Endpoint { url, address }, Duration::from_secs(4));
        Deployment { endpoint, port, counter: None, crash_ttl, _server: Box::new(server) }
    }

    fn counting(self, source: &'static str, read: impl Fn() -> Option<f64> + 'static) -> Deployment {
        Deployment { counter: Some(Counter { source, read: Box::new(read) }), ..self }
    }

    /// Counts by adding up the last number of each line that starts with `prefix` in the reply to `request`.
    fn counting_lines(self, source: &'static str, request: &'static str, prefix: &'static str) -> Deployment {
        let address = self.endpoint.address.clone();
        self.counting(source, move || {
            let mut stream = TcpStream::connect(&address).ok()?;
            stream.set_read_timeout(Some(Duration::from_secs(2))).ok()?;
            stream.write_all(request.as_bytes()).ok()?;
            let mut reply = String::new();
            stream.read_to_string(&mut reply).ok()?;
            let lines = reply.lines().filter(|line| line.starts_with(prefix));
            lines
                .filter_map(|line| line.rsplit([' ', ':']).next()?.parse::<f64>().ok())
                .reduce(|sum, count| sum + count)
        })
    }

    fn with_tables(self) -> Deployment {
        let init = async { leasehold::registry().init(&self.endpoint.url.parse().expect("a URL")).await };
        runtime().block_on(init).expect("the tables are created");
        self
    }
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
}

pub(crate) fn kubernetes() -> Deployment {
    let cluster = Kubernetes::start();
    let (url, _) = cluster.deploy("locks", include_str!("../../docs/deploy/kubernetes-role.yaml"));
    Deployment::new(url.clone(), url, None, cluster)
}

pub(crate) fn s3() -> Deployment {
    let server = Minio::start();
    Deployment::new(server.url("bench"), server.url("bench"), None, server)
}

pub(crate) fn redis() -> Deployment {
    let server = RedisServer::start(&[]);
    // The command counters would include every command that a script runs.
    Deployment::new(server.url(), format!("127.0.0.1:{}", server.port()), Some(server.port()), server).counting_lines(
        "`total_reads_processed`, so a script or a pipeline counts once",
        "INFO stats\r\nQUIT\r\n",
        "total_reads_processed:",
    )
}

pub(crate) fn etcd() -> Deployment {
    const METRIC: &str = "grpc_server_msg_received_total";
    let server = Etcd::start(1);
    let address = server.endpoints()[0].clone();
    Deployment::new(format!("etcd://{address}/bench/"), address.clone(), port_of(&address), server).counting_lines(
        "gRPC messages received",
        "GET /metrics HTTP/1.0\r\n\r\n",
        METRIC,
    )
}

pub(crate) fn zk() -> Deployment {
    let server = ZooKeeper::start(1);
    let address = server.endpoints()[0].clone();
    let url = format!("zk://{address}/bench?tick={}ms", ZooKeeper::TICK.as_millis());
    Deployment::new(url, address.clone(), port_of(&address), server).counting_lines(
        "packets received",
        "srvr",
        "Received:",
    )
}

pub(crate) fn postgres() -> Deployment {
    postgres_with("")
}

pub(crate) fn advisory() -> Deployment {
    postgres_with("?mode=advisory&key_form=sqlx")
}

fn postgres_with(parameters: &str) -> Deployment {
    // `pg_stat_database` lags by up to ten seconds, which is longer than a turn.
    const COUNT: &str = "select sum(calls)::float8 from pg_stat_statements(false)";
    let server = PostgresServer::start(&["max_connections=500", "shared_preload_libraries=pg_stat_statements"]);
    server.psql("create extension pg_stat_statements");
    let (url, runtime) = (server.url(), runtime());
    let pool = runtime.block_on(PgPool::connect(&url)).expect("a connection");
    Deployment::new(format!("{url}{parameters}"), url, Some(server.port()), server)
        .with_tables()
        .counting("calls in `pg_stat_statements`", move || {
            runtime.block_on(sqlx::query_scalar(COUNT).fetch_one(&pool)).ok()
        })
}

pub(crate) fn mysql() -> Deployment {
    const COUNT: &str = "show global status like 'Questions'";
    let server = MariaDb::start(&[]);
    let (url, runtime) = (server.url(), runtime());
    let pool = runtime.block_on(MySqlPool::connect(&url)).expect("a connection");
    Deployment::new(url.clone(), url, Some(server.port()), server).with_tables().counting("`Questions`", move || {
        let (_, count): (String, String) = runtime.block_on(sqlx::query_as(COUNT).fetch_one(&pool)).ok()?;
        count.parse().ok()
    })
}

pub(crate) fn consul() -> Deployment {
    // The connection limit is per address, and the whole fleet has one address.
    const SETTINGS: &str = r#""limits": { "http_max_conns_per_client": 1000 },
        "telemetry": { "prometheus_retention_time": "1h", "disable_hostname": true }, "#;
    let server = Consul::start_with(1, SETTINGS);
    let address = server.endpoints()[0].clone();
    let deployment = Deployment::new(format!("consul://{address}/bench"), address.clone(), port_of(&address), server);
    // Ten seconds is Consul's default minimum for a session.
    Deployment { crash_ttl: Duration::from_secs(10), ..deployment }.counting_lines(
        "HTTP requests",
        "GET /v1/agent/metrics?format=prometheus HTTP/1.0\r\n\r\n",
        "consul_api_http_count",
    )
}
