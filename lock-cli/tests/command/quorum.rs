//! A quorum whose members a profile lists.

use crate::place::Place;

#[test]
fn sqlite_membership_record_is_not_listed_or_pruned() {
    let place = Place::new();
    let members = ["locks", "b", "c"].map(|name| format!("sqlite:{}.db", place.path(name).display()));
    let profile = format!("[locks.ledger]\nmembers = {members:?}\nurl = \"quorum:?member_timeout=20s\"");
    std::fs::write(place.path("locks.toml"), profile).unwrap();
    let realm = || {
        let said = place.run(&["--config", "locks.toml", "--wait", "1m", "ledger"], "echo $LEASEHOLD_REALM").end();
        assert!(said.code == Some(0) && said.out.starts_with("quorum:"), "{said:?}");
        said.out
    };
    let first = realm();
    assert_eq!(place.say(&["jobs", "--json"]).out, "[]\n");
    for member in &members {
        assert_eq!(place.say(&["prune", "--idle", "1ms", member]).code, Some(0));
    }
    assert_eq!(realm(), first);
}

#[test]
#[cfg(feature = "postgres")]
#[ignore = "full tier"]
fn postgres_quorum_of_three_tolerates_one_failure() {
    let (place, mut servers) = (Place::new(), [(); 3].map(|()| lock_testkit::PostgresServer::start(&[])));
    let members = servers.each_ref().map(|server| crate::place::patient(server.url()));
    let profile = format!("members = {members:?}\nurl = \"quorum:?member_timeout=20s\"\npurpose = \"correctness\"");
    std::fs::write(place.path("locks.toml"), format!("[locks.ledger]\n{profile}")).unwrap();
    assert_eq!(place.say(&["--config", "locks.toml", "init"]).code, Some(0));
    // A member that is slow during the first connection joins during a later one.
    let record = "select count(*) from leasehold_shares where info like '%roll%'";
    crate::place::until("a seat for every member", || {
        place.say(&["--config", "locks.toml", "doctor"]);
        servers.iter().all(|server| server.psql(record) == "1").then_some(())
    });
    // The inner command must find the lock held.
    let script = r#"
        echo $LEASEHOLD_TOKEN
        until "$LEASEHOLD" --config locks.toml run --try ledger true; code=$?; test $code != 69; do sleep 0.1; done
        test $code = 75"#;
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
