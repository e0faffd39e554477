//! Releases while the store is briefly unavailable.

use rustix::process::Signal;

use crate::command::sandbox::{Running, Sandbox, UNTIL_GO, until};

/// Starts `leasehold -v` with a store that fails at once while it is blocked. Standard error goes to the file `log`.
fn start(sandbox: &Sandbox, args: &[&str]) -> Running {
    let mut command = sandbox.leasehold(&[&["-v"], args].concat());
    command.env("LEASEHOLD_STORE", sandbox.store() + "?busy_timeout=10ms");
    Running::spawn_with_stderr(&mut command, std::fs::File::create(sandbox.path("log")).unwrap().into())
}

fn assert_released(sandbox: &Sandbox, command: Running) {
    let code = command.end().code;
    let log = sandbox.read("log");
    assert!(code == Some(0) && !log.contains("could not confirm"), "{code:?}: {log}");
    assert_eq!(sandbox.exec(&["status", "--json", "demo"]).json()["held"], false);
}

#[test]
fn release_command_retries_a_temporary_error() {
    let sandbox = Sandbox::initialized();
    let holder = sandbox.exec(&["acquire", "--ttl", "1h", "demo"]).out;
    let blocker = sandbox.block_store();
    let release = start(&sandbox, &["release", "demo", "--holder", holder.trim()]);
    until("a failed attempt", || sandbox.read("log").contains("waiting for the store").then_some(()));
    drop(blocker);
    assert_released(&sandbox, release);
}

#[test]
fn release_command_reports_its_timeout_as_a_release() {
    let sandbox = Sandbox::initialized();
    let holder = sandbox.exec(&["acquire", "--ttl", "1h", "demo"]).out;
    // A blocked store still answers reads, and is silent to a write for longer than the call timeout.
    let profile = format!("[locks.a]\nurl = '{}?busy_timeout=60s'\ncall-timeout = '2s'", sandbox.store());
    std::fs::write(sandbox.path("profile"), profile).unwrap();
    let mut leasehold = sandbox.leasehold(&["-v", "--config", "profile", "release", "demo", "--holder", holder.trim()]);
    leasehold.env_remove("LEASEHOLD_STORE");
    let log = std::fs::File::create(sandbox.path("log")).unwrap();
    let blocker = sandbox.block_store();
    let release = Running::spawn_with_stderr(&mut leasehold, log.into());
    until("a failed attempt", || sandbox.read("log").contains("waiting for the store").then_some(()));
    drop(blocker);
    assert_released(&sandbox, release);
    let log = sandbox.read("log");
    assert!(log.contains("releasing timed out after 2s") && !log.contains("breaking"), "{log}");
}

#[test]
fn run_retries_its_release_without_a_warning() {
    let sandbox = Sandbox::initialized();
    let script = format!("echo > started; {UNTIL_GO}");
    let run = start(&sandbox, &["run", "--ttl", "1h", "demo", "sh", "-c", &script]);
    sandbox.line("started");
    let blocker = sandbox.block_store();
    sandbox.go();
    until("a failed attempt", || sandbox.read("log").contains("release without an answer").then_some(()));
    drop(blocker);
    assert_released(&sandbox, run);
}

#[test]
fn release_that_timed_out_is_reported_only_if_it_is_unconfirmed_at_the_exit() {
    for (command, recovers) in [("run", true), ("elect", true), ("run", false)] {
        let sandbox = Sandbox::initialized();
        // A blocked store is silent for longer than the call timeout.
        let profile = format!("[locks.a]\nurl = '{}?busy_timeout=60s'\ncall-timeout = '2s'", sandbox.store());
        std::fs::write(sandbox.path("profile"), profile).unwrap();
        let script = format!("echo > started; {UNTIL_GO}");
        let mut leasehold =
            sandbox.leasehold(&["-v", "--config", "profile", command, "--ttl", "1h", "demo", "sh", "-c", &script]);
        leasehold.env_remove("LEASEHOLD_STORE");
        let log = std::fs::File::create(sandbox.path("log")).unwrap();
        let running = Running::spawn_with_stderr(&mut leasehold, log.into());
        sandbox.line("started");
        let blocker = sandbox.block_store();
        sandbox.go();
        until("a failed attempt", || sandbox.read("log").contains("release without an answer").then_some(()));
        if recovers {
            drop(blocker);
            assert_released(&sandbox, running);
        } else {
            running.signal(Signal::TERM);
            assert_eq!(running.end().code, Some(0));
            let log = sandbox.read("log");
            assert_eq!(log.matches("may stay held").count(), 1, "{log}");
        }
    }
}

#[cfg(feature = "zk")]
#[test]
#[ignore = "full tier"]
fn run_releases_after_a_silent_zk_failover() {
    /// A frozen leader is replaced after `syncLimit`, which is 10 s in the vendor's configuration.
    const FAILOVER_TIME: std::time::Duration = std::time::Duration::from_secs(13);
    let zookeeper = lock_testkit::ZooKeeper::start(1);
    let url = format!("zk://{}/app", zookeeper.proxy_endpoints()[0]);
    let proxy = zookeeper.server(0).proxy();
    let sandbox = Sandbox::initialized();
    let script = format!("echo > started; {UNTIL_GO}");
    let run = start(&sandbox, &["--store", &url, "run", "--ttl", "2m", "demo", "sh", "-c", &script]);
    sandbox.line("started");
    // The client queues its calls while it is disconnected, and a proxy that only held the release would deliver it.
    proxy.cut();
    sandbox.go();
    std::thread::sleep(FAILOVER_TIME);
    proxy.forward();
    assert_eq!(run.end().code, Some(0), "{}", sandbox.read("log"));
    assert_eq!(sandbox.exec(&["--store", &url, "status", "--json", "demo"]).json()["held"], false);
}

#[test]
fn repeating_job_reports_a_failed_release_before_its_exit() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.exec(&["init", &sandbox.store()]).code, Some(0));
    crate::command::schedules::make_overdue(&sandbox, "100y", "demo");
    rusqlite::Connection::open(sandbox.path("locks.db")).unwrap().execute_batch("delete from lease").unwrap();
    // This constraint refuses every release, but not the record of the outcome.
    let database = rusqlite::Connection::open(sandbox.path("locks.db")).unwrap();
    database.execute_batch("alter table lease add column held integer check (holder is not null)").unwrap();
    drop(database);
    let args = ["run", "--schedule", "100y", "--repeat", "--catch-up", "--ttl", "1h", "demo", "--", "true"];
    let running = start(&sandbox, &args);
    until("the warning", || sandbox.read("log").contains("may stay held").then_some(()));
    running.signal(Signal::TERM);
    running.end();
    let log = sandbox.read("log");
    assert_eq!(log.matches("may stay held").count(), 1, "{log}");
}
