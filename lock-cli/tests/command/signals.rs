//! Signal handling and forwarding.

use std::os::unix::process::CommandExt as _;

use rustix::process::Signal;

use crate::command::sandbox::{SHORT_TTL, Sandbox, UNTIL_GO, is_ignored, is_running, state, until};
use crate::command::terminal::Screen;

#[test]
fn signals_reach_the_command() {
    for (signal, name) in [
        (Signal::TERM, "TERM"),
        (Signal::INT, "INT"),
        (Signal::HUP, "HUP"),
        (Signal::QUIT, "QUIT"),
        (Signal::USR1, "USR1"),
        (Signal::USR2, "USR2"),
        (Signal::WINCH, "WINCH"),
    ] {
        if is_ignored(signal) {
            continue;
        }
        let sandbox = Sandbox::new();
        let script = format!("trap 'echo {name} > got; exit 7' {name}; echo > ready; while :; do sleep 0.01; done");
        let running = sandbox.run(&["demo"], &script);
        sandbox.line("ready");
        running.signal(signal);
        assert_eq!(running.end().code, Some(7), "{name}");
        assert_eq!(sandbox.line("got"), name);
    }
}

#[test]
fn fatal_signal_sets_the_exit_code() {
    let sandbox = Sandbox::new();
    let running = sandbox.run(&["demo"], "echo > ready; exec sleep 60");
    sandbox.line("ready");
    running.signal(Signal::TERM);
    assert_eq!(running.end().code, Some(143));
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}

#[test]
fn signalled_waiter_withdraws() {
    let sandbox = Sandbox::new();
    let holder = sandbox.run(&["demo"], "echo > held; while ! test -e go; do sleep 0.02; done");
    sandbox.line("held");
    for (signal, code) in [(Signal::TERM, 143), (Signal::INT, 130), (Signal::HUP, 129)] {
        if is_ignored(signal) {
            continue;
        }
        let mut command = sandbox.leasehold(&["run", "demo", "--", "touch", "bad"]);
        // In the foreground of a terminal, SIGINT would count as Ctrl-C.
        command.process_group(0);
        let mut waiter = command.stderr(std::process::Stdio::piped()).spawn().unwrap();
        // Once it prints its notice, its signal handlers are installed.
        let mut line = String::new();
        std::io::BufRead::read_line(&mut std::io::BufReader::new(waiter.stderr.take().unwrap()), &mut line).unwrap();
        assert!(line.contains("waiting for \"demo\""), "{line}");
        rustix::process::kill_process(rustix::process::Pid::from_child(&waiter), signal).unwrap();
        assert_eq!(waiter.wait().unwrap().code(), Some(code));
    }
    std::fs::write(sandbox.path("go"), "").unwrap();
    holder.end();
    assert_eq!(
        sandbox.exec(&["run", "--try", "demo", "--", "true"]).code,
        Some(0),
        "a withdrawn waiter still blocks the lock"
    );
    assert!(!sandbox.path("bad").exists());
}

#[test]
fn sigtstp_suspends_the_command_first_and_sigcont_resumes() {
    let sandbox = Sandbox::new();
    // Use only builtins, because a shell cannot be stopped while it is spawning a program.
    let running = sandbox.run(&["demo"], "mkfifo go; echo $$ > pid; read _ < go");
    let child: i32 = sandbox.line("pid").parse().unwrap();
    let leasehold = running.pid().as_raw_nonzero().get();
    running.signal(Signal::TSTP);
    until("a stopped leasehold", || (state(leasehold) == Some('T')).then_some(()));
    assert_eq!(state(child), Some('T'), "the command must stop before leasehold");
    running.signal(Signal::CONT);
    until("the command to resume", || (state(child) != Some('T')).then_some(()));
    std::fs::write(sandbox.path("go"), "\n").unwrap();
    assert_eq!(running.end().code, Some(0));
}

