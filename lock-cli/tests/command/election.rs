//! Leader election, takeover and observation.

use std::io::{BufRead as _, BufReader};
use std::process::{ChildStdout, Stdio};

use rustix::process::Signal;

use crate::command::sandbox::{Running, SHORT_TTL, Sandbox, WAIT_TIMEOUT, is_running, until};
use crate::command::terminal::Screen;

/// Starts a candidate that publishes `value`, and appends a line to the file `value` each time it is elected.
fn candidate(sandbox: &Sandbox, value: &str, ttl: &str, script: &str) -> Running {
    let script = format!("echo $LEASEHOLD_TOKEN $$ >> {value}; {script}");
    sandbox.elect(&["--ttl", ttl, "--value", value, "scheduler"], &script)
}

/// Returns the token and process ID of the candidate's latest term.
fn term(sandbox: &Sandbox, value: &str) -> (u64, i32) {
    let text = sandbox.read(value);
    let (token, pid) = text.lines().last().unwrap().split_once(' ').unwrap();
    (token.parse().unwrap(), pid.parse().unwrap())
}

/// Reads the lines of `leader --watch`, with a timeout.
struct Watch {
    watching: std::process::Child,
    lines: std::sync::mpsc::Receiver<String>,
}

impl Watch {
    fn begin(sandbox: &Sandbox) -> Watch {
        let mut watch = sandbox.leasehold(&["leader", "--watch", "scheduler"]);
        let mut watching = watch.stdout(Stdio::piped()).spawn().unwrap();
        let (sender, lines) = std::sync::mpsc::channel();
        let out: ChildStdout = watching.stdout.take().unwrap();
        std::thread::spawn(move || {
            BufReader::new(out).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Watch { watching, lines }
    }

    fn next(&self) -> String {
        self.lines.recv_timeout(WAIT_TIMEOUT).expect("`leader --watch` prints a line")
    }

    /// Returns the next leader, skipping the gaps between leaders.
    fn next_leader(&self) -> String {
        std::iter::repeat_with(|| self.next()).find(|line| !line.is_empty()).unwrap()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _ = self.watching.kill();
        let _ = self.watching.wait();
    }
}

#[test]
fn standby_takes_over_and_watch_shows_each_change_once() {
    let sandbox = Sandbox::initialized();
    let watch = Watch::begin(&sandbox);
    assert_eq!(watch.next(), "", "expected no leader yet");
    let first = candidate(&sandbox, "one", "6s", "exec sleep 600");
    assert_eq!(watch.next_leader(), "one");
    sandbox.line("one");
    let second = candidate(&sandbox, "other", "1h", "while ! test -e go; do sleep 0.02; done; exit 4");
    assert_eq!(sandbox.exec(&["leader", "scheduler"]).out, "one\n");

    let (token, command) = term(&sandbox, "one");
    first.signal(Signal::KILL);
    assert_eq!(watch.next_leader(), "other");
    sandbox.line("other");
    assert!(!is_running(command), "the old leader is still running");
    assert!(term(&sandbox, "other").0 > token, "the token did not increase");

    std::fs::write(sandbox.path("go"), "").unwrap();
    let second = second.end();
    assert_eq!(second.code, Some(4), "expected the command's exit code: {second:?}");
    assert_eq!(watch.next(), "", "the leader did not resign");
    let nobody = sandbox.exec(&["leader", "scheduler"]);
    assert_eq!((nobody.code, nobody.out.as_str()), (Some(1), ""), "{nobody:?}");
    let _third = candidate(&sandbox, "third", "1h", "exec sleep 600");
    assert_eq!(watch.next(), "third", "a line was printed without a change");
}

#[test]
fn evicted_leader_campaigns_again_until_sigterm() {
    let sandbox = Sandbox::initialized();
    let leader = candidate(&sandbox, "one", "6s", "exec sleep 600");
    sandbox.line("one");
    let evicted = sandbox.exec(&["break", "--now", "scheduler"]);
    assert_eq!(evicted.code, Some(0), "{evicted:?}");
    until("its second term", || (sandbox.read("one").lines().count() == 2).then_some(()));
    let json = sandbox.exec(&["leader", "--json", "scheduler"]).json();
    assert_eq!((&json["value"], &json["token"]), (&"one".into(), &term(&sandbox, "one").0.into()), "{json}");
    leader.signal(Signal::TERM);
    let leader = leader.end();
    assert_eq!(leader.code, Some(143), "{leader:?}");
    assert!(
        leader.err.contains("was lost, and the command was stopped") && leader.err.contains("campaigning again"),
        "{leader:?}"
    );
    assert_eq!(sandbox.exec(&["status", "scheduler"]).out, "free\n", "the leader did not resign");
}

#[test]
fn candidate_waits_for_a_plain_lock_until_sigterm() {
    let sandbox = Sandbox::initialized();
    let holder = sandbox.run(&["scheduler"], "echo > held; while ! test -e go; do sleep 0.02; done");
    sandbox.line("held");
    let limited = sandbox.exec(&["elect", "--wait", "100ms", "scheduler", "--", "touch", "bad"]);
    assert_eq!(limited.code, Some(75), "{limited:?}");
    let log = std::fs::File::create(sandbox.path("log")).unwrap();
    let mut candidate = sandbox.leasehold(&["elect", "scheduler", "--", "touch", "bad"]);
    let waiting = Running::spawn_with_stderr(&mut candidate, log.into());
    assert!(sandbox.line("log").starts_with("leasehold: waiting for \"scheduler\": held by "));
    waiting.signal(Signal::TERM);
    assert_eq!(waiting.end().code, Some(143));
    std::fs::write(sandbox.path("go"), "").unwrap();
    assert_eq!(holder.end().code, Some(0));
    assert!(!sandbox.path("bad").exists());
}

#[test]
fn candidate_survives_a_store_outage() {
    let sandbox = Sandbox::initialized();
    let holder = sandbox.run(&["--ttl", SHORT_TTL, "scheduler"], "echo > held; exec sleep 600");
    sandbox.line("held");
    let log = std::fs::File::create(sandbox.path("log")).unwrap();
    let mut candidate = sandbox.leasehold(&["elect", "--ttl", SHORT_TTL, "scheduler", "--", "echo", "elected"]);
    let candidate = Running::spawn_with_stderr(&mut candidate, log.into());
    sandbox.line("log");
    // Block all writes, so that nobody can be elected after the holder dies.
    let blocker = sandbox.block_store();
    holder.signal(Signal::KILL);
    until("the outage notice", || sandbox.read("log").contains("waiting for the store: ").then_some(()));
    // The outage lasts longer than the candidate's TTL.
    std::thread::sleep(leasehold::internal::parse_duration(SHORT_TTL).unwrap());
    drop(blocker);
    assert_eq!(candidate.end().out, "elected\n");
}

#[test]
fn value_is_unchanged_in_a_pipe_and_escaped_on_a_terminal_or_with_watch() {
    let sandbox = Sandbox::new();
    let value = "{\n\t\"path\": \"C:\\new\"\n}\x1b[31m\u{202e}";
    let escaped = r#"{\n\t"path": "C:\new"\n}\u{1b}[31m\u{202e}"#;
    let _leader = sandbox.elect(&["--value", value, "scheduler"], "echo > elected; exec sleep 600");
    sandbox.line("elected");
    assert_eq!(sandbox.exec(&["leader", "scheduler"]).out, format!("{value}\n"));
    assert_eq!(Watch::begin(&sandbox).next(), escaped);
    Screen::leasehold(&sandbox, &["leader", "scheduler"]).shows(escaped);
}
