//! [`Consul`]: a datacenter of one or more servers.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use super::acl;
use super::program::program;
use super::server::ConsulServer;
use crate::cluster::cluster;
use crate::folder::new_folder;
use crate::{Proxy, free_port, until};

/// The Consul servers of one datacenter, on private ports. Dropping it kills them and removes their temporary data
/// directory.
///
/// To keep tests short, they elect a leader within about a second and accept session TTLs from 100 milliseconds. Apart
/// from such timers they have Consul's defaults: autopilot removes a dead server, and an agent accepts 200 connections
/// per address. [`start_stock`](Consul::start_stock) has the default timers too.
#[derive(Debug)]
pub struct Consul {
    servers: Vec<ConsulServer>,
    /// The `retry_join` setting for new agents.
    join: String,
    /// The settings for servers that are added later.
    role: String,
    folder: TempDir,
}

/// Elections take about a second, and shutdown is immediate.
const QUICK: &str = r#""performance": { "raft_multiplier": 1, "leave_drain_time": "100ms" }, "#;
/// The leader survives a period of CPU starvation.
const STEADY: &str = r#""performance": { "raft_multiplier": 5, "leave_drain_time": "100ms" }, "#;
/// A server that joins, or returns after autopilot removed it, votes after one second instead of ten.
const QUICK_PROMOTION: &str = r#""autopilot": { "server_stabilization_time": "1s" }, "#;

impl Consul {
    /// The shortest TTL of a session.
    pub const SHORTEST_TTL: Duration = Duration::from_millis(100);

    /// Starts a datacenter and waits until every server answers.
    ///
    /// # Panics
    ///
    /// If it does not start.
    pub fn start(count: usize) -> Consul {
        Consul::start_with(count, "")
    }

    /// Like [`start`](Consul::start), for tests that inject no faults. Each election restarts all session timers, so
    /// spurious elections on a busy machine would extend sessions.
    pub fn start_steady(count: usize) -> Consul {
        Consul::start_servers(count, None, STEADY)
    }

    /// Like [`start`](Consul::start), with Consul's default timers for elections, sessions and autopilot.
    pub fn start_stock(count: usize) -> Consul {
        let mut consul = Consul::configure(count, None, "");
        consul.start_all();
        consul
    }

    /// Like [`start_steady`](Consul::start_steady), with ACLs that deny by default. Clients need a
    /// [token](Consul::create_token); [`ConsulServer::http`] may do everything.
    pub fn start_with_acl(count: usize) -> Consul {
        let mut consul = Consul::new(count, None, &format!("{STEADY}{}", acl::settings()));
        consul.servers.iter_mut().for_each(|server| server.has_acl = true);
        consul.start_all();
        consul
    }

    /// Creates an ACL token with these rules in HCL, and returns its secret.
    pub fn create_token(&self, rules: &str) -> String {
        let secret = acl::create_token(|path, body| self.servers[0].http("PUT", path, body), rules);
        // Followers apply it a moment after the leader.
        let path = format!("/v1/acl/token/self?stale&token={secret}");
        for server in self.servers.iter().filter(|server| server.process.is_some()) {
            until("a replicated token", || server.http("GET", &path, "").filter(|(status, _)| *status == 200));
        }
        secret
    }

    /// Like [`start`](Consul::start), with extra settings for every server: JSON object members, each followed by a
    /// comma.
    pub fn start_with(count: usize, settings: &str) -> Consul {
        Consul::start_servers(count, None, &format!("{QUICK}{settings}"))
    }

    /// Starts one server in development mode, with its data in memory.
    pub fn start_in_memory() -> Consul {
        let mut consul = Consul::new(1, None, QUICK);
        consul.servers[0].is_in_memory = true;
        consul.start_all();
        consul
    }

    /// Starts one server that also serves TLS on this port.
    pub fn start_with_tls(port: u16, settings: &str) -> Consul {
        Consul::start_servers(1, Some(port), &format!("{QUICK}{settings}"))
    }

    fn start_servers(count: usize, tls_port: Option<u16>, settings: &str) -> Consul {
        let mut consul = Consul::new(count, tls_port, settings);
        consul.start_all();
        consul
    }

