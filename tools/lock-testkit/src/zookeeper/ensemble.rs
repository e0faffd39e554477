//! [`ZooKeeper`]: an ensemble of one or more servers.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;

use super::server::ZooKeeperServer;
use super::session::end_session;
use crate::cluster::cluster;
use crate::folder::new_folder;
use crate::kill_on_exit::KillOnExit;
use crate::{Proxy, Release, WallClock, free_port, until};

/// The vendor's sample configuration. A later line overrides an earlier one, and -1 selects the default.
const STOCK: &[&str] = &["tickTime=2000", "initLimit=10", "syncLimit=5", "maxSessionTimeout=-1", "maxClientCnxns=60"];

/// A follower can connect before the new leader listens. It would retry a refusal. If its connection is closed instead,
/// it starts another election, and the leader waits for it in vain for `initLimit` ticks.
const LEADER_LISTEN_TIMEOUT: Duration = Duration::from_secs(1);

/// A ZooKeeper ensemble on private ports. Dropping it kills the servers and removes their temporary data directory.
///
/// The tick is half a second, to keep tests short. The maximum session timeout is two minutes.
/// [`start_stock`](ZooKeeper::start_stock) has the vendor's settings instead.
#[derive(Debug)]
pub struct ZooKeeper {
    servers: Vec<ZooKeeperServer>,
    /// The proxies from each server (the first index) to each other one, in a linked ensemble.
    links: Vec<Vec<Option<PeerLink>>>,
    /// The configuration line of each server as a member, in the order of the servers.
    members: Vec<String>,
    folder: TempDir,
    /// Removes the directory if the program exits without dropping the ensemble.
    _removal: KillOnExit,
}

/// The proxies by which one server reaches another: the leader's port and the election port.
#[derive(Debug)]
struct PeerLink {
    leader: Proxy,
    votes: Proxy,
}

impl ZooKeeper {
    /// The tick of these ensembles.
    pub const TICK: Duration = Duration::from_millis(500);

    /// Starts an ensemble and waits until every server answers.
    ///
    /// # Panics
    ///
    /// If it does not start.
    pub fn start(count: usize) -> ZooKeeper {
        ZooKeeper::start_with(count, false, &[], &[], None)
    }

    /// Like [`start`](ZooKeeper::start), with proxies between the servers, for [`isolate`](ZooKeeper::isolate). An
    /// isolated server keeps serving clients for twenty seconds instead of five.
    pub fn start_linked(count: usize) -> ZooKeeper {
        ZooKeeper::start_with(count, true, &[], &[], None)
    }

    /// Like [`start`](ZooKeeper::start), with extra configuration lines and JVM properties.
    pub fn start_configured(lines: &[&str], properties: &[&str]) -> ZooKeeper {
        ZooKeeper::start_with(1, false, lines, properties, None)
    }

    /// Starts an ensemble with the timers and limits of the vendor's sample configuration: a tick of two
    /// seconds, sessions of at most 40 seconds, and 60 connections per host. Otherwise like
    /// [`start_configured`](ZooKeeper::start_configured).
    pub fn start_stock(count: usize, lines: &[&str], properties: &[&str]) -> ZooKeeper {
        ZooKeeper::start_with(count, false, &[STOCK, lines].concat(), properties, None)
    }

    /// Like [`start_stock`](ZooKeeper::start_stock), with proxies between the servers, for
    /// [`isolate`](ZooKeeper::isolate).
    pub fn start_stock_linked(count: usize) -> ZooKeeper {
        ZooKeeper::start_with(count, true, STOCK, &[], None)
    }

    /// One server that reads this wall clock.
    pub fn start_with_clock(clock: &Arc<WallClock>) -> ZooKeeper {
        ZooKeeper::start_with(1, false, &[], &[], Some(clock))
    }

    fn start_with(
        count: usize,
        linked: bool,
        lines: &[&str],
        properties: &[&str],
        clock: Option<&Arc<WallClock>>,
    ) -> ZooKeeper {
        let folder = new_folder();
        let removal = KillOnExit::remove(folder.path());
        let ports: Vec<_> = (0..count).map(|_| (free_port(), free_port(), free_port())).collect();
        let link = |from: usize, to: usize| {
            let (_, leader, votes) = ports[to];
            let proxies =
                || PeerLink { leader: Proxy::to_late_listener(leader, LEADER_LISTEN_TIMEOUT), votes: Proxy::to(votes) };
            (linked && from != to).then(proxies)
        };
        let links: Vec<Vec<_>> = (0..count).map(|from| (0..count).map(|to| link(from, to)).collect()).collect();
        let member = |index: usize, leader, votes| format!("server.{}=127.0.0.1:{leader}:{votes}", index + 1);
        let members = ports.iter().enumerate().map(|(index, ports)| member(index, ports.1, ports.2)).collect();
        let mut servers = Vec::new();
        for (index, (client_port, ..)) in ports.iter().enumerate() {
            let own = folder.path().join(format!("s{index}"));
            std::fs::create_dir(&own).expect("a directory");
            std::fs::write(own.join("myid"), (index + 1).to_string()).expect("a server's number");
            let mut config = configuration(&own, *client_port, if linked { 40 } else { 10 });
            for (to, (_, leader, votes)) in ports.iter().enumerate().filter(|_| count > 1) {
                let (leader, votes) = match &links[index][to] {
                    Some(link) => (link.leader.port(), link.votes.port()),
                    None => (*leader, *votes),
                };
                config += &format!("{}\n", member(to, leader, votes));
            }
            lines.iter().for_each(|line| config += &format!("{line}\n"));
            std::fs::write(own.join("zoo.cfg"), config).expect("a configuration");
            servers.push(ZooKeeperServer {
                folder: own,
                properties: properties.iter().map(|property| (*property).to_owned()).collect(),
                clock: clock.cloned(),
                release: Release::selected(&[Release::ZooKeeper39]),
                client_port: *client_port,
                proxy: Proxy::to(*client_port),
                process: None,
                kill_on_exit: None,
            });
        }
        let mut zookeeper = ZooKeeper { servers, links, members, folder, _removal: removal };
        zookeeper.start_all();
        zookeeper
    }

