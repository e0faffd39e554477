//! The options of `run` beyond a plain lock: hold times, readers, slots, multiple locks and reentrancy.

use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::place::{Place, Running, UNTIL_GO, until};

/// Starts a holder that writes its ID to `file`, and exits once the file `go` exists.
fn held(place: &Place, args: &[&str], file: &str) -> Running {
    let running = place.run(args, &format!("echo $LEASEHOLD_HOLDER > '{file}'; {UNTIL_GO}"));
    place.line(file);
    running
}

#[test]
fn minimum_hold_runs_a_job_once_on_two_hosts() {
    let place = Place::new();
    let start = || place.run(&["--try", "--hold-at-least", "23h", "nightly"], "echo ran >> log");
    let ends = [start(), start()].map(Running::end);
    let mut codes = ends.each_ref().map(|end| end.code);
    codes.sort_unstable();
    assert_eq!((codes, place.read("log").as_str()), ([Some(0), Some(75)], "ran\n"), "{ends:?}");
    let late = start().end();
    assert!(late.code == Some(75) && late.err.contains("; it stays blocked for 22h 5"), "{late:?}");

    let json = place.say(&["status", "nightly", "--json"]).json();
    assert_eq!((&json["held"], &json["vacant"]), (&false.into(), &true.into()), "{json}");
    assert!(json["remaining_ms"].as_u64().unwrap() > 22 * 3_600_000, "{json}");
    let shown = place.say(&["status", "nightly"]).out;
    assert!(shown.starts_with("vacant: nobody holds it") && shown.contains("free in    22h 5"), "{shown}");

    assert_eq!(place.say(&["break", "nightly"]).code, Some(1), "a vacant lock has no holder to evict");
    let freed = place.say(&["break", "--now", "nightly"]);
    assert_eq!((freed.code, start().end().code), (Some(0), Some(0)), "the job must run again after `break --now`: {freed:?}");
}

#[test]
fn failed_job_keeps_its_hold_unless_on_failure_is_free() {
    let place = Place::new();
    let start = |name: &str, options: &[&str], script: &str| {
        place.run(&[&["--try", "--hold-at-least", "1h", name], options].concat(), script).end().code
    };
    assert_eq!([start("kept", &[], "exit 3"), start("kept", &[], "true")], [Some(3), Some(75)]);
    let free = ["--on-failure", "free"];
    assert_eq!([start("freed", &free, "exit 3"), start("freed", &free, "true")], [Some(3), Some(0)]);
    assert_eq!(start("freed", &free, "true"), Some(75), "a successful run must keep its hold");
    let missing = place.say(&["run", "--hold-at-least", "1h", "missing", "--", "/no/such/command"]);
    assert_eq!((missing.code, start("missing", &[], "true")), (Some(127), Some(0)), "a command that never started must waive the hold: {missing:?}");
}

#[test]
fn readers_run_together_and_a_writer_alone() {
    let place = Place::used();
    let readers = ["one", "other"].map(|file| held(&place, &["--read", "data"], file));
    let writer = place.say(&["run", "--write", "--try", "data", "--", "touch", "bad"]);
    assert_eq!(writer.code, Some(75), "{writer:?}");
    assert!(writer.err.contains(", and 1 other"), "{writer:?}");
    assert_eq!(
        place.say(&["run", "--try", "data", "--", "touch", "bad"]).code,
        Some(75),
        "readers exclude a plain lock too"
    );

    let json = place.say(&["status", "data", "--json"]).json();
    let holders = json["holders"].as_array().unwrap();
    let holders: Vec<_> = holders.iter().map(|by| (by["share"].as_str().unwrap(), by["holder"].as_str())).collect();
    let (one, other) = (place.line("one"), place.line("other"));
    assert!(holders.len() == 2 && holders.iter().all(|(share, _)| *share == "read"), "{json}");
    assert!([one, other].iter().all(|id| holders.iter().any(|(_, holder)| *holder == Some(id))), "{json}");
    let listed = place.say(&["list"]).out;
    assert!(listed.lines().count() == 2 && listed.lines().all(|line| line.contains("\tread\t")), "{listed}");

    let writer = place.run(&["--write", "data"], "test -e go && echo wrote");
    place.go();
    assert_eq!(writer.end().out, "wrote\n");
    assert!(readers.map(Running::end).iter().all(|end| end.code == Some(0)));
    assert!(!place.path("bad").exists());
}

#[test]
fn slots_limit_concurrent_commands() {
    let place = Place::used();
    let both = ["one", "other"].map(|file| held(&place, &["--slots", "2", "render"], file));
    let third = ["run", "--try", "--slots", "2", "render", "--", "true"];
    assert_eq!(place.say(&third).code, Some(75));
    assert_eq!(
        place.say(&["run", "--try", "render", "--", "true"]).code,
        Some(0),
        "locks and semaphores have separate namespaces"
    );
    let shown = place.say(&["status", "render"]).out;
    assert_eq!(shown.matches("share      permit of 2").count(), 2, "{shown}");
    place.go();
    assert!(both.map(Running::end).iter().all(|end| end.code == Some(0)));
    assert_eq!(place.say(&third).code, Some(0));
}

