//! Lease times near a store's limit, and how `doctor` reports the limit.

use lock_testkit::{Consul, ZooKeeper};
use serde_json::Value;

use crate::compat::mysql::MySql;
use crate::compat::program::Program;
use crate::compat::stored::Store;

fn limits(program: &Program) -> String {
    let report: Value = serde_json::from_str(&program.run("doctor --read-only --json").stdout).unwrap();
    let finding = report["findings"].as_array().unwrap().iter().find(|finding| finding["code"] == "limits");
    finding.unwrap_or_else(|| panic!("no limits in {report}"))["text"].to_string()
}

#[test]
fn zk_shortens_a_renewed_ttl_to_keep_the_lock_delay() {
    let server = ZooKeeper::start_stock(1, &[], &[]);
    let today = Program::today(&format!("zk://{}/app", server.endpoints()[0]));
    today.ok("run --wait 1m --lock-delay 30s job -- true");
    today.expect(78, "run --lock-delay 35s job -- true");
    assert!(limits(&today).contains("limited to 40s"));
}

#[test]
fn doctor_shows_the_longest_hold_of_consul() {
    let server = <Consul as Store>::start();
    let today = Program::today(&server.url());
    today.expect(78, "run --hold-at-least 6d job -- true");
    assert!(limits(&today).contains("--hold-at-least is limited to 1day"));
}

#[test]
fn doctor_shows_that_mysql_advisory_locks_end_with_their_process() {
    let store = MySql::start();
    let today = Program::today(&format!("{}&mode=advisory", store.url()));
    today.ok("init");
    today.expect(78, "acquire --ttl 1m job");
    assert!(limits(&today).contains("`acquire` is refused"));
}
