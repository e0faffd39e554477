//! A quorum whose members a profile lists.

use lock_testkit::PostgresServer;

use crate::place::{Place, patient};

#[test]
fn three_postgres_servers_grant_with_one_down_and_not_with_two() {
    let (place, mut servers) = (Place::new(), [(); 3].map(|()| PostgresServer::start(&[])));
    let members = servers.each_ref().map(|server| patient(server.url()));
    let profile = format!("members = {members:?}\nurl = \"quorum:?member_timeout=20s\"\npurpose = \"correctness\"");
    std::fs::write(place.path("locks.toml"), format!("[locks.ledger]\n{profile}")).unwrap();
    assert_eq!(place.say(&["--config", "locks.toml", "init"]).code, Some(0));
    // The inner command must find the lock held.
    let script = "echo $LEASEHOLD_TOKEN; \"$LEASEHOLD\" --config locks.toml run --try ledger true; test $? != 0";
    let token = || {
        let said = place.run(&["--config", "locks.toml", "--wait", "1m", "ledger"], script).end();
        assert!(said.code == Some(0) && said.err.contains("is held by"), "{said:?}");
        said.out.trim().parse::<u64>().unwrap()
    };
    let first = token();
    servers[0].kill();
    assert!(token() > first);
    servers[1].kill();
    let refused = place.say(&["--config", "locks.toml", "run", "--try", "ledger", "true"]);
    assert_eq!(refused.code, Some(69), "{refused:?}");
}