#[test]
fn also_acquires_all_names_or_none() {
    let place = Place::used();
    let script = "echo $LEASEHOLD_NAME; \"$LEASEHOLD\" list | cut -f1";
    let said = place.run(&["c", "--also", "a", "--also", "b"], script).end();
    assert_eq!((said.code, said.out.as_str()), (Some(0), "c\na\nb\nc\n"), "{said:?}");

    let holder = held(&place, &["b"], "held");
    let said = place.say(&["run", "--try", "a", "--also", "b", "--", "true"]);
    assert!(said.code == Some(75) && said.err.contains("\"b\" is held by"), "{said:?}");
    assert_eq!(place.say(&["list"]).out.lines().count(), 1, "the other locks were not released");
    place.go();
    holder.end();
    // Two processes that list the names in opposite orders do not deadlock.
    let twice =
        "i=0; while test $i -lt 20; do \"$LEASEHOLD\" run -q $1 --also $2 -- true || exit 1; i=$((i + 1)); done";
    let loops = [["a", "b"], ["b", "a"]].map(|[one, other]| {
        Running::begin(&mut place.leasehold(&[
            "run",
            &format!("loop {one}"),
            "--",
            "sh",
            "-c",
            twice,
            "sh",
            one,
            other,
        ]))
    });
    assert!(loops.map(Running::end).iter().all(|end| end.code == Some(0)));
}

#[test]
fn or_acquires_one_lock_and_exports_its_name() {
    let place = Place::used();
    let gpus = ["gpu-0", "--or", "gpu-1"];
    let script = |file: &str| format!("echo $LEASEHOLD_NAME > {file}; {UNTIL_GO}");
    let both = ["one", "other"].map(|file| place.run(&gpus, &script(file)));
    let mut names = [place.line("one"), place.line("other")];
    names.sort();
    assert_eq!(names, ["gpu-0", "gpu-1"]);
    let third = place.say(&["run", "--try", "gpu-0", "--or", "gpu-1", "--", "true"]);
    assert_eq!(third.code, Some(75), "{third:?}");
    let waiter = place.run(&gpus, "echo in");
    place.go();
    assert_eq!(waiter.end().out, "in\n");
    assert!(both.map(Running::end).iter().all(|end| end.code == Some(0)));
    assert_eq!(place.say(&["list"]).out, "", "the other lock was not released");
}

#[test]
fn each_held_name_has_a_fence_token() {
    let place = Place::new();
    assert_eq!(place.say(&["run", "b", "--", "true"]).code, Some(0));
    let fence = "\"$LEASEHOLD\" fence run --file f";
    let said = place.run(&["a", "--also", "b"], &format!("{fence} true && {fence} --name b true")).end();
    assert_eq!(said.code, Some(0), "{said:?}");
    let names = place.say(&["fence", "show", "--file", "f", "--json"]).json()["names"].clone();
    let token = |name: &str| names.as_array().unwrap().iter().find(|n| n["name"] == name).unwrap()["token"].clone();
    assert_eq!((token("a"), token("b")), (1.into(), 2.into()), "{names}");
}

#[test]
fn reader_token_is_not_treated_as_exclusive() {
    let place = Place::new();
    let fence = "\"$LEASEHOLD\" fence run --file f -- true";
    let early = place.run(&["--read", "data"], &format!("echo > early; {UNTIL_GO}; {fence}"));
    place.line("early");
    // A later reader enters the fence first, which must not exclude the earlier one.
    let said = place.run(&["--read", "data"], &format!("echo \"${{LEASEHOLD_TOKEN-none}}\"; {fence}")).end();
    assert_eq!((said.code, said.out.as_str()), (Some(0), "none\n"), "{said:?}");
    place.go();
    let early = early.end();
    assert_eq!(early.code, Some(0), "{early:?}");

    // After a writer, a reader is stale even with its full sequencer.
    let proof = place.run(&["--read", "data"], "echo $LEASEHOLD_SEQUENCER").end().out;
    assert_eq!(place.run(&["--write", "data"], fence).end().code, Some(0));
    let late = place.say(&["fence", "run", "--file", "f", "--sequencer", proof.trim(), "--", "touch", "bad"]);
    assert_eq!(late.code, Some(77), "{late:?}");
    assert!(!place.path("bad").exists());
}

#[test]
fn nested_stores_give_each_fence_the_right_token() {
    let place = Place::new();
    let new = format!("sqlite:{}", place.path("new.db").display());
    let [old_fence, new_fence] = ["old", "new"].map(|fence| format!("\"$LEASEHOLD\" fence run --file {fence}.fence"));
    assert_eq!(place.run(&["ledger"], &format!("{old_fence} true")).end().code, Some(0));
    let both = format!("\"$LEASEHOLD\" run --store {new} ledger -- {old_fence} {new_fence} echo written");
    let both = place.run(&["ledger"], &both).end();
    assert_eq!((both.code, both.out.as_str()), (Some(0), "written\n"), "{both:?}");
    for (fence, store) in [("old.fence", &place.store()), ("new.fence", &new)] {
        let seen = place.say(&["fence", "show", "--file", fence, "--json"]).json();
        assert_eq!(seen["realm"], place.say(&["realm", "--store", store]).out.trim(), "{fence}");
    }
    let only = |fence: &str| place.run(&["--store", &new, "ledger"], &format!("{fence} true")).end().code;
    assert_eq!((only(&new_fence), only(&old_fence)), (Some(0), Some(77)));
}

