//! What a failed command leaves behind, beyond the table of `endings`.

use std::process::{Command, Stdio};

use rustix::process::Signal;

use super::{ENDLESS_JOB, Job, NOTICE, close, type_at_prompt};
use crate::command::sandbox::{Running, Sandbox, until};

/// Records each SIGTERM, and survives it.
const STUBBORN_STEP: &str = "trap 'echo TERM >> signals' TERM; echo $$ > step; while :; do sleep 0.02; done";

/// Runs a script under the lock `demo`, with the handling of SIGHUP that this option of `env` sets.
fn run(sandbox: &Sandbox, hangup: &str, script: &str) -> Running {
    run_under(sandbox, &[hangup], script)
}

/// Like [`run`], with these arguments of `env` before the program.
fn run_under(sandbox: &Sandbox, wrapper: &[&str], script: &str) -> Running {
    std::fs::write(sandbox.path("stubborn"), STUBBORN_STEP).unwrap();
    let program = env!("CARGO_BIN_EXE_leasehold");
    let mut command = Command::new("env");
    command.args(wrapper).args([program, "run", "--ttl", "5m", "--grace", "1s", "demo", "sh", "-c", script]);
    command.current_dir(sandbox.path("")).env("LEASEHOLD", program).env("LEASEHOLD_STORE", sandbox.store());
    let log = std::fs::File::create(sandbox.path("log")).unwrap();
    Running::spawn_with_stderr(command.stdin(Stdio::null()), log.into())
}

/// A script that starts a job, and fails once the file `step` has its process ID.
fn failing_after(job: &str) -> String {
    format!("{job} >/dev/null & until test -s step; do sleep 0.02; done; exit 3")
}

#[test]
fn step_is_no_daemon_because_leasehold_runs_under_nohup() {
    let sandbox = Sandbox::new();
    let running = run(&sandbox, "--ignore-signal=HUP", &failing_after(&format!("{ENDLESS_JOB} step")));
    let step = Job::in_file(&sandbox, "step");
    assert_eq!(running.end().code, Some(3));
    assert!(!step.is_running(), "the step outlived the lock");
}

#[test]
fn step_is_no_daemon_because_its_script_ignores_hangups() {
    let script = failing_after(&format!("{ENDLESS_JOB} step"));
    for start in ["trap '' HUP; . ./script", "exec nohup sh script"] {
        let sandbox = Sandbox::new();
        std::fs::write(sandbox.path("script"), &script).unwrap();
        let running = run(&sandbox, "--default-signal=HUP", start);
        let step = Job::in_file(&sandbox, "step");
        assert_eq!(running.end().code, Some(3));
        assert!(!step.is_running(), "{start}: the step outlived the lock");
    }
}

#[test]
fn command_of_a_nested_run_gets_one_sigterm_and_ends_under_the_outer_lock() {
    let sandbox = Sandbox::new();
    let nested = "\"$LEASEHOLD\" run --ttl 1h --grace 10m inner sh stubborn";
    let running = run(&sandbox, "--default-signal=HUP", &failing_after(nested));
    let step = Job::in_file(&sandbox, "step");
    assert_eq!(running.end().code, Some(3));
    assert!(!step.is_running(), "the step outlived the outer lock");
    assert!(sandbox.read("signals").lines().count() <= 1, "{}", sandbox.read("signals"));
}

#[test]
fn killing_a_nested_run_slowly_sends_no_second_sigterm() {
    let sandbox = Sandbox::new();
    let nested = "\"$LEASEHOLD\" run --ttl 1h --grace 10m inner sh stubborn";
    // The delay lets each process react to the death of the one before it.
    let slow_signals = "--inject=kill,pidfd_send_signal:delay_exit=60000";
    let wrapper =
        ["--default-signal=HUP", "strace", "-f", "-o/dev/null", "--trace=kill,pidfd_send_signal", slow_signals];
    assert_eq!(run_under(&sandbox, &wrapper, &failing_after(nested)).end().code, Some(3));
    assert!(sandbox.read("signals").lines().count() <= 1, "{}", sandbox.read("signals"));
}

#[test]
fn notice_names_the_group_of_a_step_under_timeout() {
    let sandbox = Sandbox::new();
    let running = run(&sandbox, "--default-signal=HUP", "timeout 600 sh stubborn >/dev/null; true");
    let step = Job::in_file(&sandbox, "step");
    running.signal(Signal::TERM);
    let notice = until("the notice", || {
        sandbox.read("log").lines().find(|line| line.contains(NOTICE) && line.ends_with('`')).map(str::to_owned)
    });
    assert!(sandbox.exec(&["status", "demo"]).out.starts_with("held by"));
    let remedy = notice.split('`').nth(1).unwrap();
    assert!(Command::new("sh").args(["-c", remedy]).status().unwrap().success(), "{remedy}");
    assert_eq!(running.end().code, Some(143));
    assert!(!step.is_running(), "the step outlived the lock");
}

#[test]
fn other_jobs_of_the_shell_and_the_reader_of_a_pipeline_survive() {
    let sandbox = Sandbox::new();
    std::fs::write(sandbox.path("script"), failing_after(&format!("{ENDLESS_JOB} step"))).unwrap();
    let line =
        format!("{ENDLESS_JOB} other & \"$LEASEHOLD\" run --grace 1s demo sh script | (cat; echo finished > reader)");
    let screen = type_at_prompt(&sandbox, &line);
    let [other, step] = ["other", "step"].map(|name| Job::in_file(&sandbox, name));
    sandbox.line("code");
    assert!(!step.is_running(), "the step outlived the lock");
    assert!(other.is_running(), "another job of the shell was stopped");
    assert_eq!(sandbox.read("reader"), "finished\n");
    close(screen);
}

#[test]
fn failure_without_leftovers_awaits_no_grace_period() {
    let result = Sandbox::new().run(&["--ttl", "2h", "--grace", "1h", "demo"], "exit 3").end();
    assert_eq!((result.code, result.err.as_str()), (Some(3), ""));
}
