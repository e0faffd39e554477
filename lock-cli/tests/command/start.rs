//! `leasehold` works regardless of inherited signal masks, ignored signals, closed streams and resource limits.

use std::process::{Command, Stdio};

use rustix::process::Signal;

use crate::command::sandbox::{Running, Sandbox, children, state, until};

/// Builds a command that starts `leasehold` through the wrapper `words`.
fn through(sandbox: &Sandbox, words: &[&str], args: &[&str]) -> Command {
    let leasehold = sandbox.leasehold(args);
    let mut command = Command::new(words[0]);
    command
        .args(&words[1..])
        .arg(leasehold.get_program())
        .args(args)
        .current_dir(sandbox.path(""))
        .stdin(Stdio::null());
    for (name, value) in leasehold.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
}

const WRAPPERS: [&[&str]; 6] = [
    &["env", "--block-signal=CHLD"],
    &["env", "--block-signal"],
    &["env", "--ignore-signal=CHLD"],
    &["env", "--ignore-signal=PIPE"],
    &["env", "--ignore-signal"],
    &["env", "--ignore-signal", "--block-signal"],
];

#[test]
fn exit_is_noticed_with_blocked_or_ignored_signals() {
    let sandbox = Sandbox::new();
    for wrapper in WRAPPERS {
        let run = ["run", "demo", "--", "sh", "-c", "exit 3"];
        let fence =
            ["fence", "run", "--file", "f", "--name", "n", "--token", "1", "--realm", "r", "--", "sh", "-c", "exit 3"];
        for args in [&run[..], &fence[..]] {
            let result = Running::spawn(&mut through(&sandbox, wrapper, args)).end();
            assert_eq!((result.code, result.err.as_str()), (Some(3), ""), "{wrapper:?} {args:?}");
        }
    }
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}

#[test]
fn command_inherits_the_signal_mask() {
    let sandbox = Sandbox::new();
    let mask = ["grep", "SigBlk", "/proc/self/status"];
    for wrapper in [&["env"][..], &["env", "--block-signal=CHLD,USR1"], &["env", "--block-signal"]] {
        let plain = Command::new(wrapper[0]).args(&wrapper[1..]).args(mask).output().unwrap();
        let under =
            Running::spawn(&mut through(&sandbox, wrapper, &[&["run", "demo", "--"][..], &mask].concat())).end();
        assert_eq!(under.out, String::from_utf8(plain.stdout).unwrap(), "{wrapper:?}");
    }
}

#[test]
fn broken_lock_stops_a_command_with_blocked_signals() {
    let sandbox = Sandbox::new();
    let args = ["run", "--ttl", "3s", "--grace", "100ms", "demo", "--", "sh", "-c", "echo > held; exec sleep 600"];
    let holder = Running::spawn(&mut through(&sandbox, &["env", "--block-signal"], &args));
    sandbox.line("held");
    assert_eq!(sandbox.exec(&["break", "demo"]).code, Some(0));
    let result = holder.end();
    assert_eq!(result.code, Some(76), "{result:?}");
}

#[test]
fn blocked_signals_are_forwarded() {
    let sandbox = Sandbox::new();
    let args = ["run", "demo", "--", "env", "--default-signal=TERM", "sh", "-c", "echo > ready; exec sleep 600"];
    let running = Running::spawn(&mut through(&sandbox, &["env", "--block-signal"], &args));
    sandbox.line("ready");
    running.signal(Signal::TERM);
    assert_eq!(running.end().code, Some(143));
}

#[test]
fn closed_standard_streams_are_accepted() {
    let sandbox = Sandbox::new();
    let script = "exec \"$0\" run demo -- sh -c 'echo out; echo err >&2; cat; echo > done; exit 4' <&- >&- 2>&-";
    let result = Running::spawn(&mut through(&sandbox, &["sh", "-c", script], &[])).end();
    assert_eq!((result.code, result.out.as_str(), result.err.as_str()), (Some(4), "", ""));
    sandbox.line("done");
}

#[test]
#[ignore = "needs root"]
fn pid_1_reaps_orphans_and_returns_the_exit_code() {
    let sandbox = Sandbox::new();
    let script = "(sleep 0.05 &); (setsid sleep 0.05 &); echo > ready; while ! test -e go; do sleep 0.01; done; exit 3";
    let args = ["run", "demo", "--", "sh", "-c", script];
    let running = Running::spawn(&mut through(
        &sandbox,
        &["unshare", "-pf", "--propagation", "unchanged", "--mount-proc", "--kill-child"],
        &args,
    ));
    sandbox.line("ready");
    let unshare = running.pid().as_raw_nonzero().get();
    let leasehold = until("a first process", || children(unshare).first().copied());
    // Orphans of a process started from outside the container are reparented to its first process.
    let entered = Command::new("nsenter")
        .args(["-t", &leasehold.to_string(), "-p", "sh", "-c", "(sleep 0.1 & sleep 0.1 &); exit 0"])
        .status();
    assert!(entered.unwrap().success());
    until("no process but the watchdog and the command", || {
        let watchdog = children(leasehold);
        let dead =
            watchdog.iter().flat_map(|pid| children(*pid)).chain(watchdog.clone()).any(|pid| state(pid) == Some('Z'));
        (watchdog.len() == 1 && children(watchdog[0]).len() == 1 && !dead).then_some(())
    });
    std::fs::write(sandbox.path("go"), "").unwrap();
    let result = running.end();
    assert_eq!((result.code, result.err.as_str()), (Some(3), ""));
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}

#[test]
#[ignore = "needs root"]
fn signals_end_the_first_process_of_a_container() {
    let sandbox = Sandbox::new();
    let args = ["run", "demo", "--", "sh", "-c", "echo > ready; exec sleep 600"];
    let running = Running::spawn(&mut through(
        &sandbox,
        &["unshare", "-pf", "--propagation", "unchanged", "--mount-proc"],
        &args,
    ));
    sandbox.line("ready");
    let leasehold = until("a first process", || children(running.pid().as_raw_nonzero().get()).first().copied());
    rustix::process::kill_process(rustix::process::Pid::from_raw(leasehold).unwrap(), Signal::TERM).unwrap();
    assert_eq!(running.end().code, Some(143));
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}

#[test]
fn low_descriptor_limit_runs_or_fails_cleanly() {
    let sandbox = Sandbox::new();
    let mut codes = Vec::new();
    for limit in [4, 6, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 20, 24, 32, 64] {
        let script = format!("ulimit -n {limit}; exec \"$0\" run --wait 10s demo -- sh -c 'exit 3'");
        let result = Running::spawn(&mut through(&sandbox, &["sh", "-c", &script], &[])).end();
        assert!(!result.err.contains("panicked"), "{limit}: {result:?}");
        match result.code {
            Some(3) => assert_eq!(result.err, "", "{limit}"),
            Some(69 | 71 | 78) => assert!(result.err.starts_with("leasehold: "), "{limit}: {result:?}"),
            _ => panic!("{limit}: {result:?}"),
        }
        codes.push(result.code);
    }
    assert!(codes.contains(&Some(71)) && codes.last() == Some(&Some(3)), "{codes:?}");
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}