#[test]
fn reentrant_run_uses_the_enclosing_lease() {
    let place = Place::new();
    let inner = "\"$LEASEHOLD\" run --try --reentrant";
    let said = place.run(&["a"], &format!("{inner} a -- sh -c 'echo in $LEASEHOLD_NAME; exit 5'")).end();
    assert_eq!((said.code, said.out.as_str()), (Some(5), "in a\n"), "{said:?}");
    let said = place.run(&["a"], &format!("\"$LEASEHOLD\" run b -- {inner} a echo deeper")).end();
    assert_eq!((said.code, said.out.as_str()), (Some(0), "deeper\n"), "{said:?}");
    assert_eq!(
        place.run(&["a"], "\"$LEASEHOLD\" run --try a true").end().code,
        Some(75),
        "reentrancy needs --reentrant"
    );
    assert_eq!(place.run(&["a"], &format!("{inner} b -- sh -c 'echo $LEASEHOLD_NAME'")).end().out, "b\n");

    // A nested writer would deadlock with the enclosing reader.
    let said = place.run(&["--read", "a"], &format!("{inner} --read a true && {inner} a true")).end();
    assert_eq!(said.code, Some(64), "{said:?}");
    assert!(said.err.contains("holds \"a\" as \"read\", which is weaker than \"lock\""), "{said:?}");

    // An evicted holder no longer counts, although its variables are still set.
    let script = format!("trap '' TERM; \"$LEASEHOLD\" break --now a > broken; {inner} a echo again");
    let said = place.run(&["--ttl", "1h", "a"], &script).end();
    assert_eq!(said.out, "again\n", "{said:?}");
}

#[test]
fn at_most_stops_the_command() {
    let place = Place::new();
    let began = Instant::now();
    let said = place.run(&["--at-most", "4s", "demo"], "exec sleep 600").end();
    assert_eq!(said.code, Some(76), "{said:?}");
    assert_eq!(said.err, "leasehold: the command was stopped after reaching the --at-most limit of 4s\n");
    assert!(began.elapsed() >= Duration::from_secs(2), "the command was stopped too early");
    assert_eq!(place.say(&["status", "demo"]).out, "free\n");
}

#[test]
fn lock_delay_applies_after_a_crash() {
    let place = Place::new();
    let args = ["--ttl", "3s", "--lock-delay", "3s", "demo"];
    assert_eq!(place.run(&args, "true").end().code, Some(0));
    let holder = held(&place, &args, "held");
    holder.signal(Signal::KILL);
    let killed = Instant::now();
    let next = place.run(&["demo"], "true").end();
    assert_eq!(next.code, Some(0), "{next:?}");
    assert!(killed.elapsed() >= Duration::from_secs(3), "it was free after {:?}", killed.elapsed());
}

#[test]
fn evicting_one_reader_keeps_the_others() {
    let place = Place::used();
    let [one, other] = ["one", "other"].map(|file| held(&place, &["--ttl", "6s", "--read", "data"], file));
    let refused = place.say(&["break", "data"]);
    assert_eq!(refused.code, Some(1), "{refused:?}");
    for says in [&place.line("one"), &place.line("other"), "has 2 holders", "--holder"] {
        assert!(refused.err.contains(says), "{says}: {refused:?}");
    }
    let broken = place.say(&["break", "data", "--now", "--holder", &place.line("one")]);
    assert_eq!(broken.code, Some(0), "{broken:?}");
    assert!(broken.out.contains("\"data\" is held by"), "{broken:?}");
    assert_eq!(one.end().code, Some(76), "the evicted holder did not stop");
    let json = place.say(&["status", "data", "--json"]).json();
    assert_eq!(
        (&json["holder"], json["holders"].as_array().unwrap().len()),
        (&place.line("other").into(), 1),
        "{json}"
    );
    place.go();
    assert_eq!(other.end().code, Some(0));
}

#[test]
fn waiters_are_served_after_the_release() {
    let place = Place::used();
    let holder = held(&place, &["data"], "held");
    let readers = ["one", "other"].map(|file| place.run(&["--read", "data"], &format!("echo > {file}")));
    until("two waiters", || place.say(&["status", "--json", "data"]).json()["waiters"].get(1).cloned());
    assert!(!place.path("one").exists() && !place.path("other").exists());
    place.go();
    assert_eq!(holder.end().code, Some(0));
    assert!(readers.map(Running::end).iter().all(|end| end.code == Some(0)));
    until("both readers", || (place.path("one").exists() && place.path("other").exists()).then_some(()));
}
