//! The command's output leads to no wrong conclusion, and its advice can be followed.

use crate::command::sandbox::Sandbox;

#[test]
fn lock_from_acquire_names_no_process() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.exec(&["acquire", "--ttl", "1h", "--info", "step", "deploy"]).code, Some(0));
    let status = sandbox.exec(&["status", "deploy"]).out;
    assert!(status.contains("(step)") && !status.contains(" pid "), "{status}");
    let json = sandbox.exec(&["status", "--json", "deploy"]).json();
    assert!(json["pid"].is_null() && json["host"].is_string(), "{json}");
}

#[test]
fn memory_is_not_among_the_suitable_stores() {
    let sandbox = Sandbox::new();
    let members = ["a.db", "b.db", "c.db"].map(|file| format!("sqlite:{}", sandbox.path(file).display()));
    std::fs::write(sandbox.path("quorum.toml"), format!("[locks.app]\nmembers = {members:?}")).unwrap();
    let result = sandbox.exec(&["--config", "quorum.toml", "run", "--slots", "2", "job", "true"]);
    assert!(result.err.contains("suitable stores: ") && !result.err.contains("memory:"), "{result:?}");
}

#[test]
fn advice_for_a_name_with_a_direction_mark_can_be_pasted() {
    let sandbox = Sandbox::new();
    let name = "it's\u{200f}100%";
    lock_testkit::wait_until("a run", || {
        let result = sandbox.exec(&["run", "--schedule", "* * * * * *", name, "true"]);
        if result.code == Some(0) { Ok(()) } else { Err(result) }
    });
    let line = lock_testkit::wait_until("a missed run", || {
        let check = sandbox.exec(&["jobs", "--check"]);
        let line = check.err.split('`').find(|part| part.starts_with("leasehold jobs retire")).map(str::to_owned);
        line.ok_or(check)
    });
    let pasted = sandbox.run(&["shell"], &line.replacen("leasehold", "$LEASEHOLD", 1)).end();
    assert_eq!(pasted.code, Some(0), "{line}: {pasted:?}");
    assert_eq!(sandbox.exec(&["jobs", "--check"]).err.matches("missed").count(), 0);
}

#[test]
fn any_two_durations_in_a_row_are_refused() {
    let sandbox = Sandbox::new();
    for (first, second, joined) in [("1.5m", "30s", "2m"), ("30s", "1m", "1m30s")] {
        let result = sandbox.exec(&["run", "--wait", first, second, "true"]);
        assert!(result.code == Some(64) && result.err.contains(&format!("write {joined},")), "{result:?}");
    }
}

#[cfg(feature = "zk")]
#[test]
fn prune_counts_no_rows_on_zookeeper() {
    let result = Sandbox::at(lock_testkit::fixture::unique_zookeeper_url()).exec(&["prune"]);
    assert_eq!(result.out, "0 records removed\n", "{result:?}");
}