    /// The addresses of the servers, as `host:port`.
    pub fn endpoints(&self) -> Vec<String> {
        self.servers.iter().map(ZooKeeperServer::endpoint).collect()
    }

    /// The addresses of the servers' [proxies](ZooKeeperServer::proxy), as `host:port`.
    pub fn proxy_endpoints(&self) -> Vec<String> {
        self.servers.iter().map(|server| format!("127.0.0.1:{}", server.proxy.port())).collect()
    }

    /// The line with which `reconfig` adds this server, such as `server.1=127.0.0.1:2888:3888;127.0.0.1:2181`.
    pub fn member(&self, index: usize) -> String {
        format!("{};{}", self.members[index], self.servers[index].endpoint())
    }

    /// One server.
    pub fn server(&self, index: usize) -> &ZooKeeperServer {
        &self.servers[index]
    }

    /// One server, mutable.
    pub fn server_mut(&mut self, index: usize) -> &mut ZooKeeperServer {
        &mut self.servers[index]
    }

    /// Restarts the stopped servers on their existing data, and waits until all respond.
    pub fn start_all(&mut self) {
        for server in &mut self.servers {
            server.spawn();
        }
        for server in &self.servers {
            server.wait_until_serving();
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
        until("a leader", || (0..self.servers.len()).find(|&index| self.servers[index].mode() == Some("leader".into())))
    }

    /// Whether every server answers and has a quorum.
    pub fn is_healthy(&self) -> bool {
        self.servers.iter().all(|server| server.mode().is_some())
    }

    /// Partitions one server from the others, not from its clients. Their traffic is held and no
    /// connection is closed, so that it takes them a while to notice.
    ///
    /// # Panics
    ///
    /// If the ensemble was not started by [`start_linked`](ZooKeeper::start_linked).
    pub fn isolate(&self, index: usize) {
        self.links_of(index).for_each(|link| {
            link.leader.hold();
            link.votes.hold();
        });
    }

    /// Heals the partition of an isolated server. Its old connections are closed, and the traffic
    /// held on them is lost.
    ///
    /// # Panics
    ///
    /// If the ensemble was not started by [`start_linked`](ZooKeeper::start_linked).
    pub fn rejoin(&self, index: usize) {
        self.links_of(index).for_each(|link| {
            for proxy in [&link.leader, &link.votes] {
                proxy.cut();
                proxy.forward();
            }
        });
    }

    fn links_of(&self, index: usize) -> impl Iterator<Item = &PeerLink> {
        let others = (0..self.servers.len()).filter(move |other| *other != index);
        others.flat_map(move |other| {
            let link = |from: usize, to: usize| self.links[from][to].as_ref().expect("the servers are linked");
            [link(index, other), link(other, index)]
        })
    }

    /// Ends a session at a running server, as its client would.
    ///
    /// # Panics
    ///
    /// If no server answers.
    pub fn end_session(&self, session: i64) {
        let mut running = self.servers.iter().filter(|server| server.process.is_some());
        let port = running.next().map(|server| server.client_port).expect("a server runs");
        // Its client reconnects at once, and may take the session back.
        until("the end of a session", || end_session(port, session)?.then_some(()));
    }
}

/// Apart from timers, these settings differ from the defaults:
///
/// - `maxClientCnxns=0`, because the tests that share a server stand for many hosts, all at one address;
/// - `maxSessionTimeout`, because the short tick would lower it to ten seconds, too little for a busy machine;
/// - `admin.enableServer=false`, because all servers would listen on port 8080.
fn configuration(folder: &Path, client_port: u16, sync_limit: u32) -> String {
    format!(
        "tickTime={}\ninitLimit=40\nsyncLimit={sync_limit}\ndataDir={}\nclientPort={client_port}\n\
         clientPortAddress=127.0.0.1\nmaxClientCnxns=0\nmaxSessionTimeout=120000\nadmin.enableServer=false\n",
        ZooKeeper::TICK.as_millis(),
        folder.display()
    )
}

cluster! {
    ZooKeeper, servers, client_port

    fn set_clock(&self, ahead: i64) {
        let clocks = self.servers.iter().map(|server| server.clock.as_ref());
        clocks.for_each(|clock| clock.expect("the server has an adjustable clock").set(ahead));
    }
}
