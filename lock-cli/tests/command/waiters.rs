//! How the command reports and evicts waiters.

use serde_json::Value;

use crate::command::sandbox::{Running, Sandbox, UNTIL_GO, until};

/// The queue entries of this name last for a minute, so that a suspended waiter keeps its place.
const NAME: &str = "leasehold-test-long-entries";

fn hold(sandbox: &Sandbox, share: &[&str], name: &str) -> Running {
    let args = [share, &["--ttl", "5m", "--info", "the holder", name]].concat();
    let holder = sandbox.run(&args, &format!("echo > held; {UNTIL_GO}"));
    sandbox.line("held");
    holder
}

/// Waits until this name has a waiter, and returns it.
fn waiter(sandbox: &Sandbox, name: &str) -> Value {
    until("a waiter", || sandbox.exec(&["status", "--json", name]).json()["waiters"].get(0).cloned())
}

fn assert_reserved(sandbox: &Sandbox, args: &[&str]) {
    let result = sandbox.exec(args);
    let last = result.err.lines().last().unwrap_or_default();
    let is_named = last.contains(&format!("\"{NAME}\" is reserved for ")) && last.contains("(the waiter)");
    assert!(result.code == Some(75) && is_named && !result.err.contains("held by"), "{args:?}: {result:?}");
}

#[test]
fn refusal_by_a_free_lock_names_its_waiter() {
    let sandbox = Sandbox::initialized();
    let holder = hold(&sandbox, &[], NAME);
    let first = sandbox.run(&["--info", "the waiter", NAME], "true");
    waiter(&sandbox, NAME);
    // The waiter must not be suspended inside a write, which would block the file.
    let blocker = sandbox.block_store();
    first.suspend();
    drop(blocker);
    sandbox.go();
    holder.end();
    for args in [
        &["run", "--try", NAME, "true"][..],
        &["run", "--wait", "0s", NAME, "true"],
        &["run", "--try", "free", "--also", NAME, "true"],
        &["run", "--wait", "0s", NAME, "--also", "other", "true"],
        &["run", "--try", "--once-for", "today", NAME, "true"],
        &["acquire", "--ttl", "1m", "--wait", "0s", NAME],
        &["elect", "--wait", "0s", NAME, "true"],
    ] {
        assert_reserved(&sandbox, args);
    }
}

#[test]
fn refused_share_names_the_waiter_not_the_holder() {
    for (shared, exclusive) in [(&["--read"][..], &["--write"][..]), (&["--slots", "4"], &["--slots", "1"])] {
        let sandbox = Sandbox::initialized();
        let _holder = hold(&sandbox, shared, NAME);
        let _first = sandbox.run(&[exclusive, &["--info", "the waiter", NAME]].concat(), "true");
        waiter(&sandbox, NAME);
        for limit in [&["--try"][..], &["--wait", "100ms"]] {
            assert_reserved(&sandbox, &[&["run"], shared, limit, &[NAME, "true"]].concat());
        }
        let log = std::fs::File::create(sandbox.path("log")).unwrap();
        let _late = sandbox.run_with_stderr(&[shared, &[NAME]].concat(), "true", log.into());
        assert!(sandbox.line("log").contains(": reserved for "), "{}", sandbox.read("log"));
    }
}

#[test]
fn status_and_list_show_waiters() {
    let sandbox = Sandbox::initialized();
    let _holder = hold(&sandbox, &[], NAME);
    let _first = sandbox.run(&[NAME], "true");
    let first = waiter(&sandbox, NAME);
    assert!(first["held"] == false && first["waiting_for_ms"].is_u64(), "{first}");
    let status = sandbox.exec(&["status", NAME]);
    let id = first["holder"].as_str().unwrap();
    assert!(status.out.lines().any(|line| line.starts_with("waiting    ") && line.ends_with(id)), "{status:?}");
    let listed = sandbox.exec(&["list", "--json"]).json();
    assert!(listed[0]["waiters"][0]["holder"] == id && listed[0]["waiting_for_ms"].is_null(), "{listed}");
    let piped = sandbox.exec(&["list"]);
    assert_eq!((piped.out.lines().count(), piped.out.split('\t').count()), (1, 6), "{piped:?}");
}

