//! A test agent is usable as soon as it has started.

use lock_testkit::{Consul, ConsulServer};

use crate::fixture::wait_for_removal;

/// A default session needs the agent's node in the catalog, with a passing health check.
#[track_caller]
fn assert_creates_session(agent: &ConsulServer) {
    let (status, reply) = agent.http("PUT", "/v1/session/create", "").unwrap();
    assert_eq!(status, 200, "{reply}");
}

#[test]
fn started_agents_create_sessions_at_once() {
    let consul = Consul::start_with_acl(1);
    assert_creates_session(consul.server(0));

    let mut client = consul.start_client("client");
    assert_creates_session(&client);

    client.stop();
    wait_for_removal(consul.server(0), "client");
    client.start();
    assert_creates_session(&client);
}
