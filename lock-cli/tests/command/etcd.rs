//! The command on etcd.

use lock_testkit::fixture::{shared_etcd, unique_etcd_url};
use lock_testkit::{Etcd, free_port, until};

use crate::command::sandbox::{Sandbox, with_long_timeouts};
use crate::command::servers;

fn url(etcd: &Etcd) -> String {
    format!("etcd://{}/app", etcd.endpoints().join(","))
}

/// Returns a URL on the shared server, with timeouts for a busy machine.
fn shared_url() -> String {
    with_long_timeouts(unique_etcd_url())
}

#[test]
fn locks_in_etcd_exclude_between_processes() {
    servers::exclude(&Sandbox::at(shared_url()));
}

#[test]
fn each_version_of_the_etcd_rollout_shares_a_lock_with_the_next() {
    let guide = include_str!("../../../docs/guides/replacing-your-lock.md");
    let (_, rest) = guide.split_once("```sh\n").unwrap();
    let (versions, _) = rest.split_once("```").unwrap();
    let endpoint = shared_etcd().endpoints().remove(0);
    let store = with_long_timeouts(format!("etcd://{endpoint}/leasehold"));
    assert_eq!(versions.matches("etcd://").count(), versions.matches("etcd://etcd1/leasehold ").count());
    let versions =
        versions.replace("etcd://etcd1/leasehold", &format!("'{store}'")).replace("./report.sh", "sh report.sh");

    // The job prints how many holders the old lock and the new lock have.
    let sandbox = Sandbox::new();
    let report = r#"holders() { etcdctl get --prefix --keys-only "$1" | grep -c .; }
        echo "$(holders /jobs/report/) $(holders leasehold/report/)""#;
    std::fs::write(sandbox.path("report.sh"), report).unwrap();
    let variables =
        format!("export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={endpoint} PATH=\"$(dirname \"$LEASEHOLD\"):$PATH\"");
    let result = sandbox.run(&["reader"], &format!("set -e\n{variables}\n{versions}")).end();
    assert_eq!((result.code, result.out.as_str()), (Some(0), "1 0\n1 1\n0 1\n"), "{result:?}");
}

#[test]
fn locks_in_etcd_are_shown_and_broken() {
    servers::show_and_break(&Sandbox::at(shared_url()));
}

#[test]
fn etcd_supports_shared_modes_and_shows_waiters() {
    let sandbox = Sandbox::at(shared_url());
    servers::share(&sandbox);
    let holder = sandbox.run(&["queue"], "echo > first; while ! test -e next; do sleep 0.02; done");
    sandbox.line("first");
    let waiter = sandbox.run(&["--read", "--info", "it waits", "queue"], "true");
    until("a waiter", || {
        let waiters = sandbox.exec(&["status", "--json", "queue"]).json()["waiters"].clone();
        (waiters[0]["info"] == "it waits" && waiters[0]["share"] == "read").then_some(())
    });
    assert!(sandbox.exec(&["status", "queue"]).out.contains("\n\nwaiting    "));
    std::fs::write(sandbox.path("next"), "").unwrap();
    assert_eq!([holder, waiter].map(|each| each.end().code), [Some(0); 2]);
}

#[test]
fn unreachable_etcd_exits_with_69() {
    servers::check_unreachable(format!("etcd://127.0.0.1:{}", free_port()));
}

#[test]
fn etcd_crash_stops_holder_and_waiter() {
    let mut etcd = Etcd::start(1);
    let sandbox = Sandbox::at(url(&etcd));
    servers::check_crash(&sandbox, || etcd.kill_all());
}

#[test]
fn etcd_is_enough_for_correctness() {
    assert_eq!(servers::correctness_error(&Sandbox::at(shared_url())), None);
}

#[test]
fn holder_survives_the_loss_of_one_etcd_member() {
    let mut etcd = Etcd::start(3);
    let sandbox = Sandbox::at(url(&etcd));
    let script = "echo > held; while ! test -e go; do sleep 0.02; done";
    let holder = sandbox.run(&["--ttl", "60s", "demo"], script);
    sandbox.line("held");
    let leader = etcd.leader();
    etcd.member_mut(leader).kill();
    let tries = || sandbox.exec(&["run", "--try", "demo", "--", "true"]);
    // A slow election can exceed the call timeout.
    let refused = until("an answer", || Some(tries()).filter(|result| result.code != Some(69)));
    assert_eq!(refused.code, Some(75), "{refused:?}");
    std::fs::write(sandbox.path("go"), "").unwrap();
    let holder = holder.end();
    assert_eq!((holder.code, holder.err.as_str()), (Some(0), ""), "{holder:?}");
    let next = tries();
    assert_eq!(next.code, Some(0), "{next:?}");
}

#[test]
fn timed_out_acquire_leaves_the_queue() {
    let sandbox = Sandbox::at(shared_url());
    assert_eq!(sandbox.exec(&["acquire", "p", "--ttl", "30m"]).code, Some(0));
    for _ in 0..5 {
        assert_eq!(sandbox.exec(&["acquire", "p", "--ttl", "30m", "--wait", "100ms"]).code, Some(75));
        assert_eq!(sandbox.exec(&["status", "p", "--json"]).json()["waiters"], serde_json::json!([]));
    }
}
