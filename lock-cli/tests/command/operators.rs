//! The administrative commands.

use rustix::process::Signal;

use crate::command::sandbox::{Running, Sandbox};

fn holder(sandbox: &Sandbox, name: &str) -> Running {
    let file = format!("held {name}");
    let running = sandbox
        .run(&["--ttl", "1h", "--info", "a job", name], &format!("echo $LEASEHOLD_HOLDER > '{file}'; exec sleep 600"));
    sandbox.line(&file);
    running
}

#[test]
fn status_shows_who_holds_a_lock() {
    let sandbox = Sandbox::initialized();
    let free = sandbox.exec(&["status", "demo"]);
    assert_eq!((free.code, free.out.as_str()), (Some(0), "free\n"));
    assert_eq!(sandbox.exec(&["status", "demo", "--json"]).json()["held"], false);

    let running = holder(&sandbox, "demo");
    let held = sandbox.exec(&["status", "demo"]);
    assert_eq!(held.code, Some(0));
    assert!(held.out.contains(&format!("pid {} (a job)", running.pid())), "{held:?}");
    let json = sandbox.exec(&["status", "demo", "--json"]).json();
    assert_eq!(json["holder"], sandbox.line("held demo"));
    assert_eq!(
        (&json["held"], &json["vacant"], &json["info"], &json["name"]),
        (&true.into(), &false.into(), &"a job".into(), &"demo".into())
    );
    assert_eq!(json["pid"], running.pid().as_raw_nonzero().get());
    assert_eq!(json["realm"], sandbox.exec(&["realm"]).out.trim());
    for number in ["token", "held_for_ms", "remaining_ms"] {
        assert!(json[number].is_u64(), "{number}: {json}");
    }
    running.signal(Signal::TERM);
    running.end();
}

#[test]
fn list_shows_all_held_locks_in_order() {
    let sandbox = Sandbox::initialized();
    assert_eq!(sandbox.exec(&["list"]).out, "");
    assert_eq!(sandbox.exec(&["list", "--json"]).json(), serde_json::json!([]));
    let names = ["a", "b/%2F", "ü 1"];
    let running: Vec<_> = ["ü 1", "a", "b/%2F"]
        .iter()
        .enumerate()
        .map(|(at, name)| {
            let held = sandbox.run(&["--ttl", "1h", name], &format!("echo > held{at}; exec sleep 600"));
            sandbox.line(&format!("held{at}"));
            held
        })
        .collect();
    let listed = sandbox.exec(&["list"]);
    let first: Vec<_> = listed.out.lines().map(|line| line.split('\t').next().unwrap()).collect();
    assert_eq!(first, names);
    let json = sandbox.exec(&["list", "--json"]).json();
    let first: Vec<_> = json.as_array().unwrap().iter().map(|lock| lock["name"].as_str().unwrap()).collect();
    assert_eq!(first, names);
    for each in running {
        each.signal(Signal::TERM);
        each.end();
    }
}

#[test]
fn break_evicts_the_given_holder_and_reports_the_result() {
    let sandbox = Sandbox::initialized();
    let nothing = sandbox.exec(&["break", "demo"]);
    assert_eq!(nothing.code, Some(1));
    assert!(nothing.err.contains("there is nothing to break"), "{nothing:?}");

    let running = holder(&sandbox, "demo");
    let other = sandbox.exec(&["break", "demo", "--holder", "00000000000000000000000000000001"]);
    assert_eq!(other.code, Some(1));
    assert!(other.err.contains("not by the given holder"), "{other:?}");
    assert_eq!(sandbox.exec(&["status", "demo", "--json"]).json()["held"], true);

    let broken = sandbox.exec(&["break", "demo", "--holder", &sandbox.line("held demo")]);
    assert_eq!(broken.code, Some(0), "{broken:?}");
    for expected in [&format!("evicted {}", ""), "(a job)", "becomes free in", "the token x.2.sqlite:"] {
        assert!(broken.out.contains(expected), "{expected}: {broken:?}");
    }
    let revoked = sandbox.exec(&["status", "demo", "--json"]).json();
    assert_eq!((&revoked["held"], &revoked["vacant"]), (&false.into(), &true.into()));
    let again = sandbox.exec(&["break", "demo"]);
    assert_eq!(again.code, Some(1), "{again:?}");
    assert!(again.err.contains("already vacant"), "{again:?}");
    assert_eq!(
        sandbox.exec(&["run", "--try", "demo", "--", "true"]).code,
        Some(75),
        "a revoked lock must stay blocked"
    );
    running.signal(Signal::TERM);
    running.end();
}

#[test]
fn stores_lists_the_guarantees() {
    let sandbox = Sandbox::new();
    let shown = sandbox.exec(&["stores"]);
    assert_eq!(shown.code, Some(0));
    for expected in ["SURVIVES", "SQLITE", "MEMORY", "power loss", "for correctness", "for example sqlite:"] {
        assert!(shown.out.contains(expected), "{expected}: {shown:?}");
    }
    let json = sandbox.exec(&["stores", "--json"]).json();
    let kind =
        |scheme: &str| json.as_array().unwrap().iter().find(|kind| kind["schemes"][0] == scheme).unwrap().clone();
    assert_eq!((&kind("sqlite")["for_correctness"], &kind("memory")["for_correctness"]), (&true.into(), &false.into()));
    assert_eq!(kind("sqlite")["compiled_in"], true);
    assert!(kind("sqlite")["at_best"]["records_survive"].is_array());
}

#[test]
fn realm_new_starts_a_new_realm() {
    let sandbox = Sandbox::initialized();
    let before = sandbox.exec(&["realm"]).out;
    assert_eq!(sandbox.exec(&["realm"]).out, before);
    let new = sandbox.exec(&["realm", "--new", "--json"]).json();
    assert_eq!(new["before"], before.trim());
    assert_ne!(new["realm"], new["before"]);
    assert_eq!(sandbox.exec(&["realm", "--json"]).json()["realm"], new["realm"]);
}

#[test]
fn mistyped_path_is_reported_and_creates_no_file() {
    let sandbox = Sandbox::new();
    let url = format!("sqlite:{}", sandbox.path("lokcs.db").display());
    for args in [&["status", "demo"][..], &["list"], &["break", "demo"], &["break", "--now", "demo"], &["realm"]] {
        let result = sandbox.exec(&[args, &["--store", &url]].concat());
        assert_eq!((result.code, result.out.as_str()), (Some(78), ""), "{result:?}");
        assert!(result.err.contains("lokcs.db does not exist") && result.err.lines().count() == 1, "{result:?}");
    }
    assert_eq!(std::fs::read_dir(sandbox.path("")).unwrap().count(), 0);
}

#[test]
fn control_characters_in_holder_info_are_escaped() {
    let sandbox = Sandbox::new();
    let running = sandbox.run(&["--info", "a\x1b[2J\u{202e}b", "demo"], "echo > held; exec sleep 600");
    sandbox.line("held");
    for args in [&["status", "demo"][..], &["list"], &["status", "demo", "--json"], &["break", "demo"]] {
        let result = sandbox.exec(args);
        assert!(!result.out.contains('\x1b'), "{result:?}");
        assert!(args.contains(&"--json") || !result.out.contains('\u{202e}'), "{result:?}");
    }
    running.signal(Signal::TERM);
    running.end();
}
