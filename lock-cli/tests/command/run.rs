//! What `leasehold run` passes to its command, and what it returns.

use crate::command::sandbox::{CommandOutput, Sandbox};

#[test]
fn exit_code_of_the_command_is_returned() {
    let sandbox = Sandbox::new();
    for (script, code) in [("exit 0", 0), ("exit 3", 3), ("exit 255", 255), ("kill -9 $$", 137), ("kill -TERM $$", 143)]
    {
        let result = sandbox.exec(&["run", "demo", "--", "sh", "-c", script]);
        assert_eq!(result.code, Some(code), "{script}: {result:?}");
        assert_eq!(result.err, "", "{script}");
    }
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}

#[test]
fn spawn_failure_is_reported_and_releases_the_lock() {
    let sandbox = Sandbox::new();
    std::fs::write(sandbox.path("plain"), "no program").unwrap();
    for (command, code) in [("/no/such/command", 127), ("no-such-command-anywhere", 127), ("./plain", 126), ("/", 126)]
    {
        let result = sandbox.exec(&["run", "demo", "--", command]);
        assert_eq!(result.code, Some(code), "{result:?}");
        assert!(result.err.starts_with(&format!("leasehold: cannot run {command}: ")), "{result:?}");
        assert_eq!(result.err.lines().count(), 1, "{result:?}");
    }
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}

