//! The command on Consul.

use lock_testkit::{Consul, free_port};

use crate::command::sandbox::Sandbox;
use crate::command::servers;

fn url(consul: &Consul) -> String {
    format!("consul://{}/app", consul.endpoints().join(","))
}

/// Raises the timeouts for a busy machine.
fn with_long_timeouts(consul: &Consul) -> String {
    format!("{}?response_timeout=30s&connect_timeout=30s", url(consul))
}

#[test]
fn consul_excludes_processes_and_supports_correctness() {
    let consul = Consul::start(1);
    let sandbox = Sandbox::at(with_long_timeouts(&consul));
    servers::exclude(&sandbox);
    assert_eq!(servers::correctness_error(&sandbox), None);
}

#[test]
fn locks_in_consul_are_shown_and_broken() {
    let consul = Consul::start(1);
    servers::show_and_break(&Sandbox::at(with_long_timeouts(&consul)));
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
