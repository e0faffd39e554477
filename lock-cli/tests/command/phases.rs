//! Every signal in every phase: the exit code, the run record and the lock afterwards.

use std::os::unix::process::CommandExt as _;

use rustix::process::{Signal, kill_process_group};

use crate::command::sandbox::{Running, Sandbox, UNTIL_GO, is_ignored, is_running, until};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    /// The store cannot be opened yet.
    Connecting,
    /// Another holder has the lock.
    Waiting,
    /// The lock is free, and the store has not answered the request.
    Granting,
    /// The command runs, and dies from the signal.
    Running,
    /// The command handles the signal, and exits with 0.
    Handling,
    /// The command dies from the signal, while its child is still shutting down.
    Draining,
    /// The command has exited with 0, and `leasehold` has not seen it yet.
    Exited,
    /// The command has exited with 0, and the store has not answered since.
    Releasing,
}

const PHASES: [Phase; 8] = {
    use Phase::*;
    [Connecting, Waiting, Granting, Running, Handling, Draining, Exited, Releasing]
};
const SIGNALS: [Signal; 4] = [Signal::TERM, Signal::INT, Signal::HUP, Signal::USR1];
const COMMANDS: [&[&str]; 3] = [&["run"], &["elect"], &["run", "--once-for", "today"]];

/// No call times out while a test keeps the file locked.
const PROFILE: &str = "[locks.test]\nttl = '1h'\ncall-timeout = '3m'";

#[derive(Clone, Copy, Debug)]
struct Case {
    phase: Phase,
    signal: Signal,
    twice: bool,
    to_group: bool,
    command: &'static [&'static str],
}

impl Case {
    fn script(&self) -> String {
        let handle = format!("trap 'echo > handled' TERM INT HUP USR1; echo $$ > pid; {UNTIL_GO}; exit 0");
        match self.phase {
            Phase::Running => "echo $$ > pid; exec sleep 600".to_owned(),
            Phase::Handling => handle,
            Phase::Draining => format!(
                "exec 2>&-; mkfifo never; (exec env --default-signal sh -c \"{}\") & exec cat never",
                handle.replace("$$", "\\$PPID")
            ),
            _ => format!("echo $$ > pid; {UNTIL_GO}"),
        }
    }

    /// The exit code, and the outcome that a job records.
    fn expected(&self) -> (i32, Option<&'static str>) {
        let signalled = 128 + self.signal.as_raw();
        match self.phase {
            Phase::Connecting | Phase::Waiting | Phase::Granting => (signalled, None),
            Phase::Running | Phase::Draining => (signalled, Some("failed")),
            Phase::Handling if [Signal::TERM, Signal::INT].contains(&self.signal) => (0, Some("failed")),
            Phase::Handling | Phase::Exited | Phase::Releasing => (0, Some("succeeded")),
        }
    }

    fn start(&self, sandbox: &Sandbox) -> Running {
        let profile = format!("{PROFILE}\nurl = '{}?busy_timeout=1m'", sandbox.store());
        std::fs::write(sandbox.path("profile"), profile).unwrap();
        let mut command = sandbox.leasehold(&["-v", "--config", "profile"]);
        command.args(self.command).args(["demo", "--", "sh", "-c", &self.script()]).process_group(0);
        Running::spawn_with_stderr(&mut command, std::fs::File::create(sandbox.path("log")).unwrap().into())
    }

    fn check(&self) {
        let sandbox = if self.phase == Phase::Connecting { Sandbox::new() } else { Sandbox::initialized() };
        let logs =
            |text: &str| until(&format!("{text} in {self:?}"), || sandbox.read("log").contains(text).then_some(()));
        let pid = || sandbox.line("pid").parse::<i32>().unwrap();
        let ends = |pid| until("the end of the command", || (!is_running(pid)).then_some(()));
        let holder = (self.phase == Phase::Waiting).then(|| sandbox.exec(&["acquire", "--ttl", "1h", "demo"]).out);
        let mut blocker = matches!(self.phase, Phase::Connecting | Phase::Granting).then(|| sandbox.block_store());

        let running = self.start(&sandbox);
        match self.phase {
            Phase::Connecting => logs("phase=Connecting"),
            Phase::Waiting => logs("waiting name=demo"),
            Phase::Granting => logs("phase=Waiting"),
            Phase::Running | Phase::Handling | Phase::Draining => _ = pid(),
            Phase::Exited => {
                let command = pid();
                running.suspend();
                sandbox.go();
                ends(command);
            }
            Phase::Releasing => {
                pid();
                blocker = Some(sandbox.block_store());
                sandbox.go();
                logs("phase=Releasing");
            }
        }

        let send = || match self.to_group {
            true => kill_process_group(running.pid(), self.signal).unwrap(),
            false => running.signal(self.signal),
        };
        send();
        match self.phase {
            Phase::Exited => running.signal(Signal::CONT),
            _ => logs(&format!("received a signal signal={}\n", self.signal.as_raw())),
        }
        if self.twice {
            send();
        }
        if matches!(self.phase, Phase::Handling | Phase::Draining) {
            sandbox.line("handled");
            if self.phase == Phase::Draining {
                ends(pid());
                assert_eq!(sandbox.exec(&["status", "--json", "demo"]).json()["held"], true, "{self:?}");
            }
            sandbox.go();
        }
        drop(blocker);

        let code = running.end().code;
        let context = format!("{self:?}\n{}", sandbox.read("log"));
        if let Some(holder) = holder {
            assert_eq!(sandbox.exec(&["release", "demo", "--holder", holder.trim()]).code, Some(0), "{context}");
        }
        if self.phase == Phase::Connecting {
            assert_eq!(sandbox.exec(&["init"]).code, Some(0), "{context}");
        }
        let status = sandbox.exec(&["status", "--json", "demo"]).json();
        let (expected_code, outcome) = self.expected();
        assert_eq!(code, Some(expected_code), "{context}");
        assert_eq!(sandbox.path("pid").exists(), outcome.is_some(), "whether the command started: {context}");
        let outcome = outcome.filter(|_| self.command.contains(&"--once-for"));
        assert_eq!(status["runs"][0]["outcome"].as_str(), outcome, "{context}");
        let is_free = status["held"] == false && status["vacant"] == false && status["waiters"][0].is_null();
        assert!(is_free, "{status}: {context}");
    }
}

#[test]
fn every_signal_in_every_phase_leaves_the_lock_free() {
    std::thread::scope(|scope| {
        for command in COMMANDS {
            scope.spawn(move || {
                for phase in PHASES {
                    for signal in SIGNALS.into_iter().filter(|signal| !is_ignored(*signal)) {
                        for (twice, to_group) in [(false, false), (false, true), (true, false), (true, true)] {
                            Case { phase, signal, twice, to_group, command }.check();
                        }
                    }
                }
            });
        }
    });
}