    /// Like [`configure`](Consul::configure), with short timers for sessions and autopilot.
    fn new(count: usize, tls_port: Option<u16>, settings: &str) -> Consul {
        let shortest = Consul::SHORTEST_TTL;
        Consul::configure(
            count,
            tls_port,
            &format!(r#""session_ttl_min": "{shortest:?}", {QUICK_PROMOTION}{settings}"#),
        )
    }

    /// Configures the servers without starting them.
    fn configure(count: usize, tls_port: Option<u16>, settings: &str) -> Consul {
        let ports: Vec<_> = (0..count).map(|_| free_port()).collect();
        let join: Vec<_> = ports.iter().map(|port| format!("\"127.0.0.1:{port}\"")).collect();
        let join = format!(r#""retry_join": [{}], "#, join.join(", "));
        let role = format!(r#""server": true, {join}{settings}"#);
        let (folder, first) = (new_folder(), format!(r#""bootstrap_expect": {count}, {role}"#));
        let server =
            |(at, port): (usize, &u16)| agent(folder.path(), &format!("server{at}"), (*port, tls_port), &first);
        let servers = ports.iter().enumerate().map(server).collect();
        Consul { servers, join, role, folder }
    }

    /// Starts a client agent, which forwards every call to the servers.
    pub fn start_client(&self, name: &str) -> ConsulServer {
        let acl = if self.servers[0].has_acl { acl::settings() } else { String::new() };
        self.start_agent(name, &format!(r#""server": false, {}{QUICK}{acl}"#, self.join))
    }

    /// Starts one more server, and waits until it votes.
    pub fn add_server(&mut self, name: &str) {
        self.servers.push(self.start_agent(name, &self.role));
        self.wait_for_voters();
    }

    /// Removes a server with `consul leave`. Later servers move down by one index.
    pub fn remove_server(&mut self, index: usize) {
        self.servers.remove(index).leave();
        self.wait_for_voters();
    }

    fn start_agent(&self, name: &str, role: &str) -> ConsulServer {
        let mut agent = agent(self.folder.path(), name, (free_port(), None), role);
        agent.has_acl = self.servers[0].has_acl;
        agent.start();
        agent
    }

    /// Makes this datacenter and another one, of a different name, forward calls to each other.
    pub fn federate(&self, other: &Consul) {
        let path = format!("/v1/agent/join/127.0.0.1:{}?wan=1", other.servers[0].wan_port);
        until("a federation", || self.servers[0].http("PUT", &path, "").filter(|(status, _)| *status == 200));
    }

    /// The servers' direct addresses, as `host:port`.
    pub fn endpoints(&self) -> Vec<String> {
        self.servers.iter().map(ConsulServer::endpoint).collect()
    }

    /// The addresses of the servers' [proxies](ConsulServer::proxy), as `host:port`.
    pub fn proxy_endpoints(&self) -> Vec<String> {
        self.servers.iter().map(|server| format!("127.0.0.1:{}", server.proxy.port())).collect()
    }

    /// One server.
    pub fn server(&self, index: usize) -> &ConsulServer {
        &self.servers[index]
    }

    /// One server, mutable.
    pub fn server_mut(&mut self, index: usize) -> &mut ConsulServer {
        &mut self.servers[index]
    }

    /// Restarts the stopped servers on their existing data, and waits until all respond and vote.
    pub fn start_all(&mut self) {
        for server in &mut self.servers {
            server.spawn();
        }
        for server in &self.servers {
            server.wait_until_serving();
        }
        self.wait_for_voters();
    }

    /// Waits until every server votes. One that autopilot has removed returns without a vote, so the next fault could
    /// cost the majority.
    pub fn wait_for_voters(&self) {
        let count = self.servers.len();
        let all_vote = |(status, raft): &(u16, String)| {
            // With a caller's own ACL settings, there is no token to ask with.
            (*status == 403 && !self.servers[0].has_acl)
                || raft.split_whitespace().collect::<String>().matches(r#""Voter":true"#).count() == count
        };
        if count > 1 {
            let raft = || self.servers[0].http("GET", "/v1/operator/raft/configuration", "");
            until("a vote for every server", || raft().filter(all_vote));
        }
    }

    /// Kills all servers at once (`kill -9`).
    pub fn kill_all(&mut self) {
        for server in &mut self.servers {
            server.kill();
        }
    }

    /// The index of the leader.
    pub fn leader(&self) -> usize {
        until("a leader", || (0..self.servers.len()).find(|&index| self.is_leader(index)))
    }

    /// The index of the leader, ignoring this server, which may still consider itself the leader.
    pub fn leader_other_than(&self, index: usize) -> usize {
        let others = || (0..self.servers.len()).filter(move |other| *other != index);
        until("another leader", || others().find(|&other| self.is_leader(other)))
    }

    fn is_leader(&self, index: usize) -> bool {
        let server = &self.servers[index];
        if server.process.is_none() {
            return false;
        }
        let facts = server.http("GET", "/v1/agent/self", "");
        facts.is_some_and(|(_, facts)| facts.split_whitespace().collect::<String>().contains(r#""leader":"true""#))
    }

    /// A `consul` command, such as `consul lock`, that talks to the first server.
    pub fn command(&self, subcommand: &str) -> Command {
        let mut command = Command::new(program());
        command.arg(subcommand).env("CONSUL_HTTP_ADDR", self.servers[0].endpoint());
        command.envs(self.servers[0].has_acl.then_some(("CONSUL_HTTP_TOKEN", acl::MANAGEMENT_TOKEN)));
        command
    }
}

/// Configures an agent without starting it.
fn agent(folder: &Path, name: &str, (gossip_port, tls_port): (u16, Option<u16>), role: &str) -> ConsulServer {
    let (http_port, wan_port) = (free_port(), free_port());
    let data = folder.join(name);
    let tls_port = tls_port.map_or(-1, i32::from);
    // The store uses neither DNS nor gRPC, whose fixed ports would collide.
    let ports = format!(
        r#""http": {http_port}, "https": {tls_port}, "server": {}, "serf_lan": {gossip_port}, "serf_wan": {wan_port}, "dns": -1, "grpc": -1, "grpc_tls": -1"#,
        free_port()
    );
    // The update check would call the vendor.
    let settings = format!(
        r#"{{ {role} "node_name": "{name}", "data_dir": {data:?}, "ports": {{ {ports} }},
  "bind_addr": "127.0.0.1", "client_addr": "127.0.0.1", "retry_interval": "1s",
  "disable_update_check": true, "log_level": "warn" }}"#
    );
    let file = folder.join(format!("{name}.json"));
    std::fs::write(&file, settings).expect("the settings are written");
    ConsulServer {
        node: name.to_owned(),
        settings: file,
        is_in_memory: false,
        has_acl: false,
        http_port,
        wan_port,
        proxy: Proxy::to(http_port),
        process: None,
        kill_on_exit: None,
    }
}

cluster!(Consul, servers, http_port);
