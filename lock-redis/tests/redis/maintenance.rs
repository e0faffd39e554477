//! The maintenance scenario, once for each routine operation.

use std::thread::sleep;
use std::time::Duration;

use lock_testkit::{Maintenance, Proxy, RedisCluster, RedisSentinels, RedisServer, Release, redlock_url, until};

use crate::fixture::{SYNCED, open_any, proxy_url, server, swap_roles};

/// How long an operation stays in an intermediate state, so that clients act in it.
const DWELL: Duration = Duration::from_secs(2);

fn ports(servers: &[RedisServer]) -> Vec<u16> {
    servers.iter().map(RedisServer::port).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn sentinel_failover() {
    let mut all = RedisSentinels::start(&[]);
    let (url, old) = (all.url(), all.master_port().unwrap());
    let scenario = Maintenance::new(all.ports()).may_lose_new_grants();
    let operation = || {
        all.switch_over();
        all.server(old).wait_until_synced();
    };
    scenario.run(|| open_any(&url), operation).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn failover_behind_one_address() {
    let master = server();
    let replica = RedisServer::replica_of(&master, &SYNCED);
    let address = Proxy::to(master.port());
    let url = proxy_url(&address);
    let operation = || {
        swap_roles(&master, &replica);
        sleep(DWELL);
        address.retarget_new(replica.port());
    };
    Maintenance::new([master.port(), replica.port()]).run(|| open_any(&url), operation).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn cluster_failover() {
    let mut cluster = RedisCluster::start(&[]);
    let (url, servers) = (cluster.url(), &*cluster.servers());
    let is_master = |server: &RedisServer| server.cli(&["ROLE"]).starts_with("master");
    let replicas: Vec<_> = servers.iter().filter(|server| !is_master(server)).collect();
    let operation = || {
        for replica in replicas {
            assert_eq!(replica.cli(&["CLUSTER", "FAILOVER"]), "OK");
            until("the promotion", || is_master(replica).then_some(()));
            sleep(DWELL);
        }
    };
    Maintenance::new(ports(servers)).run(|| open_any(&url), operation).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn resharding() {
    let mut cluster = RedisCluster::start_without_replicas(&[]);
    let (url, ports) = (cluster.url(), ports(cluster.servers()));
    let operation = || {
        let keys = ["plain", "shared", "pool", "contested", "\u{1f}realm"].map(|name| format!("lock:{name}"));
        let migrations = keys.map(|key| cluster.start_slot_migration(cluster.slot_of(&key)));
        // Long enough for a renewal of each lease.
        sleep(4 * DWELL);
        migrations.iter().for_each(|migration| migration.finish());
    };
    Maintenance::new(ports).run(|| open_any(&url), operation).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn backups_and_a_rewrite() {
    let server = server();
    let url = server.url();
    let operation = || {
        for (command, job) in [("BGSAVE", "rdb_bgsave"), ("BGREWRITEAOF", "aof_rewrite")] {
            assert!(server.cli(&[command]).starts_with("Background"));
            let is_done = || server.cli(&["INFO", "persistence"]).contains(&format!("{job}_in_progress:0"));
            until(command, || is_done().then_some(()));
        }
        server.back_up();
    };
    Maintenance::new([server.port()]).run(|| open_any(&url), operation).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn restart_with_an_append_only_file() {
    let mut server = server();
    let (url, scenario) = (server.url(), Maintenance::new([server.port()]));
    let operation = || {
        server.stop();
        sleep(DWELL);
        server.start_again();
    };
    scenario.run(|| open_any(&url), operation).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn upgrade_to_redis_8() {
    let mut server = server();
    let (url, scenario) = (server.url(), Maintenance::new([server.port()]));
    scenario.run(|| open_any(&url), || server.upgrade(Release::Redis8)).await;
    assert!(server.cli(&["INFO", "server"]).contains("redis_version:8."));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn rolling_restart_of_redlock_members() {
    let mut servers = [(); 3].map(|()| server());
    let (url, scenario) = (redlock_url(&servers), Maintenance::new(ports(&servers)));
    let operation = || {
        for server in &mut servers {
            server.stop();
            sleep(DWELL);
            server.start_again();
            sleep(DWELL);
        }
    };
    scenario.run(|| open_any(&url), operation).await;
}
