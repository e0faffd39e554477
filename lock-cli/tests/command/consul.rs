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

#[test]
fn prune_fails_if_consul_refuses_a_deletion() {
    let consul = Consul::start_with_acl(1);
    let server = consul.server(0);
    let with_policy = |policy: &str| {
        let rules = format!(r#"key_prefix "app/" {{ policy = "{policy}" }} session_prefix "" {{ policy = "write" }}"#);
        let place = format!("{}@{}/app", consul.create_token(&rules), server.endpoint());
        Sandbox::at(format!("consul://{place}?response_timeout=30s&connect_timeout=30s"))
    };
    let first = with_policy("write").exec(&["run", "job", "true"]);
    assert_eq!(first.code, Some(0), "{first:?}");
    assert_eq!(server.http("PUT", "/v1/kv/app/dead/%25waiting/lock/1", r#"{"at":1}"#).unwrap().0, 200);
    let result = with_policy("read").exec(&["prune"]);
    assert_eq!((result.code, result.out.as_str()), (Some(78), ""), "{result:?}");
    assert!(!result.err.contains("nothing to prune"), "{result:?}");
    assert_eq!(with_policy("write").exec(&["prune"]).out, "1 records removed\n");
}
