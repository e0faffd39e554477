//! A host name whose first address is silent. The command gets its own hosts file in a private mount namespace.

use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, io, thread};

use lock_testkit::fixture::{unique_consul_url, unique_mariadb_url, unique_zookeeper_url};
use lock_testkit::{Authority, Azurite, Kubernetes, Minio, Nats, Proxy, free_port};

use crate::command::sandbox::{CommandOutput, Running, Sandbox, UNTIL_GO, until};

/// Azurite would take the first part of a dotted name for the account.
const NAME: &str = "store-host";
/// The resolver sorts this address before other loopback addresses.
const SILENT: [u8; 4] = [127, 0, 0, 1];
const SERVING: [u8; 4] = [127, 0, 0, 2];
/// A client that waits for the silent address, even for half of its connect timeout, misses the response timeout.
const TIMEOUTS: &str = "connect_timeout=60s&response_timeout=15s";

/// A server behind the second address of [`NAME`].
struct Host {
    sandbox: Sandbox,
    url: String,
    proxy: Proxy,
    silent: (TcpListener, Vec<TcpStream>),
}

impl Host {
    /// `url` leads to the server at 127.0.0.1.
    fn of(url: &str) -> Host {
        let sandbox = Sandbox::new();
        let initialized = sandbox.exec(&["init", url]);
        assert_eq!(initialized.code, Some(0), "{initialized:?}");
        fs::write(sandbox.path("hosts"), format!("127.0.0.1 {NAME}\n127.0.0.2 {NAME}\n")).unwrap();

        let (before, after) = url.split_once("127.0.0.1:").unwrap();
        let (server_port, rest) = after.split_at(after.bytes().take_while(u8::is_ascii_digit).count());
        let proxy = Proxy::to(server_port.parse().unwrap());
        let port = free_port();
        forward((SERVING, port).into(), proxy.port());
        Host { sandbox, url: format!("{before}{NAME}:{port}{rest}"), proxy, silent: silence((SILENT, port).into()) }
    }

    fn run(&self, script: &str) -> Running {
        let mut command = Command::new("unshare");
        command.args([
            "--mount",
            "--propagation",
            "private",
            "sh",
            "-ec",
            r#"mount --bind hosts /etc/hosts; exec "$@""#,
        ]);
        command.args(["sh", env!("CARGO_BIN_EXE_leasehold"), "run", "--store", &self.url, "job"]);
        command.args(["--", "sh", "-c", script]).current_dir(self.sandbox.path("")).stdin(Stdio::null());
        Running::spawn(command.env("RESOLV_MULTI", "on"))
    }

    fn assert_connects_and_reconnects(&self) {
        assert_success(&self.run("true").end());

        let holder = self.run(&format!("echo yes >held; {UNTIL_GO}"));
        self.sandbox.line("held");
        self.proxy.cut();
        self.proxy.forward();
        self.sandbox.go();
        assert_success(&holder.end());
    }
}

#[track_caller]
fn assert_success(result: &CommandOutput) {
    assert_eq!((result.code, result.err.as_str()), (Some(0), ""));
}

/// Listens with a full backlog, so that the kernel ignores further attempts to connect.
fn silence(address: SocketAddr) -> (TcpListener, Vec<TcpStream>) {
    // Only tokio's sockets can set the backlog.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
    let _entered = runtime.enter();
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(address).unwrap();
    let listener = socket.listen(0).unwrap().into_std().unwrap();
    let mut backlog = vec![TcpStream::connect(address).unwrap()];
    until("a full backlog", || {
        let connected = TcpStream::connect_timeout(&address, Duration::from_millis(500));
        connected.map(|stream| backlog.push(stream)).err()
    });
    (listener, backlog)
}

/// Forwards the connections at `address` to a local port, until the tests end.
fn forward(address: SocketAddr, port: u16) {
    let listener = TcpListener::bind(address).unwrap();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(("127.0.0.1", port)) else { continue };
            pipe(&client, &server);
            pipe(&server, &client);
        }
    });
}

/// Copies in the background, and closes `to` at the end.
fn pipe(from: &TcpStream, to: &TcpStream) {
    let mut from = from.try_clone().unwrap();
    let mut to = to.try_clone().unwrap();
    thread::spawn(move || {
        // An error means that one side has closed.
        _ = io::copy(&mut from, &mut to);
        _ = to.shutdown(Shutdown::Both);
    });
}

#[test]
#[ignore = "needs root"]
fn mysql_is_reached_at_the_second_address() {
    Host::of(&format!("{}?connect_timeout=10s&response_timeout=15s", unique_mariadb_url()))
        .assert_connects_and_reconnects();
}

