//! Tests mutual exclusion with a shared counter.

use crate::place::Place;

#[test]
fn concurrent_processes_lose_no_increment() {
    const PROCESSES: usize = 8;
    let times = if lock_testkit::is_full_tier() { 200 } else { 10 };
    let place = Place::new();
    std::fs::write(place.path("count"), "0\n").unwrap();
    // Concurrent read-modify-write steps would lose an increment.
    std::fs::write(place.path("add"), "read n < count; echo $((n + 1)) > count\n").unwrap();
    let script = format!(
        "i=0; while test $i -lt {times}; do \"$LEASEHOLD\" run -q counter -- sh add || exit 1; i=$((i + 1)); done"
    );
    let loops: Vec<_> = (0..PROCESSES)
        .map(|at| {
            let mut all = place.leasehold(&["run", &format!("loop {at}"), "--", "sh", "-c", &script]);
            all.spawn().unwrap()
        })
        .collect();
    for mut each in loops {
        assert!(each.wait().unwrap().success());
    }
    assert_eq!(place.read("count").trim(), (PROCESSES * times).to_string());
}
