//! Checks shared by all stores that have a server.

use std::fs::File;

use crate::place::{Place, Running, runs};

/// Starts a holder that writes its process ID, token and holder ID, and waits for the file `go`.
fn holder(place: &Place, args: &[&str]) -> Running {
    let script = "echo $$ > pid; echo $LEASEHOLD_TOKEN > token; echo $LEASEHOLD_HOLDER > held
        while ! test -e go; do sleep 0.02; done";
    let running = place.run(args, script);
    place.line("held");
    running
}

/// Checks mutual exclusion: a try fails, a waiter is served next, and tokens increase.
pub(crate) fn exclude(place: &Place) {
    let first = holder(place, &["--ttl", "60s", "--info", "nightly build", "demo"]);
    for args in
        [&["run", "--try", "demo", "--", "touch", "bad"][..], &["run", "--wait", "200ms", "demo", "--", "touch", "bad"]]
    {
        let said = place.say(args);
        assert_eq!(said.code, Some(75), "{said:?}");
        let last = said.err.lines().last().unwrap();
        assert!(last.starts_with("leasehold: \"demo\" is held by ") && last.contains("(nightly build)"), "{said:?}");
    }
    let other = place.say(&["run", "--try", "other", "--", "echo", "entered"]);
    assert_eq!((other.code, other.out.as_str()), (Some(0), "entered\n"), "{other:?}");

    let second = place.run(&["--ttl", "60s", "demo"], "echo $LEASEHOLD_TOKEN; exit 3");
    std::fs::write(place.path("go"), "").unwrap();
    let (first, second) = (first.end(), second.end());
    assert_eq!((first.code, second.code), (Some(0), Some(3)), "{first:?} {second:?}");
    assert!(second.out.trim().parse::<f64>().unwrap() > place.last_number("token"));
    assert!(!place.path("bad").exists());
    assert_eq!(place.say(&["status", "demo"]).out, "free\n");
}

/// Checks read locks, semaphores, minimum holds and elections.
pub(crate) fn share(place: &Place) {
    let tries = |options: &[&str]| place.say(&[&["run", "--try"][..], options, &["--", "true"]].concat()).code;
    let reader = holder(place, &["--read", "data"]);
    assert_eq!([tries(&["--read", "data"]), tries(&["--write", "data"]), tries(&["data"])], [0, 75, 75].map(Some));
    std::fs::write(place.path("go"), "").unwrap();
    assert_eq!((reader.end().code, tries(&["--write", "data"])), (Some(0), Some(0)));

    let script = "\"$LEASEHOLD\" run --try --slots 2 pool -- \"$LEASEHOLD\" run --try --slots 2 pool true";
    let slots = place.run(&["--slots", "2", "pool"], script).end();
    assert_eq!((slots.code, tries(&["--slots", "2", "pool"])), (Some(75), Some(0)), "expected exactly two slots: {slots:?}");

    let job = ["--hold-at-least", "1h", "job"];
    let first = place.say(&[&["run", "--try"][..], &job, &["true"]].concat());
    assert_eq!((first.code, first.err.as_str(), tries(&job)), (Some(0), "", Some(75)), "expected a silent run that keeps its hold");

    let script = "\"$LEASEHOLD\" leader scheduler; exit 3";
    let leader = place.say(&["elect", "--value", "10.0.0.7", "scheduler", "--", "sh", "-c", script]);
    assert_eq!((leader.code, leader.out.as_str()), (Some(3), "10.0.0.7\n"), "{leader:?}");
    assert_eq!(place.say(&["leader", "scheduler"]).code, Some(1), "the leader did not resign");
}

/// Checks `status`, `list` and `break`.
pub(crate) fn show_and_break(place: &Place) {
    let running = holder(place, &["--ttl", "12s", "--info", "a job", "demo/1"]);
    let json = place.say(&["status", "demo/1", "--json"]).json();
    assert_eq!((&json["held"], &json["info"]), (&true.into(), &"a job".into()), "{json}");
    assert_eq!(json["holder"], place.line("held"));
    assert_eq!(json["realm"], place.say(&["realm"]).out.trim());
    let listed = place.say(&["list", "--json"]).json();
    assert_eq!((listed[0]["name"].as_str(), listed.as_array().unwrap().len()), (Some("demo/1"), 1), "{listed}");

    let said = place.say(&["break", "--now", "demo/1"]);
    assert_eq!(said.code, Some(0), "{said:?}");
    let next = place.say(&["run", "--try", "demo/1", "--", "sh", "-c", "echo $LEASEHOLD_TOKEN"]);
    assert_eq!(next.code, Some(0), "{next:?}");
    assert!(next.out.trim().parse::<f64>().unwrap() > place.last_number("token"));
    // The holder notices at its next renewal.
    let evicted = running.end();
    assert_eq!(evicted.code, Some(76), "{evicted:?}");
    assert_eq!(place.say(&["list"]).out, "");
}

/// Checks the errors for a URL at which nothing listens.
pub(crate) fn cannot_be_reached(url: String) {
    let place = Place::at(url);
    for args in [&["run", "demo", "--", "touch", "bad"][..], &["status", "demo"], &["list"]] {
        let said = place.say(args);
        assert_eq!(said.code, Some(69), "{said:?}");
        assert_eq!(said.err.lines().count(), 1, "{said:?}");
        assert!(said.err.starts_with("leasehold: "), "{said:?}");
    }
    assert!(!place.path("bad").exists());
}

/// Kills the server while there is a holder and a waiter. The holder's command is stopped before its lease ends, and
/// the waiter reports an unavailable store at its wait limit.
pub(crate) fn dies(place: &Place, kill: impl FnOnce()) {
    let holding = holder(place, &["--ttl", "6s", "demo"]);
    let said = File::create(place.path("waiter says")).unwrap();
    let waiting = place.run_saying(&["--wait", "20s", "demo"], "touch bad", said.into());
    // Wait for the waiter's notice.
    place.line("waiter says");
    kill();
    let (holding, waiting) = (holding.end(), waiting.end());
    assert_eq!(holding.code, Some(76), "{holding:?}");
    assert!(holding.err.contains("the lease on \"demo\" was lost"), "{holding:?}");
    assert!(!runs(place.line("pid").parse().unwrap()), "the command is still running");
    assert_eq!(waiting.code, Some(69), "{waiting:?}");
    assert!(!place.path("bad").exists());
}

/// Runs with `--correctness`. Returns the error if the store is rejected, which must happen before the command starts.
pub(crate) fn is_enough_for_correctness(place: &Place) -> Option<String> {
    let said = place.say(&["run", "--correctness", "demo", "--", "touch", "entered"]);
    match said.code {
        Some(0) => {
            assert!(place.path("entered").exists());
            None
        }
        code => {
            assert_eq!(code, Some(78), "{said:?}");
            assert!(!place.path("entered").exists());
            Some(said.err)
        }
    }
}
