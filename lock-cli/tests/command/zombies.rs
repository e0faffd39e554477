//! `leasehold` reaps what it starts or adopts, also while no command runs.

use std::process::{Command, Stdio};

use lock_testkit::{equal, wait_until};

use crate::command::sandbox::{Running, Sandbox, UNTIL_GO, children, state};

/// Starts a script in which `$LEASEHOLD` uses the sandbox's store. `wrapper` precedes the shell.
fn shell(sandbox: &Sandbox, wrapper: &[&str], script: &str) -> Running {
    let mut command = Command::new("env");
    command.args(wrapper).args(["sh", "-c", script]).current_dir(sandbox.path("")).stdin(Stdio::null());
    command.env("LEASEHOLD", env!("CARGO_BIN_EXE_leasehold")).env("LEASEHOLD_STORE", sandbox.store());
    Running::spawn(&mut command)
}

/// Runs a script as the first process of a PID namespace. Also returns its ID outside the namespace.
fn container(sandbox: &Sandbox, script: &str) -> (Running, i32) {
    let running =
        shell(sandbox, &["unshare", "-pf", "--propagation", "unchanged", "--mount-proc", "--kill-child"], script);
    let first = wait_until("a first process", || children(pid(&running)).first().copied());
    (running, first)
}

fn pid(running: &Running) -> i32 {
    running.pid().as_raw_nonzero().get()
}

fn child_states(pid: i32) -> Vec<char> {
    children(pid).into_iter().filter_map(state).collect()
}

fn wait_for_success(sandbox: &Sandbox) {
    let outcome = || sandbox.exec(&["status", "--json", "job"]).json()["runs"][0]["outcome"].clone();
    wait_until("the end of the run", || equal(outcome(), "succeeded"));
}

#[test]
fn repeat_reaps_its_command_and_an_orphan_that_ends_between_runs() {
    let sandbox = Sandbox::initialized();
    crate::command::schedules::make_overdue(&sandbox, "100y", "job");
    let repeating = sandbox.run(&["--schedule", "100y", "--repeat", "--catch-up", "job"], &format!("({UNTIL_GO}) &"));
    wait_for_success(&sandbox);
    let states = child_states(pid(&repeating));
    sandbox.go();
    assert!(states.len() == 1 && states != ['Z'], "expected only the living orphan: {states:?}");
    wait_until("no children", || equal(child_states(pid(&repeating)).len(), 0));
}

#[test]
fn standby_reaps_a_child_that_it_inherited() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.exec(&["acquire", "--ttl", "10m", "job"]).code, Some(0));
    let standby = shell(&sandbox, &[], &format!(r#"({UNTIL_GO}) & exec "$LEASEHOLD" elect job true"#));
    let waiters = || sandbox.exec(&["status", "--json", "job"]).json()["waiters"].as_array().map(Vec::len);
    wait_until("a standby", || equal(waiters(), Some(1)));
    sandbox.go();
    wait_until("no children", || equal(child_states(pid(&standby)).len(), 0));
}

#[test]
#[ignore = "needs root"]
fn no_zombie_is_left_to_a_first_process_that_does_not_reap() {
    let sandbox = Sandbox::durable();
    let script = r#"(
        "$LEASEHOLD" run job true
        "$LEASEHOLD" elect job true
        "$LEASEHOLD" run --schedule 100y job true
        "$LEASEHOLD" run job -- "$LEASEHOLD" fence run --file fence true
        "$LEASEHOLD" run --at-most 2s stopped -- sh -c 'setsid sleep 600 & sleep 600'
        "$LEASEHOLD" run unwatched -- sh -c 'sleep 600 & kill -KILL $PPID; wait'
        echo $? > done
        exec sleep 600
    ) & exec sleep 600"#;
    let (_running, first) = container(&sandbox, script);
    assert_eq!(sandbox.line("done"), "76");
    let states = child_states(first);
    assert_eq!(states.len(), 1, "expected only the script: {states:?}");
}

#[test]
#[ignore = "needs root"]
fn first_process_reaps_foreign_orphans_between_runs() {
    let sandbox = Sandbox::initialized();
    crate::command::schedules::make_overdue(&sandbox, "100y", "job");
    let (_running, first) =
        container(&sandbox, r#"exec "$LEASEHOLD" run --schedule 100y --repeat --catch-up job true"#);
    wait_for_success(&sandbox);
    let orphans = "(sleep 0.1 & setsid sleep 0.1 &); exit 0";
    let entered = Command::new("nsenter").args(["-t", &first.to_string(), "-p", "sh", "-c", orphans]).status();
    assert!(entered.unwrap().success());
    wait_until("no children", || equal(child_states(first).len(), 0));
}
