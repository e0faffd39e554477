//! Client certificates, in the files `client.pem` and `client.key`.

use std::fs;
use std::net::TcpStream;
use std::process::{Command, Stdio};

use lock_testkit::{Authority, Process, Proxy, RedisServer, free_port, wait_until};

use crate::cloud::Cluster;
use crate::deployment::{Deployment, SecretFile, Settings, TIMEOUTS, drop_connections};

/// Signs a certificate for this user, and returns its files.
fn issue(authority: &Authority, user: &str) -> Vec<SecretFile> {
    authority.sign(user, "DNS:client.test");
    let mut files = Vec::new();
    for extension in ["pem", "key"] {
        let contents = fs::read_to_string(authority.file(&format!("{user}.{extension}"))).unwrap();
        // The first line of data is the same in most files.
        let secret = contents.lines().nth(2).unwrap().to_owned();
        files.push(SecretFile::new(&format!("client.{extension}"), contents, &secret));
    }
    files
}

/// The files of a server, which trusts one CA of clients at a time.
struct ServerFiles(Authority);

impl ServerFiles {
    fn new() -> ServerFiles {
        let authority = Authority::new();
        authority.sign("server", "IP:127.0.0.1");
        fs::copy(authority.file("ca.pem"), authority.file("clients.pem")).unwrap();
        ServerFiles(authority)
    }

    fn path(&self, name: &str) -> String {
        self.0.file(name)
    }

    /// Replaces `clients.pem` with a new CA, and returns a certificate from it.
    fn trust_new_authority(&self) -> Vec<SecretFile> {
        let clients = Authority::new();
        fs::copy(clients.file("ca.pem"), self.path("clients.pem")).unwrap();
        issue(&clients, "app")
    }

    fn settings(&self, scheme: &str, proxy: &Proxy) -> Settings {
        let files = format!("ca={}&certificate=client.pem&key=client.key", self.path("ca.pem"));
        Settings::at(&format!("{scheme}://127.0.0.1:{}?{files}&{TIMEOUTS}", proxy.port()), "client certificate")
    }
}

struct RedisCertificate {
    server: RedisServer,
    proxy: Proxy,
    files: ServerFiles,
}

pub(crate) fn redis() -> impl Deployment {
    let files = ServerFiles::new();
    let port = free_port();
    let server = RedisServer::start(&[
        "--tls-port",
        &port.to_string(),
        "--tls-cert-file",
        &files.path("server.pem"),
        "--tls-key-file",
        &files.path("server.key"),
        "--tls-ca-cert-file",
        &files.path("ca.pem"),
    ]);
    RedisCertificate { server, proxy: Proxy::to(port), files }
}

impl Deployment for RedisCertificate {
    fn settings(&self) -> Settings {
        self.files.settings("rediss", &self.proxy)
    }

    fn rotate(&mut self, _generation: u32) -> Vec<SecretFile> {
        let issued = self.files.trust_new_authority();
        assert_eq!(self.server.cli(&["CONFIG", "SET", "tls-ca-cert-file", &self.files.path("clients.pem")]), "OK");
        drop_connections(&self.proxy);
        issued
    }

    fn refuse_new_connections(&mut self) {
        self.proxy.refuse_new();
    }
}

struct EtcdCertificate {
    server: Option<Process>,
    command: Command,
    port: u16,
    proxy: Proxy,
    files: ServerFiles,
}

pub(crate) fn etcd() -> impl Deployment {
    let files = ServerFiles::new();
    let port = free_port();
    let url = format!("https://127.0.0.1:{port}");
    let peer = format!("http://127.0.0.1:{}", free_port());
    let mut command = Command::new("etcd");
    command
        .args(["--listen-client-urls", &url, "--advertise-client-urls", &url])
        .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
        .args(["--initial-cluster", &format!("default={peer}"), "--data-dir", &files.path("data")])
        .args(["--cert-file", &files.path("server.pem"), "--key-file", &files.path("server.key")])
        .args(["--client-cert-auth", "--trusted-ca-file", &files.path("clients.pem")])
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    EtcdCertificate { server: None, command, port, proxy: Proxy::to(port), files }
}

impl Deployment for EtcdCertificate {
    fn settings(&self) -> Settings {
        self.files.settings("etcds", &self.proxy)
    }

    /// The server reads its CAs only when it starts.
    fn rotate(&mut self, _generation: u32) -> Vec<SecretFile> {
        let issued = self.files.trust_new_authority();
        drop(self.server.take());
        self.server = Some(Process::start(&mut self.command));
        wait_until("the start of etcd", || TcpStream::connect(("127.0.0.1", self.port)));
        issued
    }

    fn refuse_new_connections(&mut self) {
        self.proxy.refuse_new();
    }
}

struct KubernetesCertificate(Cluster);

pub(crate) fn kubernetes() -> impl Deployment {
    KubernetesCertificate(Cluster::start())
}

impl Deployment for KubernetesCertificate {
    fn settings(&self) -> Settings {
        Cluster::settings("forbidden")
    }

    /// Kubernetes cannot revoke a certificate, so the role moves to another user.
    fn rotate(&mut self, generation: u32) -> Vec<SecretFile> {
        let user = format!("app-{generation}");
        let binding = "/apis/rbac.authorization.k8s.io/v1/namespaces/locks/rolebindings/leasehold";
        self.0.request("PATCH", binding, &format!(r#"{{"subjects": [{{"kind": "User", "name": "{user}"}}]}}"#));
        drop_connections(&self.0.proxy);
        let mut files = issue(self.0.server.client_authority(), &user);
        let kubeconfig = self.0.kubeconfig("client-certificate: client.pem, client-key: client.key");
        files.push(SecretFile::new("kubeconfig", kubeconfig, "PRIVATE KEY"));
        files
    }

    fn refuse_new_connections(&mut self) {
        self.0.proxy.refuse_new();
    }
}
