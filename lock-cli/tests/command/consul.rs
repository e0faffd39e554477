//! The command on Consul.

use lock_testkit::fixture::unique_consul_url;
use lock_testkit::{Consul, free_port};

use crate::command::sandbox::Sandbox;
use crate::command::servers;

fn url(consul: &Consul) -> String {
    format!("consul://{}/app", consul.endpoints().join(","))
}

/// A prefix on the shared server, with long timeouts for a busy machine.
fn shared_url() -> String {
    format!("{}?response_timeout=30s&connect_timeout=30s", unique_consul_url())
}

#[test]
fn consul_excludes_processes_and_supports_correctness() {
    let sandbox = Sandbox::at(shared_url());
    servers::exclude(&sandbox);
    assert_eq!(servers::correctness_error(&sandbox), None);
}

#[test]
fn locks_in_consul_are_shown_and_broken() {
    servers::show_and_break(&Sandbox::at(shared_url()));
}

#[test]
fn unreachable_consul_exits_with_69() {
    servers::check_unreachable(format!("consul://127.0.0.1:{}", free_port()));
}

#[test]
fn consul_crash_stops_holder_and_waiter() {
    let mut consul = Consul::start(1);
    let sandbox = Sandbox::at(url(&consul));
    servers::check_crash(&sandbox, || consul.kill_all());
}
