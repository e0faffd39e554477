//! [`Nats`]: NATS servers with JetStream.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tempfile::TempDir;

use crate::cluster::cluster;
use crate::curl::curl;
use crate::daemon::Daemon;
use crate::kill_on_exit::KillOnExit;
use crate::{Inconclusive, Process, Proxy, Release, conclude, free_port, new_folder, wait_until};

/// How long servers may take to form their cluster. An election takes up to nine seconds, and can end in a tie.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Two servers have a pool of three routes, and one for the system account.
const ROUTES_PER_PEER: usize = 4;

/// One NATS server or a cluster, on loopback.
///
/// The servers sync every write, as the store's page requires for correctness locks. The [leader](crate::Cluster::leader)
/// is that of the bucket `locks`.
#[derive(Debug)]
pub struct Nats {
    members: Vec<Member>,
    folder: TempDir,
    _removal: KillOnExit,
}

#[derive(Debug)]
struct Member {
    daemon: Daemon,
    port: u16,
    monitor_port: u16,
    route_port: u16,
    /// The other members connect through this.
    route_proxy: Proxy,
}

impl Member {
    fn process(&self) -> &Process {
        self.daemon.process()
    }

    fn kill(&mut self) {
        self.daemon.kill();
    }

    /// A page of the monitoring port, without white space. It is empty if the server does not answer.
    fn report(&self, page: &str) -> String {
        let url = format!("http://127.0.0.1:{}/{page}", self.monitor_port);
        let Some((_, body)) = curl("GET", &url, &[]) else { return String::new() };
        body.split_whitespace().collect()
    }
}

impl Nats {
    /// Starts this many servers, without a bucket, and waits until they answer.
    ///
    /// # Panics
    ///
    /// If `nats-server` is not installed, or does not start.
    pub fn start(servers: usize) -> Nats {
        let folder = new_folder();
        let program = match Release::selected(&[Release::Nats210]) {
            Some(release) => release.program("nats-server"),
            None => Release::Nats215.program_or_on_path("nats-server"),
        };
        let mut members = Vec::new();
        for index in 0..servers {
            let mut command = Command::new(&program);
            command.arg("--config").arg(folder.path().join(format!("{index}.conf")));
            let route_port = free_port();
            members.push(Member {
                daemon: Daemon::new(command, folder.path().join(format!("{index}.log"))),
                port: free_port(),
                monitor_port: free_port(),
                route_port,
                route_proxy: Proxy::to(route_port),
            });
        }
        let mut nats = Nats { members, _removal: KillOnExit::remove(folder.path()), folder };
        nats.restart_with("");
        nats
    }

    /// Restarts the servers with these further lines in their configuration, such as users.
    pub fn restart_with(&mut self, settings: &str) {
        self.kill_all();
        self.configure(settings);
        self.start_all();
    }

    /// Like [`restart_with`](Nats::restart_with), but only asks the running servers to reload their configuration.
    pub fn reload_with(&self, settings: &str) {
        self.configure(settings);
        for member in &self.members {
            member.process().signal(Signal::HUP);
        }
    }

    fn configure(&self, settings: &str) {
        let address = |member: &Member| format!("127.0.0.1:{}", member.route_proxy.port());
        let routes: Vec<_> = self.members.iter().map(|member| format!("nats://{}", address(member))).collect();
        for (index, member) in self.members.iter().enumerate() {
            let Member { port, monitor_port, route_port, .. } = member;
            let data = self.folder.path().join(index.to_string());
            let mut text = format!(
                "server_name: n{index}\nlisten: 127.0.0.1:{port}\nhttp: 127.0.0.1:{monitor_port}\n\
                 jetstream {{ store_dir: {data:?}, sync_interval: always }}\n\
                 lame_duck_grace_period: 1s\n{settings}\n"
            );
            if routes.len() > 1 {
                let own = address(member);
                text += &format!(
                    "cluster {{ name: test, listen: 127.0.0.1:{route_port}, advertise: {own:?}, routes: {routes:?} }}\n"
                );
            }
            fs::write(self.folder.path().join(format!("{index}.conf")), text).expect("a configuration file");
        }
    }

    /// The URL of a store in this bucket, with `durable=true`.
    pub fn url(&self, bucket: &str) -> String {
        format!("nats://{}/{bucket}?durable=true", self.endpoints().join(","))
    }

    /// Creates an ordinary key-value bucket with a replica on each server, and returns its [`url`](Nats::url).
    pub fn create_bucket(&self, bucket: &str) -> String {
        let replicas = self.members.len();
        let config = format!(
            r#"{{"name":"KV_{bucket}","subjects":["$KV.{bucket}.>"],"num_replicas":{replicas},"max_msgs_per_subject":1,"discard":"new"}}"#
        );
        self.request(&format!("$JS.API.STREAM.CREATE.KV_{bucket}"), &config);
        self.url(bucket)
    }

