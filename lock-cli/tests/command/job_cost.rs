//! What the commands that read every job cost the store.

use std::time::Duration;

use lock_testkit::{CountingProxy, RedisServer};

use crate::command::sandbox::{Sandbox, with_long_timeouts};

const PRUNE_JOBS: &[&str] = &["prune", "--jobs-idle", "90d"];

async fn server_with_jobs(count: usize) -> RedisServer {
    let server = RedisServer::start(&[]);
    let locks = leasehold::connect(with_long_timeouts(server.url())).await.unwrap();
    for number in 0..count {
        locks.lock(format!("tenant/{number}")).on_schedule("@yearly".parse().unwrap()).declare().await.unwrap();
    }
    server
}

#[tokio::test]
async fn jobs_on_redis_are_read_concurrently() {
    let server = server_with_jobs(96).await;
    for (command, lines) in [(&["jobs"][..], 96), (PRUNE_JOBS, 0)] {
        let proxy = CountingProxy::to(server.port(), Duration::from_millis(100));
        let url = with_long_timeouts(format!("redis://127.0.0.1:{}", proxy.port()));
        let result = Sandbox::at(url).exec(&[&["-q"], command].concat());
        assert_eq!((result.code, result.out.lines().count(), result.err.as_str()), (Some(0), lines, ""));
        let cost = proxy.traffic();
        assert!(cost.round_trips < 48, "{command:?}: {cost:?}");
    }
}

#[tokio::test]
async fn many_jobs_on_redis_take_one_scan() {
    let server = server_with_jobs(600).await;
    let sandbox = Sandbox::at(with_long_timeouts(server.url()));
    let scan_calls = |command: &[&str]| {
        server.cli(&["CONFIG", "RESETSTAT"]);
        assert_eq!(sandbox.exec(command).code, Some(0));
        let statistics = server.cli(&["INFO", "commandstats"]);
        let (_, calls) = statistics.split_once("cmdstat_scan:calls=").unwrap();
        calls.split(',').next().unwrap().to_owned()
    };
    let of_one_scan = scan_calls(&["list"]);
    for command in [&["jobs"], PRUNE_JOBS] {
        assert_eq!(scan_calls(command), of_one_scan, "{command:?}");
    }
}