#[test]
fn list_gives_the_queue_of_a_semaphore_once() {
    let sandbox = Sandbox::initialized();
    let _lock = hold(&sandbox, &[], NAME);
    let _permits = ["first", "second"].map(|file| {
        let holder = sandbox.run(&["--slots", "2", "--ttl", "5m", NAME], &format!("echo > {file}; {UNTIL_GO}"));
        sandbox.line(file);
        holder
    });
    let _waiter = sandbox.run(&["--slots", "2", NAME], "true");
    waiter(&sandbox, NAME);
    let listed = sandbox.exec(&["list", "--json"]).json();
    let queue =
        |row: &Value| format!("{} {}", row["share"].as_str().unwrap(), row["waiters"].as_array().unwrap().len());
    let queues: Vec<_> = listed.as_array().unwrap().iter().map(queue).collect();
    assert_eq!(queues, ["lock 0", "permit 1", "permit 0"]);
}

#[test]
fn evicted_waiters_end_without_running_their_command() {
    let sandbox = Sandbox::initialized();
    crate::command::schedules::make_overdue(&sandbox, "@yearly", NAME);
    let holder = hold(&sandbox, &[], NAME);
    assert_eq!(sandbox.exec(&["acquire", "--ttl", "1h", "other"]).code, Some(0));
    let script = ["--", "touch", "ran"];
    for args in [
        &["run", NAME][..],
        &["run", NAME, "--or", "other"],
        &["elect", NAME],
        &["run", "--once-for", "today", NAME],
        &["run", "--schedule", "@yearly", "--repeat", "--catch-up", NAME],
    ] {
        let running = Running::spawn(&mut sandbox.leasehold(&[args, &script].concat()));
        let first = waiter(&sandbox, NAME);
        let broken = sandbox.exec(&["break", "--holder", first["holder"].as_str().unwrap(), NAME]);
        assert!(broken.code == Some(0) && broken.out.starts_with("evicted the waiter "), "{args:?}: {broken:?}");
        let ended = running.end();
        assert!(ended.code == Some(75) && ended.err.contains("evicted it from the queue"), "{args:?}: {ended:?}");
    }
    sandbox.go();
    assert_eq!((holder.end().code, sandbox.path("ran").exists()), (Some(0), false));
}

#[test]
fn nested_run_is_warned_only_if_it_must_wait() {
    let sandbox = Sandbox::initialized();
    let nested =
        |outer: &str, inner: &str| sandbox.run(&[outer, "d"], &format!("\"$LEASEHOLD\" run {inner} d true")).end();
    let free = nested("--read", "--read");
    assert_eq!((free.code, free.err.as_str()), (Some(0), ""));
    let refused = nested("--write", "--try");
    assert!(refused.code == Some(75) && refused.err.contains("pass --reentrant"), "{refused:?}");

    let log = std::fs::File::create(sandbox.path("log")).unwrap();
    let script = format!("echo > held; {UNTIL_GO}; \"$LEASEHOLD\" run --read {NAME} true");
    let outer = sandbox.run_with_stderr(&["--read", "--ttl", "5m", NAME], &script, log.into());
    sandbox.line("held");
    let writer = sandbox.run(&["--write", NAME], "true");
    waiter(&sandbox, NAME);
    sandbox.go();
    until("the warning", || sandbox.read("log").contains("pass --reentrant").then_some(()));
    writer.signal(rustix::process::Signal::TERM);
    assert_eq!(outer.end().code, Some(0));
}

#[test]
#[cfg(feature = "redis")]
fn unreadable_redis_queue_is_not_shown_as_empty() {
    let user = ["--user", "watcher", "on", ">secret", "~*", "&*", "+@all", "-@sortedset"];
    let redis = lock_testkit::RedisServer::start(&user);
    let sandbox = Sandbox::at(crate::command::sandbox::with_long_timeouts(redis.url()));
    let _holder = hold(&sandbox, &[], NAME);
    let _first = sandbox.run(&[NAME], "true");
    waiter(&sandbox, NAME);
    let store = sandbox.store().replace("redis://", "redis://watcher:secret@");
    let json = sandbox.exec(&["--store", &store, "status", "--json", NAME]).json();
    assert!(json["held"] == true && json["waiters"].is_null(), "{json}");
    let text = sandbox.exec(&["--store", &store, "status", NAME]);
    assert!(text.code == Some(0) && text.err.contains("cannot read the waiters"), "{text:?}");
}
