//! Redis in each of its topologies, with an ACL user.

use std::slice;

use lock_testkit::{RedisCluster, RedisSentinels, RedisServer, redlock_url};

use crate::deployment::{Deployment, SecretFile, Settings, TIMEOUTS, password};

const REFUSAL: &str = "invalid user name or password";

/// Servers that share the file `password`.
struct SharedPassword<S> {
    url: String,
    topology: S,
    servers: fn(&mut S) -> &mut [RedisServer],
}

pub(crate) fn single() -> impl Deployment {
    let server = RedisServer::start(&[]);
    SharedPassword { url: server.url(), topology: server, servers: slice::from_mut }
}

pub(crate) fn sentinel() -> impl Deployment {
    let sentinels = RedisSentinels::start(&[]);
    SharedPassword { url: sentinels.url(), topology: sentinels, servers: RedisSentinels::servers }
}

pub(crate) fn cluster() -> impl Deployment {
    let cluster = RedisCluster::start_without_replicas(&[]);
    SharedPassword { url: cluster.url(), topology: cluster, servers: RedisCluster::servers }
}

pub(crate) fn redlock() -> impl Deployment {
    let members = start_members(3);
    SharedPassword { url: redlock_url(&members), topology: members, servers: Vec::as_mut_slice }
}

impl<S> Deployment for SharedPassword<S> {
    fn settings(&self) -> Settings {
        Settings::at(&as_app(&self.url), REFUSAL).with_password_file()
    }

    fn rotate(&mut self, generation: u32) -> Vec<SecretFile> {
        for server in (self.servers)(&mut self.topology) {
            rotate(server, &password(generation));
        }
        vec![SecretFile::plain("password", &password(generation))]
    }

    /// Sentinels and cluster nodes announce their addresses, so no proxy can stand in front of them.
    fn refuse_new_connections(&mut self) {
        for server in (self.servers)(&mut self.topology) {
            set_password(server, "unknown");
        }
    }
}

/// Servers with different passwords, in the files `password-0`, `password-1` and so on.
struct SeparatePasswords {
    servers: Vec<RedisServer>,
    profile: String,
}

pub(crate) fn quorum() -> impl Deployment {
    let servers = start_members(3);
    let members: Vec<_> = servers.iter().enumerate().map(|(index, server)| table(index, server)).collect();
    SeparatePasswords { profile: format!("members = [{}]\n", members.join(", ")), servers }
}

pub(crate) fn moving() -> impl Deployment {
    let servers = start_members(2);
    // The command refuses an old store without a realm.
    servers[1].cli(&["SET", "lock:\x1frealm", &"0".repeat(32)]);
    let new = format!("url = '{}'\npassword-file = 'password-0'\n", as_app(&servers[0].url()));
    SeparatePasswords { profile: format!("{new}move-from = {}\n", table(1, &servers[1])), servers }
}

impl Deployment for SeparatePasswords {
    fn settings(&self) -> Settings {
        Settings { profile: self.profile.clone(), variables: Vec::new(), refusal: REFUSAL }
    }

    fn rotate(&mut self, generation: u32) -> Vec<SecretFile> {
        let mut files = Vec::new();
        for (index, server) in self.servers.iter().enumerate() {
            let own = format!("{}-{index}", password(generation));
            rotate(server, &own);
            files.push(SecretFile::plain(&format!("password-{index}"), &own));
        }
        files
    }

    fn refuse_new_connections(&mut self) {
        for server in &self.servers {
            set_password(server, "unknown");
        }
    }
}

/// Without persistence, a new member of a quorum would first wait for the longest TTL.
fn start_members(count: usize) -> Vec<RedisServer> {
    (0..count).map(|_| RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"])).collect()
}

fn table(index: usize, server: &RedisServer) -> String {
    format!("{{ url = '{}', password-file = 'password-{index}' }}", as_app(&server.url()))
}

fn as_app(url: &str) -> String {
    format!("{}?{TIMEOUTS}", url.replace("://", "://app@"))
}

/// Open connections stay logged in.
fn set_password(server: &RedisServer, password: &str) {
    let password = format!(">{password}");
    let reply = server.cli(&["ACL", "SETUSER", "app", "on", "allkeys", "allchannels", "+@all", "resetpass", &password]);
    assert_eq!(reply, "OK");
}

fn rotate(server: &RedisServer, password: &str) {
    set_password(server, password);
    server.cli(&["CLIENT", "KILL", "USER", "app"]);
}
