//! The shipped alert rules, unchanged, on a Prometheus that scrapes the server.

use std::fs;
use std::process::{Command, Stdio};

use lock_testkit::{Process, RedisServer, free_port, wait_until};
use serde_json::Value;
use tempfile::TempDir;

use crate::serve::fixture::{Server, Store};
use crate::serve::http;

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/prometheus/serve-alerts.yml");

struct Prometheus {
    port: u16,
    _process: Process,
    _directory: TempDir,
}

impl Prometheus {
    fn scraping(server: &Server) -> Prometheus {
        let directory = tempfile::tempdir().unwrap();
        let target = server.port;
        let config = format!(
            "global: {{ scrape_interval: 3s, evaluation_interval: 1s }}\n\
             rule_files: ['{RULES}']\n\
             scrape_configs: [{{ job_name: leasehold, static_configs: [{{ targets: ['127.0.0.1:{target}'] }}] }}]\n"
        );
        fs::write(directory.path().join("prometheus.yml"), config).unwrap();
        let port = free_port();
        let mut command = Command::new("prometheus");
        command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        let process = Process::start(command.current_dir(&directory).stderr(Stdio::null()));
        Prometheus { port, _process: process, _directory: directory }
    }

    /// Returns the series that match. Keep them few: Prometheus sends a long response in chunks, which [`http`] cannot read.
    fn query(&self, query: &str) -> Result<Vec<Value>, String> {
        let query: String = form_urlencoded::byte_serialize(query.as_bytes()).collect();
        let request = format!("GET /api/v1/query?query={query}");
        let response = http::send(self.port, &request, &[], "").map_err(|error| error.to_string())?;
        if response.status != 200 {
            return Err(response.body);
        }
        Ok(response.json()["data"]["result"].as_array().unwrap().clone())
    }

    #[track_caller]
    fn wait_for_series(&self, query: &str, count: usize) {
        wait_until(query, || {
            let series = self.query(query)?;
            if series.len() == count { Ok(()) } else { Err(format!("{series:?}")) }
        });
    }
}

fn firing(alert: &str, labels: &str) -> String {
    format!(r#"ALERTS{{alertstate="firing", alertname="{alert}", {labels}}}"#)
}

#[test]
#[ignore = "full tier"]
fn failing_job_fires_through_a_redis_outage_until_it_succeeds() {
    let mut redis = RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let store = Store::redis(&redis);
    // The job is running for much of the time, which must not restart the alert's delay.
    let script = "[ -e repaired ] || { sleep 2; exit 1; }";
    let _job = store.start(&["run", "--schedule", "*/5 * * * * *", "--repeat", "sync", "--", "sh", "-c", script]);
    let server = store.serve(&[]);
    let prometheus = Prometheus::scraping(&server);
    let failed = firing("LeaseholdJobFailed", r#"name="sync""#);
    prometheus.wait_for_series(&failed, 1);

    redis.kill();
    prometheus.wait_for_series("max_over_time(leasehold_store_up[10s]) == 0", 1);
    assert_eq!(prometheus.query(&failed).unwrap().len(), 1);

    fs::write(store.path("repaired"), "").unwrap();
    redis.start_again();
    prometheus.wait_for_series(r#"ALERTS{name="sync"}"#, 0);
}

#[test]
#[ignore = "full tier"]
fn emptied_redis_fires() {
    let redis = RedisServer::start(&[]);
    let store = Store::redis(&redis);
    store.run_job("sync", "true");
    let server = store.serve(&["--expect-job", "sync"]);
    let prometheus = Prometheus::scraping(&server);
    prometheus.wait_for_series(r#"leasehold:job_unhealthy{state="missing"} == 0"#, 1);
    assert_eq!(prometheus.query(r#"ALERTS{alertstate="firing"}"#), Ok(Vec::new()));

    redis.cli(&["FLUSHALL"]);
    prometheus.wait_for_series(&firing("LeaseholdJobMissing", r#"name="sync""#), 1);
    prometheus.wait_for_series(&firing("LeaseholdStoreEmptied", ""), 1);
}

#[test]
#[ignore = "full tier"]
fn full_redis_fires() {
    let redis = RedisServer::start(&[]);
    let store = Store::redis(&redis);
    store.acquire("deploy");
    let server = store.serve(&[]);
    let prometheus = Prometheus::scraping(&server);
    prometheus.wait_for_series("leasehold_store_up == 1", 1);
    assert_eq!(prometheus.query(r#"leasehold_store_finding{severity="error"}"#), Ok(Vec::new()));

    redis.cli(&["CONFIG", "SET", "maxmemory", "1"]);
    prometheus.wait_for_series(&firing("LeaseholdStoreError", r#"code="memory""#), 1);
}
