//! The probes of load balancers and of Kubernetes.

use std::fs;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use lock_testkit::{Process, WAIT_TIMEOUT, equal, free_port, wait_until};

use crate::serve::fixture::{Server, Store};
use crate::serve::http;

fn serve_with_token(store: &Store) -> Server {
    fs::write(store.path("token"), "0123456789abcdef").unwrap();
    let server = store.serve(&["--token-file", "token"]);
    server.wait_for_status("/healthz", 200);
    server
}

/// Sends a request as HAProxy's `option httpchk` does, without any header. Returns the status code.
fn check_like_haproxy(server: &Server, request: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    stream.write_all(format!("{request} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response.split(' ').nth(1).unwrap().to_owned()
}

/// The path of a manifest's `httpGet` probe.
fn probed_path(manifest: &str) -> &str {
    let (_, rest) = manifest.split_once("httpGet: { path: ").unwrap();
    rest.split_once(',').unwrap().0.trim_matches('"')
}

#[test]
fn haproxy_needs_no_host_and_no_token() {
    let store = Store::sqlite();
    let server = serve_with_token(&store);
    let _leader = store.start(&["elect", "--ttl", "5m", "--value", "app-1", "main", "sleep", "600"]);
    server.wait_for_status("/leader/main?is=app-1", 200);
    for (request, status) in [
        ("GET /healthz", "200"),
        ("OPTIONS /healthz", "200"),
        ("GET /leader/main?is=app-1", "200"),
        ("OPTIONS /leader/main?is=app-2", "503"),
        ("POST /healthz", "405"),
        ("GET /leader/main", "401"),
        ("GET /leader/main?", "401"),
        ("GET /leader/main?&", "401"),
        ("GET /api/list?is=app-1", "401"),
    ] {
        assert_eq!(check_like_haproxy(&server, request), status, "{request}");
    }
    // Without the token, the answer does not even tell whether there is a leader.
    assert_eq!(server.get("/leader/main?is=app-2").body, server.get("/leader/none?is=app-2").body);
    assert_eq!(server.get("/leader/main?on=this-host").body, "ok\n");
}

#[test]
#[ignore = "full tier"]
fn haproxy_backend_of_the_guide_is_up_only_with_a_leader() {
    let store = Store::sqlite();
    let server = serve_with_token(&store);
    let (_, rest) = include_str!("../../../docs/guides/operators.md").split_once("```haproxy\n").unwrap();
    let (backend, _) = rest.split_once("```").unwrap();

    // `serve` is also the application behind both servers of the backend.
    let address = format!("127.0.0.1:{}", server.port);
    let backend = backend.replace("9185", &server.port.to_string());
    let backend = backend.replace("10.0.0.1:8080", &address).replace("10.0.0.2:8080", &address);
    assert_eq!(backend.matches(&address).count(), backend.matches("  server ").count(), "{backend}");
    let port = free_port();
    let defaults = "defaults\n  mode http\n  timeout connect 30s\n  timeout client 30s\n  timeout server 30s\n";
    let frontend = format!("frontend front\n  bind 127.0.0.1:{port}\n  default_backend scheduler\n");
    let config = store.path("haproxy.cfg");
    fs::write(&config, format!("{defaults}{frontend}{backend}")).unwrap();
    let _haproxy = Process::start(Command::new("/usr/sbin/haproxy").arg("-f").arg(config).stdout(Stdio::null()));

    let wait_for_status = |expected: u16| {
        let status = || http::send(port, "GET /healthz", &[], "").ok().map(|response| response.status);
        wait_until("HAProxy's answer", || equal(status(), Some(expected)));
    };
    wait_for_status(503);
    let _leader = store.start(&["elect", "--ttl", "5m", "scheduler", "sleep", "600"]);
    wait_for_status(200);
}

#[test]
fn probes_of_the_manifests_need_no_token() {
    let store = Store::sqlite();
    let server = serve_with_token(&store);
    assert_eq!(server.get(probed_path(include_str!("../../../docs/deploy/serve.yaml"))).status, 200);

    let path = probed_path(include_str!("../../../docs/deploy/leader-probe.yaml"));
    assert_eq!(server.get(path).status, 503);
    let mut leader = store.start(&["elect", "--ttl", "5m", "--value", "10.0.0.7:80", "scheduler", "sleep", "600"]);
    server.wait_for_status(path, 200);
    assert_eq!(server.get("/leader/scheduler?on=pod-2").status, 400);
    leader.terminate();
    leader.wait();
    assert_eq!(server.get(path).status, 503);
}

#[test]
fn stalled_connections_give_way_to_a_probe() {
    let store = Store::sqlite();
    let server = store.serve(&[]);
    server.wait_for_status("/healthz", 200);
    let connect = |_| TcpStream::connect(("127.0.0.1", server.port)).unwrap();
    let stalled: Vec<_> = (0..140).map(connect).collect();
    assert_eq!(server.get("/healthz").status, 200);

    // Had the probe waited for their timeout, most of them would be closed by now.
    let is_open = |mut stream: &TcpStream| {
        stream.set_nonblocking(true).unwrap();
        stream.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    };
    let open = stalled.iter().filter(|stream| is_open(stream)).count();
    assert!((100..128).contains(&open), "{open} are open");
}

#[test]
fn localhost_is_a_listening_address() {
    let store = Store::sqlite();
    store.serve(&["--listen", "localhost:0"]).wait_for_status("/healthz", 200);
}
