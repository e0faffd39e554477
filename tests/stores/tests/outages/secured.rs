//! [`Secured`]: a server that requires a password, or that has a certificate.

use std::fs;
use std::net::TcpStream;
use std::process::{Command, Stdio};

use lock_testkit::{
    Authority, Consul, Etcd, MariaDb, PostgresServer, Process, RedisServer, Server, ZooKeeper, free_port, wait_until,
};

pub(super) struct Secured {
    /// The URL, with `HOSTS` in place of the addresses.
    template: String,
    pub(super) port: u16,
    _server: Box<dyn Send + Sync>,
}

impl Secured {
    fn new(template: &str, port: u16, server: impl Send + Sync + 'static) -> Secured {
        wait_until("the server's port", || TcpStream::connect(("127.0.0.1", port)));
        Secured { template: template.to_owned(), port, _server: Box::new(server) }
    }

    fn of(template: &str, server: impl Server + 'static) -> Secured {
        Secured::new(template, server.ports()[0], server)
    }

    /// Returns the server and its password.
    pub(super) fn with_password(store: &str) -> (Secured, String) {
        let mut password = "secret".to_owned();
        let secured = match store {
            "consul" => {
                let server = Consul::start_with_acl(1);
                password = server
                    .create_token(r#"key_prefix "app/" { policy = "write" } session_prefix "" { policy = "write" }"#);
                Secured::of("consul://HOSTS/app", server)
            }
            "etcd" => {
                let server = Etcd::start(1);
                server.require_login("app", &password, "app/");
                Secured::of("etcd://app@HOSTS/app", server)
            }
            "mysql" => {
                let server = MariaDb::start(&[]);
                server.sql("create user app@'127.0.0.1' identified by 'secret'; grant all on *.* to app@'127.0.0.1'");
                Secured::of("mysql://app@HOSTS/locks", server)
            }
            "postgres" => {
                let server = PostgresServer::start(&[]);
                server.psql("create role app login password 'secret'; grant create on schema public to app");
                server.require_password("app");
                Secured::of("postgres://app@HOSTS/postgres", server)
            }
            "redis" => Secured::of(
                "redis://app@HOSTS",
                RedisServer::start(&["--user", "app", "on", ">secret", "~*", "&*", "+@all"]),
            ),
            "zk" => Secured::of("zk://app@HOSTS/app", ZooKeeper::start(1)),
            _ => unreachable!("{store} has no password"),
        };
        (secured, password)
    }

    /// Starts a server with a certificate from `authority`.
    pub(super) fn with_certificate(store: &str, authority: &Authority) -> Secured {
        authority.sign("server", "IP:127.0.0.1");
        let (pem, key) = (authority.file("server.pem"), authority.file("server.key"));
        let port = free_port();
        match store {
            "consul" => {
                let settings = format!(r#""tls": {{ "https": {{ "cert_file": "{pem}", "key_file": "{key}" }} }},"#);
                Secured::new("consuls://HOSTS/app", port, Consul::start_with_tls(port, &settings))
            }
            "etcd" => {
                let url = format!("https://127.0.0.1:{port}");
                let peer = format!("http://127.0.0.1:{}", free_port());
                let mut command = Command::new("etcd");
                command
                    .args(["--listen-client-urls", &url, "--advertise-client-urls", &url, "--listen-peer-urls", &peer])
                    .args(["--data-dir", &authority.file("data"), "--cert-file", &pem, "--key-file", &key])
                    .args(["--initial-advertise-peer-urls", &peer, "--initial-cluster", &format!("default={peer}")]);
                Secured::new("etcds://HOSTS/app", port, Process::start(command.stderr(Stdio::null())))
            }
            "mysql" => Secured::of(
                "mysql://root@HOSTS/locks",
                MariaDb::start(&[&format!("--ssl-cert={pem}"), &format!("--ssl-key={key}")]),
            ),
            "postgres" => {
                let server =
                    PostgresServer::start(&["ssl=on", &format!("ssl_cert_file={pem}"), &format!("ssl_key_file={key}")]);
                Secured::of("postgres://postgres@HOSTS/postgres", server)
            }
            "redis" | "redis_cluster" | "redis_sentinel" => {
                let settings =
                    format!("--tls-port {port} --tls-cert-file {pem} --tls-key-file {key} --tls-auth-clients no");
                let template = match store {
                    "redis_cluster" => "redis-cluster://HOSTS?tls=true",
                    "redis_sentinel" => "redis-sentinel://HOSTS/locks?tls=true",
                    _ => "rediss://HOSTS",
                };
                Secured::new(template, port, RedisServer::start(&settings.split(' ').collect::<Vec<_>>()))
            }
            "zk" => {
                let both = authority.file("both.pem");
                fs::write(&both, [fs::read(key).unwrap(), fs::read(pem).unwrap()].concat()).unwrap();
                let lines: [&str; 6] = [
                    &format!("secureClientPort={port}"),
                    "secureClientPortAddress=127.0.0.1",
                    "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
                    &format!("ssl.keyStore.location={both}"),
                    &format!("ssl.trustStore.location={}", authority.file("ca.pem")),
                    "ssl.clientAuth=none",
                ];
                Secured::new("zks://HOSTS/app", port, ZooKeeper::start_configured(&lines, &[]))
            }
            _ => unreachable!("{store} has no certificate"),
        }
    }

    /// The URL with these local ports, and with timeouts for a busy machine.
    pub(super) fn url(&self, ports: &[u16]) -> String {
        let hosts: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let url = self.template.replace("HOSTS", &hosts.join(","));
        let separator = if url.contains('?') { '&' } else { '?' };
        format!("{url}{separator}connect_timeout=20s&response_timeout=20s")
    }
}