#[test]
fn ignored_signal_stays_ignored() {
    let sandbox = Sandbox::new();
    let script = "trap '' HUP; exec \"$LEASEHOLD\" run demo -- sh -c 'echo $PPID > watchdog; echo > ready; while ! test -e go; do sleep 0.01; done'";
    let mut command = std::process::Command::new("sh");
    let leasehold = sandbox.leasehold(&[]);
    command.args(["-c", script]).current_dir(sandbox.path(""));
    command.envs(leasehold.get_envs().filter_map(|(name, value)| value.map(|value| (name, value))));
    let mut running = command.spawn().unwrap();
    sandbox.line("ready");
    let hang_up = |pid| rustix::process::kill_process(pid, Signal::HUP).unwrap();
    hang_up(rustix::process::Pid::from_child(&running));
    hang_up(rustix::process::Pid::from_raw(sandbox.line("watchdog").parse().unwrap()).unwrap());
    std::fs::write(sandbox.path("go"), "").unwrap();
    assert_eq!(running.wait().unwrap().code(), Some(0));
}

#[test]
fn second_sigterm_is_forwarded_without_escalation() {
    let sandbox = Sandbox::new();
    let script = "trap 'echo trapped >> trapped' TERM; echo > ready; until test -e go; do sleep 0.01; done; exit 6";
    let running = sandbox.run(&["demo"], script);
    sandbox.line("ready");
    running.signal(Signal::TERM);
    sandbox.line("trapped");
    running.signal(Signal::TERM);
    until("a second SIGTERM", || (sandbox.read("trapped").lines().count() == 2).then_some(()));
    assert_eq!(
        sandbox.exec(&["run", "--try", "demo", "--", "true"]).code,
        Some(75),
        "the lock was released while the command ran"
    );
    std::fs::write(sandbox.path("go"), "").unwrap();
    assert_eq!(running.end().code, Some(6));
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}

#[test]
fn sigterm_to_every_process_releases_the_lock() {
    let sandbox = Sandbox::new();
    let script = "echo $PPID > watchdog; echo $$ > pid; exec sleep 600";
    let running = sandbox.run(&["--ttl", "1h", "demo"], script);
    let pids =
        ["watchdog", "pid"].map(|name| rustix::process::Pid::from_raw(sandbox.line(name).parse().unwrap()).unwrap());
    for pid in pids.into_iter().chain([running.pid()]) {
        let _ = rustix::process::kill_process(pid, Signal::TERM);
    }
    let result = running.end();
    assert_eq!((result.code, result.err.as_str()), (Some(143), ""));
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}

/// A start script that does not `exec` its server. After a signal the server works until the file `go` exists.
const START_SCRIPT: &str = "sh -c 'trap \"echo > stopping; until test -e go; do sleep 0.02; done; exit\" TERM HUP; \
    echo $$ > server; echo $PPID > script; while :; do sleep 0.02; done' 2>/dev/null; true";

#[test]
fn lock_is_kept_until_signalled_processes_exit() {
    for signal in [Signal::TERM, Signal::HUP].into_iter().filter(|signal| !is_ignored(*signal)) {
        let sandbox = Sandbox::new();
        let running = sandbox.run(&["demo"], START_SCRIPT);
        let script = sandbox.line("script").parse().unwrap();
        running.signal(signal);
        sandbox.line("stopping");
        until("the end of the script", || (!is_running(script)).then_some(()));
        let next = sandbox.exec(&["run", "--wait", "1s", "demo", "--", "true"]);
        std::fs::write(sandbox.path("go"), "").unwrap();
        assert_eq!(next.code, Some(75), "the lock was released while the server ran");
        assert_eq!(running.end().code, Some(128 + signal.as_raw()));
        assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
    }
}

#[test]
fn draining_processes_do_not_outlive_the_lease() {
    let sandbox = Sandbox::new();
    let running = sandbox.run(&["--ttl", SHORT_TTL, "demo"], START_SCRIPT);
    let script = sandbox.line("script").parse().unwrap();
    running.signal(Signal::TERM);
    until("the end of the script", || (!is_running(script)).then_some(()));
    sandbox.exec(&["break", "demo"]);
    let server = sandbox.line("server").parse().unwrap();
    until("the end of leasehold", || (!is_running(running.pid().as_raw_nonzero().get())).then_some(()));
    let outlived = is_running(server);
    std::fs::write(sandbox.path("go"), "").unwrap();
    assert_eq!((running.end().code, outlived), (Some(76), false));
}

