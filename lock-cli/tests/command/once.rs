//! `run --once-per` and `--once-for`, with `status`, `clear` and `prune`.

use rustix::process::Signal;
use serde_json::Value;

use crate::place::{Place, until};

fn last_run(place: &Place) -> Value {
    place.say(&["status", "--json", "job"]).json()["runs"][0].clone()
}

#[test]
fn period_runs_once_until_cleared() {
    let place = Place::new();
    let options = ["--once-per", "100y", "--time-zone", "Europe/Berlin", "job"];
    let start = || place.run(&options, "echo $LEASEHOLD_PERIOD >> log").end();
    let (first, second) = (start(), start());
    assert_eq!((first.code, second.code), (Some(0), Some(75)), "{first:?} {second:?}");
    assert!(second.err.contains("already started for 2000-01-01") && second.err.contains("succeeded"), "{second:?}");
    assert_eq!(place.read("log"), "2000-01-01\n");
    let quiet = place.say(&["run", "-q", "--once-per", "100y", "--conflict-exit-code", "0", "job", "false"]);
    assert_eq!((quiet.code, quiet.err.as_str()), (Some(0), ""));

    let (run, text) = (last_run(&place), place.say(&["status", "job"]).out);
    assert!(run["outcome"] == "succeeded" && run["duration_ms"].is_u64() && run["token"].is_u64(), "{run}");
    assert!(text.starts_with("free\n\nPERIOD") && text.contains(run["host"].as_str().unwrap()), "{text}");

    assert_eq!(place.say(&["clear", "job", "1999-01-01"]).code, Some(1));
    assert_eq!(place.say(&["clear", "job", "2000-01-01"]).code, Some(0));
    assert_eq!(start().code, Some(0));
}

#[test]
fn only_retry_repeats_an_unsuccessful_run() {
    let place = Place::new();
    let start = |id, options: &[&str], script| place.run(&[&["--once-for", id], options, &["job"]].concat(), script);
    let check = |id, outcome: &str, reason: Option<&str>| {
        let run = until(outcome, || Some(last_run(&place)).filter(|run| run["outcome"] == outcome));
        assert_eq!(run["reason"].as_str(), reason, "{run}");
        assert_eq!(start(id, &[], "true").end().code, Some(75));
        assert_eq!(start(id, &["--retry"], "true").end().code, Some(0));
        assert_eq!(start(id, &["--retry"], "true").end().code, Some(75));
        assert_eq!(last_run(&place)["attempt"], 2);
    };
    assert_eq!(start("a", &[], "exit 3").end().code, Some(3));
    check("a", "failed", Some("exit code 3"));
    assert_eq!(start("b", &["--at-most", "4s"], "exec sleep 600").end().code, Some(76));
    check("b", "failed", Some("time limit"));

    let killed = start("c", &["--ttl", "4s"], "echo up > up; exec sleep 600");
    place.line("up");
    assert_eq!(last_run(&place)["outcome"], "running");
    assert_eq!(start("c", &[], "true").end().code, Some(75));
    killed.signal(Signal::KILL);
    check("c", "abandoned", None);
}

#[test]
fn spawn_failure_leaves_the_period_to_other_hosts() {
    let place = Place::new();
    assert_eq!(place.say(&["run", "--once-for", "a", "job", "./missing"]).code, Some(127));
    assert_eq!(place.say(&["run", "--once-for", "a", "job", "true"]).code, Some(0));
}

#[test]
fn prune_deletes_the_records_of_idle_jobs() {
    let place = Place::new();
    place.say(&["run", "--once-for", "a", "job", "true"]);
    assert_eq!(place.say(&["prune"]).out, "");
    assert_eq!(place.say(&["prune", "--idle", "0s"]).out, "1 job records removed\n");
    assert_eq!(last_run(&place), Value::Null);
}

#[test]
fn bad_options_are_refused_with_the_remedy() {
    let place = Place::new();
    for (options, code, says) in [
        (&["--once-per", "23h"][..], 64, "divide a day"),
        (&["--once-per", "1d", "--time-zone", "Berlin"], 64, "Europe/Berlin"),
        (&["--once-per", "1d", "--once-for", "a"], 64, "--once-for"),
        (&["--once-per", "1d", "--slots", "2"], 64, "--slots"),
        (&["--once-for", "a", "--time-zone", "UTC"], 64, "--time-zone"),
        (&["--retry"], 64, "--once-per"),
        (&["--once-for", ""], 78, "is empty"),
    ] {
        let said = place.say(&[&["run"], options, &["job", "true"]].concat());
        assert!(said.code == Some(code) && said.err.contains(says), "{options:?}: {said:?}");
    }
}
