//! etcd and ZooKeeper with a password, and Consul with a token.

use std::fs;
use std::io::Write as _;
use std::process::Stdio;

use lock_testkit::{Consul, Etcd, Process, Server as _, ZooKeeper};
use serde_json::Value;
use tempfile::NamedTempFile;

use crate::deployment::{Deployment, SecretFile, Settings, TIMEOUTS, drop_connections, password};

struct EtcdUser(Etcd);

pub(crate) fn etcd() -> impl Deployment {
    let etcd = Etcd::start(1);
    etcd.require_login("app", &password(0), "app/");
    EtcdUser(etcd)
}

impl Deployment for EtcdUser {
    fn settings(&self) -> Settings {
        let url = format!("etcd://app@{}/app?{TIMEOUTS}", self.0.proxy_endpoints()[0]);
        Settings::at(&url, "authentication failed").with_password_file()
    }

    fn rotate(&mut self, generation: u32) -> Vec<SecretFile> {
        let file = SecretFile::plain("password", &password(generation));
        let mut command = self.0.etcdctl();
        command.args(["--dial-timeout=60s", "--command-timeout=60s"]);
        command.args(["--user", "root:r00t", "user", "passwd", "app", "--interactive=false"]);
        let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::null()));
        process.child().stdin.take().unwrap().write_all(file.contents.as_bytes()).unwrap();
        assert!(process.wait().success());
        drop_connections(self.0.member(0).proxy());
        vec![file]
    }

    fn refuse_new_connections(&mut self) {
        self.0.member(0).proxy().refuse_new();
    }
}

/// It uses SASL, because a digest password is part of the identity in each node's ACL.
struct ZooKeeperUser {
    zookeeper: ZooKeeper,
    logins: NamedTempFile,
}

pub(crate) fn zookeeper() -> impl Deployment {
    let logins = NamedTempFile::new().unwrap();
    write_login(&logins, &password(0));
    let zookeeper = ZooKeeper::start_configured(
        &["authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"],
        &[&format!("java.security.auth.login.config={}", logins.path().display())],
    );
    ZooKeeperUser { zookeeper, logins }
}

fn write_login(logins: &NamedTempFile, password: &str) {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    fs::write(logins, format!("Server {{ {module} user_app=\"{password}\"; }};")).unwrap();
}

impl Deployment for ZooKeeperUser {
    fn settings(&self) -> Settings {
        let url = format!("zk://app@{}/app?auth=sasl&tick=500ms&{TIMEOUTS}", self.zookeeper.proxy_endpoints()[0]);
        Settings::at(&url, "authentication failed").with_password_file()
    }

    /// The server reads its logins only when it starts.
    fn rotate(&mut self, generation: u32) -> Vec<SecretFile> {
        write_login(&self.logins, &password(generation));
        self.zookeeper.restart();
        vec![SecretFile::plain("password", &password(generation))]
    }

    fn refuse_new_connections(&mut self) {
        self.zookeeper.server(0).proxy().refuse_new();
    }
}

struct ConsulToken {
    consul: Consul,
    token: Option<String>,
}

pub(crate) fn consul() -> impl Deployment {
    ConsulToken { consul: Consul::start_with_acl(1), token: None }
}

impl ConsulToken {
    fn delete(&self, token: &str) {
        let server = self.consul.server(0);
        let (_, description) = server.http("GET", &format!("/v1/acl/token/self?token={token}"), "").unwrap();
        let description: Value = serde_json::from_str(&description).unwrap();
        let path = format!("/v1/acl/token/{}", description["AccessorID"].as_str().unwrap());
        let (status, reply) = server.http("DELETE", &path, "").unwrap();
        assert_eq!(status, 200, "{reply}");
    }
}

impl Deployment for ConsulToken {
    fn settings(&self) -> Settings {
        let url = format!("consul://{}/app?{TIMEOUTS}", self.consul.proxy_endpoints()[0]);
        Settings { variables: vec![("CONSUL_HTTP_TOKEN_FILE", "token")], ..Settings::at(&url, "ACL not found") }
    }

    fn rotate(&mut self, _generation: u32) -> Vec<SecretFile> {
        let rules = r#"key_prefix "app/" { policy = "write" } session_prefix "" { policy = "write" }"#;
        let token = self.consul.create_token(rules);
        if let Some(old) = self.token.replace(token.clone()) {
            self.delete(&old);
        }
        drop_connections(self.consul.server(0).proxy());
        vec![SecretFile::plain("token", &token)]
    }

    fn refuse_new_connections(&mut self) {
        self.consul.server(0).proxy().refuse_new();
    }
}
