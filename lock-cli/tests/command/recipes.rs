//! The options of `run` beyond a plain lock: hold times, readers, slots, multiple locks and reentrancy.

mod python;
mod shell;

use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::command::sandbox::{Running, Sandbox, UNTIL_GO, until};

/// Starts a holder that writes its ID to `file`, and exits once the file `go` exists.
fn held(sandbox: &Sandbox, args: &[&str], file: &str) -> Running {
    let running = sandbox.run(args, &format!("echo $LEASEHOLD_HOLDER > '{file}'; {UNTIL_GO}"));
    sandbox.line(file);
    running
}

#[test]
fn minimum_hold_runs_a_job_once_on_two_hosts() {
    let sandbox = Sandbox::new();
    let start = || sandbox.run(&["--try", "--hold-at-least", "23h", "nightly"], "echo ran >> log");
    let ends = [start(), start()].map(Running::end);
    let mut codes = ends.each_ref().map(|end| end.code);
    codes.sort_unstable();
    assert_eq!((codes, sandbox.read("log").as_str()), ([Some(0), Some(75)], "ran\n"), "{ends:?}");
    let late = start().end();
    assert!(late.code == Some(75) && late.err.contains("; it stays blocked for 22h 5"), "{late:?}");

    let json = sandbox.exec(&["status", "nightly", "--json"]).json();
    assert_eq!((&json["held"], &json["vacant"]), (&false.into(), &true.into()), "{json}");
    assert!(json["remaining_ms"].as_u64().unwrap() > 22 * 3_600_000, "{json}");
    let shown = sandbox.exec(&["status", "nightly"]).out;
    assert!(shown.starts_with("vacant: nobody holds it") && shown.contains("free in    22h 5"), "{shown}");

    assert_eq!(sandbox.exec(&["break", "nightly"]).code, Some(1), "a vacant lock has no holder to evict");
    let freed = sandbox.exec(&["break", "--now", "nightly"]);
    assert_eq!(
        (freed.code, start().end().code),
        (Some(0), Some(0)),
        "the job must run again after `break --now`: {freed:?}"
    );
}

#[test]
fn failed_job_keeps_its_hold_unless_on_failure_is_free() {
    let sandbox = Sandbox::new();
    let start = |name: &str, options: &[&str], script: &str| {
        sandbox.run(&[&["--try", "--hold-at-least", "1h", name], options].concat(), script).end().code
    };
    assert_eq!([start("kept", &[], "exit 3"), start("kept", &[], "true")], [Some(3), Some(75)]);
    let free = ["--on-failure", "free"];
    assert_eq!([start("freed", &free, "exit 3"), start("freed", &free, "true")], [Some(3), Some(0)]);
    assert_eq!(start("freed", &free, "true"), Some(75), "a successful run must keep its hold");
    let missing = sandbox.exec(&["run", "--hold-at-least", "1h", "missing", "--", "/no/such/command"]);
    assert_eq!(
        (missing.code, start("missing", &[], "true")),
        (Some(127), Some(0)),
        "a command that never started must waive the hold: {missing:?}"
    );
}

#[test]
fn readers_run_together_and_a_writer_alone() {
    let sandbox = Sandbox::initialized();
    let readers = ["one", "other"].map(|file| held(&sandbox, &["--read", "data"], file));
    let writer = sandbox.exec(&["run", "--write", "--try", "data", "--", "touch", "bad"]);
    assert_eq!(writer.code, Some(75), "{writer:?}");
    assert!(writer.err.contains(", and 1 other"), "{writer:?}");
    assert_eq!(
        sandbox.exec(&["run", "--try", "data", "--", "touch", "bad"]).code,
        Some(75),
        "readers exclude a plain lock too"
    );

    let json = sandbox.exec(&["status", "data", "--json"]).json();
    let holders = json["holders"].as_array().unwrap();
    let holders: Vec<_> = holders.iter().map(|by| (by["share"].as_str().unwrap(), by["holder"].as_str())).collect();
    let (one, other) = (sandbox.line("one"), sandbox.line("other"));
    assert!(holders.len() == 2 && holders.iter().all(|(share, _)| *share == "read"), "{json}");
    assert!([one, other].iter().all(|id| holders.iter().any(|(_, holder)| *holder == Some(id))), "{json}");
    let listed = sandbox.exec(&["list"]).out;
    assert!(listed.lines().count() == 2 && listed.lines().all(|line| line.contains("\tread\t")), "{listed}");

    let writer = sandbox.run(&["--write", "data"], "test -e go && echo wrote");
    sandbox.go();
    assert_eq!(writer.end().out, "wrote\n");
    assert!(readers.map(Running::end).iter().all(|end| end.code == Some(0)));
    assert!(!sandbox.path("bad").exists());
}

