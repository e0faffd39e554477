//! Leader election, takeover and observation.

use std::io::{BufRead as _, BufReader};
use std::process::{ChildStdout, Stdio};

use rustix::process::Signal;

use crate::place::{Place, Running, WAIT_TIMEOUT, runs, until};

/// Starts a candidate that publishes `value`, and appends a line to the file `value` each time it is elected.
fn candidate(place: &Place, value: &str, ttl: &str, script: &str) -> Running {
    let script = format!("echo $LEASEHOLD_TOKEN $$ >> {value}; {script}");
    place.elect(&["--ttl", ttl, "--value", value, "scheduler"], &script)
}

/// Returns the token and process ID of the candidate's latest term.
fn term(place: &Place, value: &str) -> (u64, i32) {
    let text = place.read(value);
    let (token, pid) = text.lines().last().unwrap().split_once(' ').unwrap();
    (token.parse().unwrap(), pid.parse().unwrap())
}

/// Reads the lines of `leader --watch`, with a timeout.
struct Watch {
    watching: std::process::Child,
    lines: std::sync::mpsc::Receiver<String>,
}

impl Watch {
    fn begin(place: &Place) -> Watch {
        let mut watch = place.leasehold(&["leader", "--watch", "scheduler"]);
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
    let place = Place::used();
    let watch = Watch::begin(&place);
    assert_eq!(watch.next(), "", "expected no leader yet");
    let first = candidate(&place, "one", "6s", "exec sleep 600");
    assert_eq!(watch.next_leader(), "one");
    place.line("one");
    let second = candidate(&place, "other", "1h", "while ! test -e go; do sleep 0.02; done; exit 4");
    assert_eq!(place.say(&["leader", "scheduler"]).out, "one\n");

    let (token, command) = term(&place, "one");
    first.signal(Signal::KILL);
    assert_eq!(watch.next_leader(), "other");
    place.line("other");
    assert!(!runs(command), "the old leader is still running");
    assert!(term(&place, "other").0 > token, "the token did not increase");

    std::fs::write(place.path("go"), "").unwrap();
    let second = second.end();
    assert_eq!(second.code, Some(4), "expected the command's exit code: {second:?}");
    assert_eq!(watch.next(), "", "the leader did not resign");
    let nobody = place.say(&["leader", "scheduler"]);
    assert_eq!((nobody.code, nobody.out.as_str()), (Some(1), ""), "{nobody:?}");
    let _third = candidate(&place, "third", "1h", "exec sleep 600");
    assert_eq!(watch.next(), "third", "a line was printed without a change");
}

#[test]
fn evicted_leader_campaigns_again_until_sigterm() {
    let place = Place::used();
    let leader = candidate(&place, "one", "6s", "exec sleep 600");
    place.line("one");
    let evicted = place.say(&["break", "--now", "scheduler"]);
    assert_eq!(evicted.code, Some(0), "{evicted:?}");
    until("its second term", || (place.read("one").lines().count() == 2).then_some(()));
    let json = place.say(&["leader", "--json", "scheduler"]).json();
    assert_eq!((&json["value"], &json["token"]), (&"one".into(), &term(&place, "one").0.into()), "{json}");
    leader.signal(Signal::TERM);
    let leader = leader.end();
    assert_eq!(leader.code, Some(143), "{leader:?}");
    assert!(
        leader.err.contains("was lost, and the command was stopped") && leader.err.contains("campaigning again"),
        "{leader:?}"
    );
    assert_eq!(place.say(&["status", "scheduler"]).out, "free\n", "the leader did not resign");
}

#[test]
fn candidate_waits_for_a_plain_lock_until_sigterm() {
    let place = Place::used();
    let holder = place.run(&["scheduler"], "echo > held; while ! test -e go; do sleep 0.02; done");
    place.line("held");
    let limited = place.say(&["elect", "--wait", "100ms", "scheduler", "--", "touch", "bad"]);
    assert_eq!(limited.code, Some(75), "{limited:?}");
    let said = std::fs::File::create(place.path("said")).unwrap();
    let mut candidate = place.leasehold(&["elect", "scheduler", "--", "touch", "bad"]);
    let waiting = Running::begin_saying(&mut candidate, said.into());
    assert!(place.line("said").starts_with("leasehold: waiting for \"scheduler\": held by "));
    waiting.signal(Signal::TERM);
    assert_eq!(waiting.end().code, Some(143));
    std::fs::write(place.path("go"), "").unwrap();
    assert_eq!(holder.end().code, Some(0));
    assert!(!place.path("bad").exists());
}

#[test]
fn candidate_survives_a_store_outage() {
    let place = Place::used();
    let holder = place.run(&["--ttl", "4s", "scheduler"], "echo > held; exec sleep 600");
    place.line("held");
    let said = std::fs::File::create(place.path("said")).unwrap();
    let mut candidate = place.leasehold(&["elect", "--ttl", "1s", "scheduler", "--", "echo", "elected"]);
    let candidate = Running::begin_saying(&mut candidate, said.into());
    place.line("said");
    // Block all writes, so that nobody can be elected after the holder dies.
    let blocker = place.block_store();
    holder.signal(Signal::KILL);
    until("the outage notice", || place.read("said").contains("waiting for the store: ").then_some(()));
    drop(blocker);
    assert_eq!(candidate.end().out, "elected\n");
}