#[test]
#[ignore = "needs root"]
fn mysql_reports_a_refusal_at_the_second_address() {
    let mut host = Host::of(&format!("{}?connect_timeout=4s&response_timeout=15s", unique_mariadb_url()));
    host.url = host.url.replace('@', ":wrong@");
    let result = host.run("true").end();
    assert!(result.err.contains("rejected the user"), "{result:?}");
}

#[test]
#[ignore = "needs root"]
fn mysql_stays_with_a_first_address_that_is_only_slow() {
    let mut host = Host::of(&format!("{}?connect_timeout=4s&response_timeout=15s", unique_mariadb_url()));
    let silent_port = host.silent.0.local_addr().unwrap().port();
    let port = free_port();
    let _slow = TcpListener::bind(SocketAddr::from((SILENT, port))).unwrap();
    forward((SERVING, port).into(), host.proxy.port());
    host.url = host.url.replace(&format!("{NAME}:{silent_port}"), &format!("{NAME}:{port}"));
    let result = host.run("true").end();
    assert_eq!(result.code, Some(69), "{result:?}");
}

#[test]
#[ignore = "needs root"]
fn consul_is_reached_at_the_second_address() {
    Host::of(&format!("{}?connect_timeout=5s&response_timeout=15s", unique_consul_url()))
        .assert_connects_and_reconnects();
}

#[test]
#[ignore = "needs root"]
fn zookeeper_is_reached_at_the_second_address() {
    Host::of(&format!("{}?tick=500ms", unique_zookeeper_url())).assert_connects_and_reconnects();
}

#[test]
#[ignore = "needs root"]
fn nats_is_reached_at_the_second_address_and_verified_by_name() {
    let authority = Authority::new();
    authority.sign("server", &format!("DNS:{NAME}"));
    let mut server = Nats::start(1);
    // The client waits for one address after the other.
    let mut host = Host::of(&format!("{}&connect_timeout=3s&response_timeout=15s", server.create_bucket("locks")));
    host.assert_connects_and_reconnects();

    let certificate = authority.file("server.pem");
    let key = authority.file("server.key");
    server.restart_with(&format!(r#"tls {{ cert_file: "{certificate}", key_file: "{key}" }}"#));
    host.url += &format!("&ca={}", authority.file("ca.pem"));
    assert_success(&host.run("true").end());
}

#[test]
#[ignore = "needs root"]
fn nats_stays_with_a_first_address_that_is_only_slow() {
    let server = Nats::start(1);
    let mut host = Host::of(&format!("{}&connect_timeout=60s&response_timeout=60s", server.create_bucket("locks")));
    let silent_port = host.silent.0.local_addr().unwrap().port();
    let port = free_port();
    let slow = TcpListener::bind(SocketAddr::from((SILENT, port))).unwrap();
    // This address could lead to another server, which would grant a held lock.
    let other = TcpListener::bind(SocketAddr::from((SERVING, port))).unwrap();
    host.url = host.url.replace(&format!("{NAME}:{silent_port}"), &format!("{NAME}:{port}"));
    for listener in [&slow, &other] {
        listener.set_nonblocking(true).unwrap();
    }

    let running = host.run("true");
    let (client, _) = until("a connection at the first address", || slow.accept().ok());
    thread::sleep(Duration::from_secs(1));
    let upstream = TcpStream::connect(("127.0.0.1", host.proxy.port())).unwrap();
    pipe(&client, &upstream);
    pipe(&upstream, &client);
    assert_success(&running.end());
    assert!(other.accept().is_err(), "the second address was tried");
}

#[test]
#[ignore = "full tier"]
fn s3_is_reached_at_the_second_address() {
    let server = Minio::start();
    Host::of(&format!("{}&{TIMEOUTS}", server.url("app"))).assert_connects_and_reconnects();
}

#[test]
#[ignore = "full tier"]
fn azure_is_reached_at_the_second_address() {
    let server = Azurite::start();
    Host::of(&format!("{}&{TIMEOUTS}", server.url("app"))).assert_connects_and_reconnects();
}

#[test]
#[ignore = "full tier"]
fn kubernetes_is_reached_at_the_second_address() {
    let cluster = Kubernetes::start();
    cluster.create_namespace("locks");
    let url = cluster.admin_url("locks");
    // The server's certificate names only its address.
    let kubeconfig = url.split(['?', '&']).find_map(|pair| pair.strip_prefix("kubeconfig=")).unwrap();
    let settings = fs::read_to_string(kubeconfig).unwrap();
    fs::write(kubeconfig, settings.replace("server:", "tls-server-name: 127.0.0.1, server:")).unwrap();
    Host::of(&format!("{url}&response_timeout=15s")).assert_connects_and_reconnects();
}