    /// Sends a request without a login, until a server replies without an error. Returns the reply.
    ///
    /// # Panics
    ///
    /// If none does within [`WAIT_TIMEOUT`](crate::WAIT_TIMEOUT).
    pub fn request(&self, subject: &str, body: &str) -> String {
        let mut members = self.members.iter().cycle();
        wait_until(subject, || match members.next().and_then(|member| request(member.port, subject, body)) {
            Some(reply) if !reply.contains(r#""error":"#) => Ok(reply),
            reply => Err(reply),
        })
    }

    /// Cuts a server off from the others. Clients still reach it.
    pub fn isolate(&self, index: usize) {
        self.members[index].route_proxy.cut();
        for member in &self.members {
            member.route_proxy.block_process(self.members[index].process().id());
        }
    }

    /// Heals the partition of an isolated server.
    pub fn rejoin(&self, index: usize) {
        self.members[index].route_proxy.forward();
        for member in &self.members {
            member.route_proxy.unblock_process(self.members[index].process().id());
        }
    }

    /// Stops a server through lame duck mode, as for an upgrade.
    pub fn drain(&mut self, index: usize) {
        self.members[index].daemon.stop_with(Signal::USR2);
    }

    fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(|member| format!("127.0.0.1:{}", member.port)).collect()
    }

    fn leader(&self) -> usize {
        if self.members.len() == 1 {
            return 0;
        }
        // Each server is asked in turn. One that has lost its peers can keep describing the bucket without a leader.
        let mut members = self.members.iter().cycle();
        wait_until("a leader of the bucket", || {
            let reply = members.next().and_then(|member| request(member.port, "$JS.API.STREAM.INFO.KV_locks", ""));
            let info = reply.unwrap_or_default();
            let name = info.split_once(r#""leader":"n"#).and_then(|(_, rest)| rest.split('"').next());
            name.and_then(|index| index.parse().ok()).ok_or(info)
        })
    }

    fn start_all(&mut self) {
        if self.members.len() > 1 {
            conclude(|| self.form_cluster());
        }
        for member in &mut self.members {
            let health = format!("http://127.0.0.1:{}/healthz", member.monitor_port);
            member.daemon.start(|| curl("GET", &health, &[]).is_some_and(|(status, _)| status == 200));
        }
    }

    /// Starts the servers, waits until all have joined, and kills those that do not.
    ///
    /// The health check does not show this, because it passes once a server hears from the leader. The followers may
    /// not have a route to each other yet. And a race at the start of 2.10 can leave a server unable to send any Raft
    /// message until it is restarted.
    fn form_cluster(&mut self) -> Result<(), Inconclusive> {
        let deadline = Instant::now() + JOIN_TIMEOUT;
        loop {
            for member in &mut self.members {
                member.daemon.start(|| true);
            }
            let absent = self.absent_members();
            if absent.is_empty() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let log = self.members[absent[0]].daemon.log();
                let last_line = log.lines().last().unwrap_or_default();
                for &index in &absent {
                    self.members[index].kill();
                }
                return Err(Inconclusive(format!(
                    "the NATS servers {absent:?} did not join their cluster: {last_line}"
                )));
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// The servers that lack a route, or that JetStream's leader does not hear from.
    fn absent_members(&self) -> Vec<usize> {
        let groups: String = self.members.iter().map(|member| member.report("jsz")).collect();
        let all_routes = format!(r#""num_routes":{},"#, (self.members.len() - 1) * ROUTES_PER_PEER);
        let mut absent = Vec::new();
        for (index, member) in self.members.iter().enumerate() {
            let is_leader = groups.contains(&format!(r#""leader":"n{index}""#));
            let is_follower = groups.contains(&format!(r#""name":"n{index}","current":true"#));
            if !(is_leader || is_follower) || !member.report("routez").contains(&all_routes) {
                absent.push(index);
            }
        }
        absent
    }

    fn kill_all(&mut self) {
        self.members.iter_mut().for_each(Member::kill);
    }
}

cluster!(Nats, members, port);

/// Returns the first line of the reply, which is all of JetStream's.
fn request(port: u16, subject: &str, body: &str) -> Option<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(3))).ok()?;
    let inbox = format!("_INBOX.{port}.{}", stream.local_addr().ok()?.port());
    let text = format!("CONNECT {{}}\r\nSUB {inbox} 1\r\nPUB {subject} {inbox} {}\r\n{body}\r\n", body.len());
    stream.write_all(text.as_bytes()).ok()?;
    BufReader::new(stream).lines().map_while(Result::ok).skip_while(|line| !line.starts_with("MSG ")).nth(1)
}