#[test]
fn script_without_a_shebang_runs_in_the_shell() {
    use std::os::unix::fs::PermissionsExt as _;
    let sandbox = Sandbox::new();
    std::fs::create_dir(sandbox.path("bin")).unwrap();
    for name in ["script", "bin/in-path"] {
        std::fs::write(sandbox.path(name), "echo \"$1 of $#\"; exit 6\n").unwrap();
        std::fs::set_permissions(sandbox.path(name), std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    let path = format!("/nowhere:{}:{}", sandbox.path("bin").display(), std::env::var("PATH").unwrap());
    for name in ["./script", "in-path"] {
        let args = ["run", "demo", "--", name, "one arg", "two"];
        let result = crate::command::sandbox::Running::spawn(sandbox.leasehold(&args).env("PATH", &path)).end();
        assert_eq!((result.code, result.out.as_str(), result.err.as_str()), (Some(6), "one arg of 2\n", ""), "{name}");
    }
}

#[test]
fn command_gets_the_lock_variables() {
    let sandbox = Sandbox::new();
    let script = "echo $LEASEHOLD_NAME; echo $LEASEHOLD_HOLDER; echo $LEASEHOLD_TOKEN; echo $LEASEHOLD_REALM";
    let first = sandbox.exec(&["run", "demo 1/x", "--", "sh", "-c", script]);
    let second = sandbox.exec(&["run", "--correctness", "demo 1/x", "--", "sh", "-c", script]);
    let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
    let (first, second) = (lines(&first.out), lines(&second.out));
    assert_eq!((first[0].as_str(), first[1].len()), ("demo 1/x", 32));
    assert_ne!(first[1], second[1], "two runs have the same holder ID");
    assert!(first[2].parse::<u64>().unwrap() < second[2].parse::<u64>().unwrap());
    assert_eq!(first[3], sandbox.exec(&["realm"]).out.trim());
    assert_eq!(first[3], second[3]);
}

#[test]
fn command_inherits_streams_and_directory() {
    let sandbox = Sandbox::new();
    let result = sandbox.run(&["demo"], "pwd; echo to-err >&2; cat").end();
    assert_eq!(result.out.trim(), sandbox.path("").canonicalize().unwrap().display().to_string());
    assert_eq!(result.err, "to-err\n");
}

#[test]
fn held_lock_excludes_other_commands() {
    let sandbox = Sandbox::new();
    let holder = sandbox.run(
        &["demo", "--info", "nightly build"],
        "echo $LEASEHOLD_HOLDER > held; while ! test -e go; do sleep 0.02; done",
    );
    sandbox.line("held");
    for args in
        [&["run", "--try", "demo", "--", "touch", "bad"][..], &["run", "--wait", "100ms", "demo", "--", "touch", "bad"]]
    {
        let result = sandbox.exec(args);
        assert_eq!(result.code, Some(75), "{result:?}");
        let last = result.err.lines().last().unwrap();
        assert!(last.starts_with("leasehold: \"demo\" is held by ") && last.contains("(nightly build)"), "{result:?}");
        assert!(last.contains(&format!("pid {}", holder.pid())), "{result:?}");
    }
    let other = sandbox.exec(&["run", "--try", "other", "--", "echo", "entered"]);
    assert_eq!(other.out, "entered\n");

    let waiter = sandbox.run(&["demo"], "echo $LEASEHOLD_HOLDER");
    std::fs::write(sandbox.path("go"), "").unwrap();
    assert_eq!(holder.end().code, Some(0));
    let waiter = waiter.end();
    assert_eq!(waiter.code, Some(0), "{waiter:?}");
    assert_ne!(waiter.out.trim(), sandbox.line("held"));
    assert!(!sandbox.path("bad").exists());
}

#[test]
fn quiet_suppresses_the_waiting_notice() {
    let sandbox = Sandbox::new();
    let holder = sandbox.run(&["demo"], "echo > held; while ! test -e go; do sleep 0.02; done");
    sandbox.line("held");
    let result = sandbox.exec(&["run", "-q", "--wait", "100ms", "demo", "--", "true"]);
    assert_eq!((result.code, result.err.lines().count()), (Some(75), 1), "{result:?}");
    let result = sandbox.exec(&["run", "--wait", "3s", "demo", "--", "true"]);
    assert_eq!(result.err.lines().count(), 2, "expected a waiting notice and an error: {result:?}");
    // `--conflict-exit-code 0` treats a job that runs on another host as a success.
    let tries = ["run", "--try", "--conflict-exit-code", "0", "demo", "--", "touch", "bad"];
    let result = sandbox.exec(&tries);
    assert!(result.code == Some(0) && result.err.contains("\"demo\" is held by"), "{result:?}");
    let result = sandbox.exec(&[&["-q"], &tries[..]].concat());
    assert_eq!((result.code, result.err.as_str(), sandbox.path("bad").exists()), (Some(0), "", false), "{result:?}");
    std::fs::write(sandbox.path("go"), "").unwrap();
    holder.end();
}

#[test]
fn weak_store_is_rejected_for_correctness() {
    let result = Sandbox::new().exec(&["run", "--store", "memory:", "--correctness", "demo", "--", "true"]);
    assert_eq!(result.code, Some(78), "{result:?}");
    assert!(result.err.contains("its fencing tokens do not survive") && result.err.contains("sqlite:"), "{result:?}");
}

#[test]
fn nested_run_gets_the_inner_lock_variables() {
    let sandbox = Sandbox::new();
    let result = sandbox
        .run(
            &["outer"],
            "\"$LEASEHOLD\" run inner -- sh -c 'echo $LEASEHOLD_NAME $LEASEHOLD_TOKEN'; echo $LEASEHOLD_NAME",
        )
        .end();
    assert_eq!(result.out, "inner 1\nouter\n");
}

#[test]
fn background_children_survive_a_normal_exit() {
    let sandbox = Sandbox::new();
    let script = "(trap '' HUP; sleep 0.2; echo > left) >/dev/null 2>&1 & echo started";
    assert_eq!(sandbox.run(&["demo"], script).end().code, Some(0));
    sandbox.line("left");
}

/// Runs `true` under the lock `demo` and this many further names, each with this prefix.
fn run_with_names(sandbox: &Sandbox, options: &[&str], prefix: &str, count: usize) -> CommandOutput {
    let mut command = sandbox.leasehold(&["run"]);
    command.args(options).args((0..count).map(|index| format!("--also={prefix}{index}"))).args(["demo", "true"]);
    CommandOutput::of(command.output().unwrap())
}

#[test]
fn names_that_overflow_the_environment_are_refused_before_acquiring() {
    let sandbox = Sandbox::new();
    // A run that got as far as its wait would exit with 75.
    let holder = sandbox.exec(&["acquire", "--ttl", "1h", "demo"]).out;
    // A slash takes three bytes in a sequencer.
    for (prefix, count) in [("n".to_owned(), 1500), ("n".repeat(500), 260), ("/".repeat(500), 90)] {
        for options in [&["--try"][..], &["--try", "--once-for", "today"]] {
            let result = run_with_names(&sandbox, options, &prefix, count);
            assert_eq!(result.code, Some(64), "{count} {options:?}: {result:?}");
            assert!(result.err.contains("128 KiB") && result.err.lines().count() == 1, "{result:?}");
        }
    }
    assert_eq!(sandbox.exec(&["release", "demo", "--holder", holder.trim()]).code, Some(0));
    let result = run_with_names(&sandbox, &["--ttl", "1h", "--once-for", "today"], &"/".repeat(500), 80);
    assert_eq!(result.code, Some(0), "{result:?}");
}