#[test]
fn signal_racing_with_the_exit_still_releases() {
    // Which of the two events `leasehold` sees first varies.
    for _ in 0..10 {
        let sandbox = Sandbox::new();
        let options = ["--ttl", "1h", "--once-for", "today", "demo"];
        let running = sandbox.run(&options, &format!("echo $$ > pid; {UNTIL_GO}"));
        let command = sandbox.line("pid").parse().unwrap();
        running.suspend();
        sandbox.go();
        until("the end of the command", || (!is_running(command)).then_some(()));
        running.signal(Signal::TERM);
        running.signal(Signal::CONT);
        let result = running.end();
        assert_eq!((result.code, result.err.as_str()), (Some(0), ""));
        let status = sandbox.exec(&["status", "--json", "demo"]).json();
        assert!(status["held"] == false && status["runs"][0]["outcome"] == "succeeded", "{status}");
    }
}

#[test]
fn surviving_helpers_do_not_keep_the_lock() {
    // The helper reports whether the lock was released while it lived.
    let helper = "sh -c 'echo > helper; \"$LEASEHOLD\" wait -q --wait 1m demo; echo $? > freed' &";
    for (signal, before, after) in [
        (Signal::USR1, "", helper),
        (Signal::TERM, "", helper),
        (Signal::HUP, &*format!("nohup {helper}"), ""),
        (Signal::INT, helper, ""),
    ] {
        if is_ignored(signal) {
            continue;
        }
        let sandbox = Sandbox::new();
        let script = format!("trap 'echo > go' USR1 TERM HUP INT; {before} echo > ready; {UNTIL_GO}; {after} exit 0");
        let running = sandbox.run(&["demo"], &script);
        sandbox.line(if before.is_empty() { "ready" } else { "helper" });
        running.signal(signal);
        assert_eq!((running.end().code, sandbox.line("freed").as_str()), (Some(0), "0"), "{signal:?}");
    }
}

#[test]
fn exited_script_keeps_the_lock_for_its_server() {
    let sandbox = Sandbox::new();
    let running =
        sandbox.run(&["demo"], &format!("trap 'exit 0' TERM; {} & wait", START_SCRIPT.trim_end_matches("; true")));
    let script = sandbox.line("script").parse().unwrap();
    running.signal(Signal::TERM);
    sandbox.line("stopping");
    until("the end of the script", || (!is_running(script)).then_some(()));
    let next = sandbox.exec(&["run", "--wait", "500ms", "demo", "--", "true"]);
    sandbox.go();
    assert_eq!((next.code, running.end().code), (Some(75), Some(0)));
}

#[test]
fn job_that_ignores_sigterm_succeeds() {
    let sandbox = Sandbox::new();
    let log = std::fs::File::create(sandbox.path("log")).unwrap();
    let script = format!("trap '' TERM; echo > ready; {UNTIL_GO}");
    let running = sandbox.run_with_stderr(&["-v", "--once-for", "today", "demo"], &script, log.into());
    sandbox.line("ready");
    running.signal(Signal::TERM);
    until("the signal", || sandbox.read("log").contains("received a signal").then_some(()));
    sandbox.go();
    assert_eq!(running.end().code, Some(0));
    assert_eq!(sandbox.exec(&["status", "--json", "demo"]).json()["runs"][0]["outcome"], "succeeded");
}

#[test]
fn step_of_a_killed_command_finishes_under_the_lock() {
    let sandbox = Sandbox::new();
    let script = r#"(kill -KILL $$; "$LEASEHOLD" wait -q --wait 1s demo; echo $? > waited); true"#;
    // A new terminal resets the signals, so that the step is no daemon even if the tests run under `nohup`.
    let screen =
        Screen::leasehold(&sandbox, &["run", "--ttl", "5m", "--grace", "2m", "demo", "--", "sh", "-c", script]);
    assert_eq!(screen.end(), 137);
    assert_eq!(sandbox.read("waited"), "75\n", "the lock was released while the step ran");
}
