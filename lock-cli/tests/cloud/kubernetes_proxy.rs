//! Which proxy the command uses to reach kube-apiserver.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;

use lock_testkit::Server as _;

use crate::host::{CLUSTER, Host, ROLE};

/// An HTTP proxy whose tunnels all lead to the cluster.
struct Proxy {
    address: String,
    heads: mpsc::Receiver<String>,
}

impl Proxy {
    fn start() -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (heads_tx, heads) = mpsc::channel();
        thread::spawn(move || {
            for mut client in listener.incoming().flatten() {
                let lines = BufReader::new(&client).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
                let _ = heads_tx.send(lines.map(|line| line + "\n").collect());
                let server = TcpStream::connect(("127.0.0.1", CLUSTER.ports()[0])).unwrap();
                let _ = client.write_all(b"HTTP/1.1 200 OK\r\n\r\n");
                forward(client.try_clone().unwrap(), server.try_clone().unwrap());
                forward(server, client);
            }
        });
        Proxy { address, heads }
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream) {
    thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Write);
    });
}

fn host(namespace: &str, proxy_url: &str) -> Host {
    let (_, token) = CLUSTER.deploy(namespace, ROLE);
    let server = format!("https://127.0.0.1:{}", CLUSTER.ports()[0]);
    let host = Host::new(&format!("kubernetes://{namespace}?server={server}"));
    let ca = CLUSTER.ca();
    let cluster = format!("server: '{server}', certificate-authority: {}, proxy-url: '{proxy_url}'", ca.display());
    let text = format!(
        "current-context: a\nclusters: [{{ name: a, cluster: {{ {cluster} }} }}]\n\
         users: [{{ name: a, user: {{ token: {token} }} }}]\ncontexts: [{{ name: a, context: {{ cluster: a, user: a }} }}]\n"
    );
    host.write(".kube/config", &text);
    host
}

#[test]
fn kubernetes_uses_the_kubeconfigs_proxy_in_spite_of_no_proxy() {
    let proxy = Proxy::start();
    let host = host("proxied", &format!("http://ann:s3cret@{}", proxy.address));
    assert_eq!(host.lock(&[("NO_PROXY", "127.0.0.1")]), Ok(()));
    let head = proxy.heads.try_recv().expect("a request to the proxy");
    assert!(head.starts_with(&format!("CONNECT 127.0.0.1:{} ", CLUSTER.ports()[0])), "{head}");
    assert!(head.contains("Proxy-Authorization: Basic YW5uOnMzY3JldA==\n"), "{head}");
}

#[test]
fn kubernetes_ignores_the_proxy_variables() {
    let proxy = Proxy::start();
    let host = host("direct", "");
    // A shell leaves this comma after `NO_PROXY=localhost,$NO_PROXY`.
    let variables = [("HTTPS_PROXY", &*format!("http://{}", proxy.address)), ("NO_PROXY", "localhost,")];
    assert_eq!(host.lock(&variables), Ok(()));
    assert_eq!(proxy.heads.try_recv().ok(), None);
}

#[test]
fn kubernetes_refuses_another_kind_of_proxy() {
    let proxy = Proxy::start();
    let host = host("socks", &format!("socks5://ann:s3cret@{}", proxy.address));
    host.assert_refused(&[], "proxy-url is not supported; use an http:// proxy");
}
