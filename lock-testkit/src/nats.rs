//! [`Nats`]: NATS servers with JetStream.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::cluster::cluster;
use crate::curl::curl;
use crate::daemon::Daemon;
use crate::kill_on_exit::KillOnExit;
use crate::{Process, Proxy, Release, free_port, new_folder, until, wait_until};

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

    /// Cuts a server off from the others for good. Clients still reach it.
    pub fn isolate(&self, index: usize) {
        self.members[index].route_proxy.cut();
        for member in &self.members {
            member.route_proxy.block_process(self.members[index].process().id());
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
        until("a leader of the bucket", || {
            let info = self.request("$JS.API.STREAM.INFO.KV_locks", "");
            info.split_once(r#""leader":"n"#)?.1.split('"').next()?.parse().ok()
        })
    }

    fn start_all(&mut self) {
        // No member of a cluster is healthy before a majority runs.
        for member in &mut self.members {
            member.daemon.start(|| true);
        }
        for member in &mut self.members {
            let health = format!("http://127.0.0.1:{}/healthz", member.monitor_port);
            member.daemon.start(|| curl("GET", &health, &[]).is_some_and(|(status, _)| status == 200));
        }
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
