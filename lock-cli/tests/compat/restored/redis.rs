//! An address that leads to a demoted master.

use lock_testkit::{RedisServer, until};

use crate::compat::program::Program;

#[test]
fn demoted_master_is_an_outage_that_a_wait_covers() {
    let (old, new) = (RedisServer::start(&[]), RedisServer::start(&[]));
    let today = Program::today(&format!("{}?connect_timeout=30s&response_timeout=30s", old.url()));
    old.cli(&["REPLICAOF", "127.0.0.1", &new.port().to_string()]);
    old.wait_until_synced();
    assert!(today.expect(69, "run --try job -- true").stderr.contains("replica"));

    old.cli(&["CONFIG", "RESETSTAT"]);
    let _waiter = today.spawn("exec leasehold run --wait 1m job -- true");
    until("the waiter's first probe", || old.cli(&["INFO", "commandstats"]).contains("cmdstat_hello").then_some(()));
    old.cli(&["REPLICAOF", "NO", "ONE"]);
}
