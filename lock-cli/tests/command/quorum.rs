//! A quorum whose members a profile lists.

use crate::command::sandbox::Sandbox;

#[test]
fn sqlite_membership_record_is_not_listed_or_pruned() {
    let sandbox = Sandbox::new();
    let members = ["locks", "b", "c"].map(|name| format!("sqlite:{}.db", sandbox.path(name).display()));
    let profile = format!("[locks.ledger]\nmembers = {members:?}\nurl = \"quorum:?member_timeout=20s\"");
    std::fs::write(sandbox.path("locks.toml"), profile).unwrap();
    let realm = || {
        let result = sandbox.run(&["--config", "locks.toml", "--wait", "1m", "ledger"], "echo $LEASEHOLD_REALM").end();
        assert!(result.code == Some(0) && result.out.starts_with("quorum:"), "{result:?}");
        result.out
    };
    let first = realm();
    assert_eq!(sandbox.exec(&["jobs", "--json"]).out, "[]\n");
    for member in &members {
        assert_eq!(sandbox.exec(&["prune", "--idle", "1ms", member]).code, Some(0));
    }
    assert_eq!(realm(), first);
}

#[test]
fn misconfigured_member_is_reported_without_a_terminal() {
    let sandbox = Sandbox::new();
    let mut members = ["a", "b", "c"].map(|name| format!("sqlite:{}.db", sandbox.path(name).display()));
    members[2] = format!("sqlite:{}.db", sandbox.path("missing/c").display());
    let profile = format!("[locks.ledger]\nmembers = {members:?}\nurl = \"quorum:?member_timeout=20s\"");
    std::fs::write(sandbox.path("locks.toml"), profile).unwrap();
    let result = sandbox.run(&["--config", "locks.toml", "--wait", "1m", "ledger"], "true").end();
    assert_eq!(result.code, Some(0), "{result:?}");
    assert_eq!(result.err.matches("tolerates one failure less").count(), 1, "{result:?}");
    assert!(result.err.contains("member 3"), "{result:?}");
}

#[test]
#[cfg(feature = "postgres")]
#[ignore = "full tier"]
fn postgres_quorum_of_three_tolerates_one_failure() {
    let (sandbox, mut servers) = (Sandbox::new(), [(); 3].map(|()| lock_testkit::PostgresServer::start(&[])));
    let members = servers.each_ref().map(|server| crate::command::sandbox::with_long_timeouts(server.url()));
    let profile = format!("members = {members:?}\nurl = \"quorum:?member_timeout=20s\"\npurpose = \"correctness\"");
    std::fs::write(sandbox.path("locks.toml"), format!("[locks.ledger]\n{profile}")).unwrap();
    assert_eq!(sandbox.exec(&["--config", "locks.toml", "init"]).code, Some(0));
    // A member that is slow during the first connection joins during a later one.
    let record = "select count(*) from leasehold_shares where info like '%roll%'";
    crate::command::sandbox::until("a seat for every member", || {
        sandbox.exec(&["--config", "locks.toml", "doctor"]);
        servers.iter().all(|server| server.psql(record) == "1").then_some(())
    });
    // The inner command must find the lock held.
    let script = r#"
        echo $LEASEHOLD_TOKEN
        until "$LEASEHOLD" --config locks.toml run --try ledger true; code=$?; test $code != 69; do sleep 0.1; done
        test $code = 75"#;
    let token = || {
        let result = sandbox.run(&["--config", "locks.toml", "--wait", "1m", "ledger"], script).end();
        assert!(result.code == Some(0) && result.err.contains("is held by"), "{result:?}");
        result.out.trim().parse::<u64>().unwrap()
    };
    let first = token();
    servers[0].kill();
    assert!(token() > first);
    servers[1].kill();
    let refused = sandbox.exec(&["--config", "locks.toml", "run", "--try", "ledger", "true"]);
    assert_eq!(refused.code, Some(69), "{refused:?}");
}
