//! A holder and its server crash together, on each store of the first test tier.
//!
//! This is a separate program because that tier enables the stores without TLS, which the command's features cannot.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

#[allow(dead_code, unused_imports, reason = "the other tests use the rest")]
#[path = "command/sandbox.rs"]
mod sandbox;

use lock_testkit::{Etcd, PostgresServer, RedisServer, Server, ZooKeeper};
use rustix::process::Signal;

use self::sandbox::{Sandbox, is_running};

/// Generous, for a busy machine.
const TIMEOUTS: &str = "connect_timeout=30s&response_timeout=30s";

fn check(sandbox: &Sandbox, server: Option<&mut dyn Server>) {
    let init = sandbox.exec(&["init"]);
    assert_eq!(init.code, Some(0), "{init:?}");
    let holder =
        sandbox.run(&["--ttl", "6s", "report"], "echo $LEASEHOLD_TOKEN > token; echo $$ > pid; exec sleep 600");
    let command = sandbox.line("pid").parse().unwrap();
    let refused = sandbox.run(&["--try", "report"], "true").end();
    assert_eq!(refused.code, Some(75), "{refused:?}");

    holder.signal(Signal::KILL);
    if let Some(server) = server {
        server.restart();
    }

    let successor = sandbox.run(&["--wait", "1m", "report"], "echo $LEASEHOLD_TOKEN").end();
    assert_eq!(successor.code, Some(0), "{successor:?}");
    assert!(!is_running(command), "the first holder's command is still running");
    let first: u64 = sandbox.line("token").parse().unwrap();
    let second: u64 = successor.out.trim().parse().unwrap();
    assert!(second > first, "the token {second} follows {first}");
}

#[test]
fn successor_gets_a_higher_token_on_etcd() {
    let mut server = Etcd::start(1);
    check(&Sandbox::at(format!("etcd://{}?{TIMEOUTS}", server.endpoints()[0])), Some(&mut server));
}

#[test]
fn successor_gets_a_higher_token_on_postgres() {
    let mut server = PostgresServer::start(&[]);
    check(&Sandbox::at(format!("{}?{TIMEOUTS}", server.url())), Some(&mut server));
}

#[test]
fn successor_gets_a_higher_token_on_redis() {
    let mut server = RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    check(&Sandbox::at(format!("{}?{TIMEOUTS}", server.url())), Some(&mut server));
}

#[test]
fn successor_gets_a_higher_token_on_sqlite() {
    check(&Sandbox::new(), None);
}

#[test]
fn successor_gets_a_higher_token_on_zk() {
    let mut server = ZooKeeper::start(1);
    check(&Sandbox::at(format!("zk://{}/app?tick=500ms", server.endpoints()[0])), Some(&mut server));
}
