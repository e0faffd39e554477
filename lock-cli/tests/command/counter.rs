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