#[test]
fn slots_limit_concurrent_commands() {
    let sandbox = Sandbox::initialized();
    let both = ["one", "other"].map(|file| held(&sandbox, &["--slots", "2", "render"], file));
    let third = ["run", "--try", "--slots", "2", "render", "--", "true"];
    assert_eq!(sandbox.exec(&third).code, Some(75));
    assert_eq!(
        sandbox.exec(&["run", "--try", "render", "--", "true"]).code,
        Some(0),
        "locks and semaphores have separate namespaces"
    );
    let shown = sandbox.exec(&["status", "render"]).out;
    assert_eq!(shown.matches("share      permit of 2").count(), 2, "{shown}");
    sandbox.go();
    assert!(both.map(Running::end).iter().all(|end| end.code == Some(0)));
    assert_eq!(sandbox.exec(&third).code, Some(0));
}

#[test]
fn also_acquires_all_names_or_none() {
    let sandbox = Sandbox::initialized();
    let script = "echo $LEASEHOLD_NAME; \"$LEASEHOLD\" list | cut -f1";
    let result = sandbox.run(&["c", "--also", "a", "--also", "b"], script).end();
    assert_eq!((result.code, result.out.as_str()), (Some(0), "c\na\nb\nc\n"), "{result:?}");

    let holder = held(&sandbox, &["b"], "held");
    let result = sandbox.exec(&["run", "--try", "a", "--also", "b", "--", "true"]);
    assert!(result.code == Some(75) && result.err.contains("\"b\" is held by"), "{result:?}");
    assert_eq!(sandbox.exec(&["list"]).out.lines().count(), 1, "the other locks were not released");
    sandbox.go();
    holder.end();
    // Two processes that list the names in opposite orders do not deadlock.
    let twice =
        "i=0; while test $i -lt 20; do \"$LEASEHOLD\" run -q $1 --also $2 -- true || exit 1; i=$((i + 1)); done";
    let loops = [["a", "b"], ["b", "a"]].map(|[one, other]| {
        Running::spawn(&mut sandbox.leasehold(&[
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
    let sandbox = Sandbox::initialized();
    let gpus = ["gpu-0", "--or", "gpu-1"];
    let script = |file: &str| format!("echo $LEASEHOLD_NAME > {file}; {UNTIL_GO}");
    let both = ["one", "other"].map(|file| sandbox.run(&gpus, &script(file)));
    let mut names = [sandbox.line("one"), sandbox.line("other")];
    names.sort();
    assert_eq!(names, ["gpu-0", "gpu-1"]);
    let third = sandbox.exec(&["run", "--try", "gpu-0", "--or", "gpu-1", "--", "true"]);
    assert_eq!(third.code, Some(75), "{third:?}");
    let waiter = sandbox.run(&gpus, "echo in");
    sandbox.go();
    assert_eq!(waiter.end().out, "in\n");
    assert!(both.map(Running::end).iter().all(|end| end.code == Some(0)));
    assert_eq!(sandbox.exec(&["list"]).out, "", "the other lock was not released");
}

#[test]
fn each_held_name_has_a_fence_token() {
    let sandbox = Sandbox::durable();
    assert_eq!(sandbox.exec(&["run", "b", "--", "true"]).code, Some(0));
    let fence = "\"$LEASEHOLD\" fence run --file f";
    let result = sandbox.run(&["a", "--also", "b"], &format!("{fence} true && {fence} --name b true")).end();
    assert_eq!(result.code, Some(0), "{result:?}");
    let names = sandbox.exec(&["fence", "show", "--file", "f", "--json"]).json()["names"].clone();
    let token = |name: &str| names.as_array().unwrap().iter().find(|n| n["name"] == name).unwrap()["token"].clone();
    assert_eq!((token("a"), token("b")), (1.into(), 2.into()), "{names}");
}

#[test]
fn reader_token_is_not_treated_as_exclusive() {
    let sandbox = Sandbox::durable();
    let fence = "\"$LEASEHOLD\" fence run --file f -- true";
    let early = sandbox.run(&["--read", "data"], &format!("echo > early; {UNTIL_GO}; {fence}"));
    sandbox.line("early");
    // A later reader enters the fence first, which must not exclude the earlier one.
    let result = sandbox.run(&["--read", "data"], &format!("echo \"${{LEASEHOLD_TOKEN-none}}\"; {fence}")).end();
    assert_eq!((result.code, result.out.as_str()), (Some(0), "none\n"), "{result:?}");
    sandbox.go();
    let early = early.end();
    assert_eq!(early.code, Some(0), "{early:?}");

    // After a writer, a reader is stale even with its full sequencer.
    let sequencer = sandbox.run(&["--read", "data"], "echo $LEASEHOLD_SEQUENCER").end().out;
    assert_eq!(sandbox.run(&["--write", "data"], fence).end().code, Some(0));
    let late = sandbox.exec(&["fence", "run", "--file", "f", "--sequencer", sequencer.trim(), "--", "touch", "bad"]);
    assert_eq!(late.code, Some(77), "{late:?}");
    assert!(!sandbox.path("bad").exists());
}

#[test]
fn nested_stores_give_each_fence_the_right_token() {
    let sandbox = Sandbox::durable();
    let new = format!("sqlite:{}?durable=true", sandbox.path("new.db").display());
    let [old_fence, new_fence] = ["old", "new"].map(|fence| format!("\"$LEASEHOLD\" fence run --file {fence}.fence"));
    assert_eq!(sandbox.run(&["ledger"], &format!("{old_fence} true")).end().code, Some(0));
    let both = format!("\"$LEASEHOLD\" run --store {new} ledger -- {old_fence} {new_fence} echo written");
    let both = sandbox.run(&["ledger"], &both).end();
    assert_eq!((both.code, both.out.as_str()), (Some(0), "written\n"), "{both:?}");
    for (fence, store) in [("old.fence", &sandbox.store()), ("new.fence", &new)] {
        let seen = sandbox.exec(&["fence", "show", "--file", fence, "--json"]).json();
        assert_eq!(seen["realm"], sandbox.exec(&["realm", "--store", store]).out.trim(), "{fence}");
    }
    let only = |fence: &str| sandbox.run(&["--store", &new, "ledger"], &format!("{fence} true")).end().code;
    assert_eq!((only(&new_fence), only(&old_fence)), (Some(0), Some(77)));
}

#[test]
fn reentrant_run_uses_the_enclosing_lease() {
    let sandbox = Sandbox::new();
    let inner = "\"$LEASEHOLD\" run --try --reentrant";
    let result = sandbox.run(&["a"], &format!("{inner} a -- sh -c 'echo in $LEASEHOLD_NAME; exit 5'")).end();
    assert_eq!((result.code, result.out.as_str()), (Some(5), "in a\n"), "{result:?}");
    let result = sandbox.run(&["a"], &format!("\"$LEASEHOLD\" run b -- {inner} a echo deeper")).end();
    assert_eq!((result.code, result.out.as_str()), (Some(0), "deeper\n"), "{result:?}");
    assert_eq!(
        sandbox.run(&["a"], "\"$LEASEHOLD\" run --try a true").end().code,
        Some(75),
        "reentrancy needs --reentrant"
    );
    assert_eq!(sandbox.run(&["a"], &format!("{inner} b -- sh -c 'echo $LEASEHOLD_NAME'")).end().out, "b\n");

    // A nested writer would deadlock with the enclosing reader.
    let result = sandbox.run(&["--read", "a"], &format!("{inner} --read a true && {inner} a true")).end();
    assert_eq!(result.code, Some(64), "{result:?}");
    assert!(result.err.contains("holds \"a\" as \"read\", which is weaker than \"lock\""), "{result:?}");

    // An evicted holder no longer counts, although its variables are still set.
    let script = format!("trap '' TERM; \"$LEASEHOLD\" break --now a > broken; {inner} a echo again");
    let result = sandbox.run(&["--ttl", "1h", "a"], &script).end();
    assert_eq!(result.out, "again\n", "{result:?}");
}

#[test]
fn at_most_stops_the_command() {
    let sandbox = Sandbox::new();
    let began = Instant::now();
    let result = sandbox.run(&["--at-most", "4s", "demo"], "exec sleep 600").end();
    assert_eq!(result.code, Some(76), "{result:?}");
    assert_eq!(result.err, "leasehold: the command was stopped after reaching the --at-most limit of 4s\n");
    assert!(began.elapsed() >= Duration::from_secs(2), "the command was stopped too early");
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}

#[test]
fn lock_delay_applies_after_a_crash() {
    let sandbox = Sandbox::new();
    let args = ["--ttl", "3s", "--lock-delay", "3s", "demo"];
    assert_eq!(sandbox.run(&args, "true").end().code, Some(0));
    let holder = held(&sandbox, &args, "held");
    holder.signal(Signal::KILL);
    let killed = Instant::now();
    let next = sandbox.run(&["demo"], "true").end();
    assert_eq!(next.code, Some(0), "{next:?}");
    assert!(killed.elapsed() >= Duration::from_secs(3), "it was free after {:?}", killed.elapsed());
}

#[test]
fn evicting_one_reader_keeps_the_others() {
    let sandbox = Sandbox::initialized();
    let [one, other] = ["one", "other"].map(|file| held(&sandbox, &["--ttl", "6s", "--read", "data"], file));
    let refused = sandbox.exec(&["break", "data"]);
    assert_eq!(refused.code, Some(1), "{refused:?}");
    for expected in [&sandbox.line("one"), &sandbox.line("other"), "has 2 holders", "--holder"] {
        assert!(refused.err.contains(expected), "{expected}: {refused:?}");
    }
    let broken = sandbox.exec(&["break", "data", "--now", "--holder", &sandbox.line("one")]);
    assert_eq!(broken.code, Some(0), "{broken:?}");
    assert!(broken.out.contains("\"data\" is held by"), "{broken:?}");
    assert_eq!(one.end().code, Some(76), "the evicted holder did not stop");
    let json = sandbox.exec(&["status", "data", "--json"]).json();
    assert_eq!(
        (&json["holder"], json["holders"].as_array().unwrap().len()),
        (&sandbox.line("other").into(), 1),
        "{json}"
    );
    sandbox.go();
    assert_eq!(other.end().code, Some(0));
}

#[test]
fn waiters_are_served_after_the_release() {
    let sandbox = Sandbox::initialized();
    let holder = held(&sandbox, &["data"], "held");
    let readers = ["one", "other"].map(|file| sandbox.run(&["--read", "data"], &format!("echo > {file}")));
    until("two waiters", || sandbox.exec(&["status", "--json", "data"]).json()["waiters"].get(1).cloned());
    assert!(!sandbox.path("one").exists() && !sandbox.path("other").exists());
    sandbox.go();
    assert_eq!(holder.end().code, Some(0));
    assert!(readers.map(Running::end).iter().all(|end| end.code == Some(0)));
    until("both readers", || (sandbox.path("one").exists() && sandbox.path("other").exists()).then_some(()));
}
