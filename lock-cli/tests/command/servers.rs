//! Checks shared by all stores that have a server.

use std::fs::File;

use crate::command::sandbox::{Running, Sandbox, is_running};

/// Starts a holder that writes its process ID, token and holder ID, and waits for the file `go`.
fn holder(sandbox: &Sandbox, args: &[&str]) -> Running {
    let script = "echo $$ > pid; echo $LEASEHOLD_TOKEN > token; echo $LEASEHOLD_HOLDER > held
        while ! test -e go; do sleep 0.02; done";
    let running = sandbox.run(args, script);
    sandbox.line("held");
    running
}

/// Checks mutual exclusion: a try fails, a waiter is served next, and tokens increase.
pub(crate) fn exclude(sandbox: &Sandbox) {
    let first = holder(sandbox, &["--ttl", "60s", "--info", "nightly build", "demo"]);
    for args in
        [&["run", "--try", "demo", "--", "touch", "bad"][..], &["run", "--wait", "200ms", "demo", "--", "touch", "bad"]]
    {
        let result = sandbox.exec(args);
        assert_eq!(result.code, Some(75), "{result:?}");
        let last = result.err.lines().last().unwrap();
        assert!(last.starts_with("leasehold: \"demo\" is held by ") && last.contains("(nightly build)"), "{result:?}");
    }
    let other = sandbox.exec(&["run", "--try", "other", "--", "echo", "entered"]);
    assert_eq!((other.code, other.out.as_str()), (Some(0), "entered\n"), "{other:?}");

    let second = sandbox.run(&["--ttl", "60s", "demo"], "echo $LEASEHOLD_TOKEN; exit 3");
    std::fs::write(sandbox.path("go"), "").unwrap();
    let (first, second) = (first.end(), second.end());
    assert_eq!((first.code, second.code), (Some(0), Some(3)), "{first:?} {second:?}");
    assert!(second.out.trim().parse::<f64>().unwrap() > sandbox.last_number("token"));
    assert!(!sandbox.path("bad").exists());
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}

/// Checks read locks, semaphores, minimum holds and elections.
pub(crate) fn share(sandbox: &Sandbox) {
    let tries = |options: &[&str]| sandbox.exec(&[&["run", "--try"][..], options, &["--", "true"]].concat()).code;
    let reader = holder(sandbox, &["--read", "data"]);
    assert_eq!([tries(&["--read", "data"]), tries(&["--write", "data"]), tries(&["data"])], [0, 75, 75].map(Some));
    std::fs::write(sandbox.path("go"), "").unwrap();
    assert_eq!((reader.end().code, tries(&["--write", "data"])), (Some(0), Some(0)));

    let script = "\"$LEASEHOLD\" run --try --slots 2 pool -- \"$LEASEHOLD\" run --try --slots 2 pool true";
    let slots = sandbox.run(&["--slots", "2", "pool"], script).end();
    assert_eq!(
        (slots.code, tries(&["--slots", "2", "pool"])),
        (Some(75), Some(0)),
        "expected exactly two slots: {slots:?}"
    );

    let job = ["--hold-at-least", "1h", "job"];
    let first = sandbox.exec(&[&["run", "--try"][..], &job, &["true"]].concat());
    assert_eq!(
        (first.code, first.err.as_str(), tries(&job)),
        (Some(0), "", Some(75)),
        "expected a silent run that keeps its hold"
    );

    let script = "\"$LEASEHOLD\" leader scheduler; exit 3";
    let leader = sandbox.exec(&["elect", "--value", "10.0.0.7", "scheduler", "--", "sh", "-c", script]);
    assert_eq!((leader.code, leader.out.as_str()), (Some(3), "10.0.0.7\n"), "{leader:?}");
    assert_eq!(sandbox.exec(&["leader", "scheduler"]).code, Some(1), "the leader did not resign");
}

/// Checks `status`, `list` and `break`.
pub(crate) fn show_and_break(sandbox: &Sandbox) {
    let running = holder(sandbox, &["--ttl", "12s", "--info", "a job", "demo/1"]);
    let json = sandbox.exec(&["status", "demo/1", "--json"]).json();
    assert_eq!((&json["held"], &json["info"]), (&true.into(), &"a job".into()), "{json}");
    assert_eq!(json["holder"], sandbox.line("held"));
    assert_eq!(json["realm"], sandbox.exec(&["realm"]).out.trim());
    let listed = sandbox.exec(&["list", "--json"]).json();
    assert_eq!((listed[0]["name"].as_str(), listed.as_array().unwrap().len()), (Some("demo/1"), 1), "{listed}");

    let result = sandbox.exec(&["break", "--now", "demo/1"]);
    assert_eq!(result.code, Some(0), "{result:?}");
    let next = sandbox.exec(&["run", "--try", "demo/1", "--", "sh", "-c", "echo $LEASEHOLD_TOKEN"]);
    assert_eq!(next.code, Some(0), "{next:?}");
    assert!(next.out.trim().parse::<f64>().unwrap() > sandbox.last_number("token"));
    // The holder notices at its next renewal.
    let evicted = running.end();
    assert_eq!(evicted.code, Some(76), "{evicted:?}");
    assert_eq!(sandbox.exec(&["list"]).out, "");
}

/// Checks the errors for a URL at which nothing listens.
pub(crate) fn check_unreachable(url: String) {
    let sandbox = Sandbox::at(url);
    for args in [&["run", "demo", "--", "touch", "bad"][..], &["status", "demo"], &["list"], &["prune"]] {
        let result = sandbox.exec(args);
        assert_eq!(result.code, Some(69), "{result:?}");
        assert_eq!(result.err.lines().count(), 1, "{result:?}");
        assert!(result.err.starts_with("leasehold: "), "{result:?}");
    }
    assert!(!sandbox.path("bad").exists());
}

/// Kills the server while there is a holder and a waiter. The holder's command is stopped before its lease ends, and
/// the waiter reports an unavailable store at its wait limit.
pub(crate) fn check_crash(sandbox: &Sandbox, kill: impl FnOnce()) {
    let holding = holder(sandbox, &["--ttl", "6s", "demo"]);
    let log = File::create(sandbox.path("waiter.log")).unwrap();
    let waiting = sandbox.run_with_stderr(&["--wait", "20s", "demo"], "touch bad", log.into());
    // Wait for the waiter's notice.
    sandbox.line("waiter.log");
    kill();
    let (holding, waiting) = (holding.end(), waiting.end());
    assert_eq!(holding.code, Some(76), "{holding:?}");
    assert!(holding.err.contains("the lease on \"demo\" was lost"), "{holding:?}");
    assert!(!is_running(sandbox.line("pid").parse().unwrap()), "the command is still running");
    assert_eq!(waiting.code, Some(69), "{waiting:?}");
    assert!(!sandbox.path("bad").exists());
}

/// Runs with `--correctness`. Returns the error if the store is rejected, which must happen before the command starts.
pub(crate) fn correctness_error(sandbox: &Sandbox) -> Option<String> {
    let result = sandbox.exec(&["run", "--correctness", "demo", "--", "touch", "entered"]);
    match result.code {
        Some(0) => {
            assert!(sandbox.path("entered").exists());
            None
        }
        code => {
            assert_eq!(code, Some(78), "{result:?}");
            assert!(!sandbox.path("entered").exists());
            Some(result.err)
        }
    }
}
