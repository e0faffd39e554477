//! Tests mutual exclusion with a shared counter.

use crate::command::sandbox::Sandbox;

#[test]
fn concurrent_processes_lose_no_increment() {
    const PROCESSES: usize = 8;
    let times = if lock_testkit::is_full_tier() { 200 } else { 10 };
    let sandbox = Sandbox::new();
    std::fs::write(sandbox.path("count"), "0\n").unwrap();
    // Concurrent read-modify-write steps would lose an increment.
    std::fs::write(sandbox.path("add"), "read n < count; echo $((n + 1)) > count\n").unwrap();
    let script = format!(
        "i=0; while test $i -lt {times}; do \"$LEASEHOLD\" run -q counter -- sh add || exit 1; i=$((i + 1)); done"
    );
    let loops: Vec<_> = (0..PROCESSES)
        .map(|at| {
            let mut all = sandbox.leasehold(&["run", &format!("loop {at}"), "--", "sh", "-c", &script]);
            all.spawn().unwrap()
        })
        .collect();
    for mut each in loops {
        assert!(each.wait().unwrap().success());
    }
    assert_eq!(sandbox.read("count").trim(), (PROCESSES * times).to_string());
}

#[test]
#[cfg(feature = "mongodb")]
#[ignore = "full tier"]
fn six_commands_lose_no_increment_when_the_mongodb_primary_is_killed() {
    use lock_testkit::{MongoDb, Server as _, wait_until};

    let mut set = MongoDb::start(3);
    let sandbox = Sandbox::new();
    std::fs::write(sandbox.path("count"), "0\n").unwrap();
    let add = "read n < count; sleep 0.05; echo $((n + 1)) > count; echo $LEASEHOLD_TOKEN >> tokens\n";
    std::fs::write(sandbox.path("add"), add).unwrap();
    let run = format!("\"$LEASEHOLD\" run -q --store {} --wait 3m counter -- sh add", set.url("app"));
    let script = format!("until test -e go; do {run} || exit 1; echo >> successes; done");
    let loops: Vec<_> = (0..6).map(|at| sandbox.run(&[&format!("loop {at}")], &script)).collect();
    let turns = || sandbox.read("tokens").lines().count();

    wait_until("turns before the kill", || turns() >= 20);
    set.fail_over();
    let before = turns();
    wait_until("turns after the kill", || turns() >= before + 20);
    sandbox.go();
    for each in loops {
        let result = each.end();
        assert_eq!(result.code, Some(0), "{result:?}");
    }
    assert_eq!(sandbox.read("count").trim(), sandbox.read("successes").lines().count().to_string());
    let tokens: Vec<u64> = sandbox.read("tokens").lines().map(|token| token.parse().unwrap()).collect();
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}
