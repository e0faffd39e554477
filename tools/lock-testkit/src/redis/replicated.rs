//! [`ReplicatedRedis`]: a master and an asynchronous replica.

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use super::server::RedisServer;
use crate::{Proxy, Server, until};

/// A master and an asynchronous replica. A failover loses whatever the replica has not received. Clients always reach
/// the master at the same port, as with a floating address.
#[derive(Debug)]
pub struct ReplicatedRedis {
    servers: [RedisServer; 2],
    master: usize,
    /// Carries the replication stream.
    replication: Proxy,
    clients: Proxy,
}

impl ReplicatedRedis {
    /// Starts both with these settings, and waits until the replica is synced.
    ///
    /// # Panics
    ///
    /// If they do not start.
    #[track_caller]
    pub fn start(settings: &[&str]) -> ReplicatedRedis {
        let first = RedisServer::start(settings);
        let (replication, clients) = (Proxy::to(first.port()), Proxy::to(first.port()));
        let second = RedisServer::start(settings);
        let pair = ReplicatedRedis { servers: [first, second], master: 0, replication, clients };
        pair.replicate();
        pair
    }

    /// Its URL.
    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.clients.port())
    }

    /// Holds replication for `lag`, kills the master and promotes the replica. The old master restarts as a replica.
    #[track_caller]
    pub fn swap(&mut self, lag: Duration) {
        self.hold_replication();
        thread::sleep(lag);
        self.fail_over();
        self.servers[1 - self.master].start_again();
        self.replicate();
    }

    /// Makes the other server the replica of the master.
    #[track_caller]
    fn replicate(&self) {
        self.replication.retarget(self.servers[self.master].port());
        let replica = &self.servers[1 - self.master];
        replica.cli(&["REPLICAOF", "127.0.0.1", &self.replication.port().to_string()]);
        replica.wait_until_synced();
    }
}

/// A numeric field of `INFO replication`.
fn offset(server: &RedisServer, field: &str) -> Option<u64> {
    server.cli(&["INFO", "replication"]).lines().find_map(|line| line.strip_prefix(field)?.trim().parse().ok())
}

impl Server for ReplicatedRedis {
    fn ports(&self) -> Vec<u16> {
        vec![self.clients.port()]
    }

    fn logs(&self) -> Vec<PathBuf> {
        self.servers.iter().flat_map(Server::logs).collect()
    }

    fn pause(&self) {
        self.servers.iter().for_each(RedisServer::pause);
    }

    fn resume(&self) {
        self.servers.iter().for_each(RedisServer::resume);
    }

    fn crash(&mut self) {
        self.servers.iter_mut().for_each(RedisServer::kill);
    }

    fn recover(&mut self) {
        self.servers.iter_mut().for_each(Server::recover);
        self.replicate();
    }

    /// Lets the replica catch up, and then withholds all later writes.
    fn hold_replication(&mut self) {
        let written = until("a master's offset", || offset(&self.servers[self.master], "master_repl_offset:"));
        let received = || offset(&self.servers[1 - self.master], "slave_repl_offset:");
        until("the replica to catch up", || received().filter(|received| *received >= written));
        self.replication.hold();
    }

    fn fail_over(&mut self) {
        self.servers[self.master].kill();
        self.replication.cut();
        self.master = 1 - self.master;
        let master = &self.servers[self.master];
        master.cli(&["REPLICAOF", "NO", "ONE"]);
        until("the promotion of the replica", || {
            master.cli(&["INFO", "replication"]).contains("role:master").then_some(())
        });
        self.clients.retarget(master.port());
    }
}
