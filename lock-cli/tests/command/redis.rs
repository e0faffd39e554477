//! The command on Redis.

use lock_testkit::{Proxy, RedisServer, free_port, redlock_url, until};

use crate::command::sandbox::{Running, Sandbox, with_long_timeouts};
use crate::command::servers;

fn url(redis: &RedisServer) -> String {
    with_long_timeouts(redis.url())
}

const PERSISTENT: &[&str] = &["--appendonly", "yes", "--appendfsync", "always"];

#[test]
fn locks_in_redis_exclude_between_processes() {
    let redis = RedisServer::start(PERSISTENT);
    servers::exclude(&Sandbox::at(url(&redis)));
}

#[test]
fn locks_in_redis_are_shown_and_broken() {
    let redis = RedisServer::start(PERSISTENT);
    servers::show_and_break(&Sandbox::at(url(&redis)));
}

#[test]
fn redis_supports_shared_modes() {
    let redis = RedisServer::start(PERSISTENT);
    servers::share(&Sandbox::at(url(&redis)));
}

#[test]
fn unreachable_redis_exits_with_69() {
    servers::check_unreachable(format!("redis://127.0.0.1:{}", free_port()));
}

#[test]
fn redis_crash_stops_holder_and_waiter() {
    let mut redis = RedisServer::start(PERSISTENT);
    let sandbox = Sandbox::at(url(&redis));
    servers::check_crash(&sandbox, || redis.kill());
}

#[test]
fn redis_without_persistence_is_rejected_for_correctness() {
    let volatile = RedisServer::start(&[]);
    let why = servers::correctness_error(&Sandbox::at(url(&volatile))).unwrap();
    assert!(why.contains("its fencing tokens do not survive") && why.contains("crash"), "{why}");
}

#[test]
fn quorum_of_five_tolerates_two_failures_but_not_three() {
    let mut servers: Vec<_> = (0..5).map(|_| RedisServer::start(PERSISTENT)).collect();
    let sandbox = Sandbox::at(with_long_timeouts(redlock_url(&servers)) + "&member_timeout=4s");
    let run = |wait| sandbox.exec(&["run", "--wait", wait, "q", "--", "echo", "held"]);
    for (dead, next) in servers[..3].iter_mut().enumerate() {
        let result = run("30s");
        assert_eq!((result.code, result.out.as_str()), (Some(0), "held\n"), "{dead} dead: {result:?}");
        next.kill();
    }
    let result = run("5s");
    assert_eq!((result.code, result.out.as_str(), result.err.lines().count()), (Some(69), "", 1), "{result:?}");
    assert!(result.err.contains("of 5 members responded, 3 required"), "{result:?}");
}

#[test]
fn wait_covers_a_store_that_is_down_at_startup() {
    let mut redis = RedisServer::start(&[]);
    let sandbox = Sandbox::at(redis.url());
    redis.kill();
    let commands = [
        &["run", "--wait", "3m", "a", "--", "true"][..],
        &["elect", "--wait", "3m", "b", "--", "true"],
        &["acquire", "--wait", "3m", "--ttl", "1m", "c"],
        &["wait", "--wait", "3m", "d"],
    ];
    let waiting = commands.map(|args| {
        let log = std::fs::File::create(sandbox.path(args[0])).unwrap();
        let running = Running::spawn_with_stderr(&mut sandbox.leasehold(&[&["-v"], args].concat()), log.into());
        until("a failed connection", || sandbox.read(args[0]).contains("waiting for the store").then_some(()));
        running
    });
    assert_eq!(sandbox.exec(&["run", "--wait", "200ms", "a", "--", "true"]).code, Some(69));
    redis.start_again();
    assert_eq!(waiting.map(|running| running.end().code), [Some(0); 4]);
}

#[test]
fn waiters_outlast_a_restart_and_a_refused_login() {
    let mut redis =
        RedisServer::start(&[PERSISTENT, &["--user", "app", "on", ">secret", "~*", "&*", "+@all"]].concat());
    let sandbox = Sandbox::at(url(&redis).replace("redis://", "redis://app:secret@"));
    let logs = |log: &str, text: &str| until(text, || sandbox.read(log).contains(text).then_some(()));
    let start = |args: &[&str]| {
        let log = std::fs::File::create(sandbox.path(args[0])).unwrap();
        Running::spawn_with_stderr(&mut sandbox.leasehold(&[&["-v"], args].concat()), log.into())
    };
    let holder = sandbox.exec(&["acquire", "--ttl", "1h", "demo"]).out;
    let standby = start(&["elect", "demo", "true"]);
    logs("elect", "waiting for \"demo\"");
    redis.cli(&["acl", "setuser", "app", "off"]);
    redis.cli(&["client", "kill", "user", "app"]);
    logs("elect", "leasehold: waiting for the store");
    redis.cli(&["acl", "setuser", "app", "on"]);

    let observer = start(&["wait", "demo"]);
    logs("wait", "waiting for the holder");
    redis.kill();
    logs("wait", "waiting for the store");
    redis.start_again();
    until("the release", || {
        (sandbox.exec(&["release", "demo", "--holder", holder.trim()]).code != Some(69)).then_some(())
    });
    assert_eq!([standby.end().code, observer.end().code], [Some(0); 2], "{}", sandbox.read("elect"));
}

#[test]
fn signal_while_recording_a_start_frees_the_period() {
    // Only the write of the record contains this ID.
    const ID: &str = "batch-of-today";
    let redis = RedisServer::start(&[]);
    let (sandbox, proxy) = (Sandbox::at(url(&redis)), Proxy::to(redis.port()));
    let store = with_long_timeouts(format!("redis://127.0.0.1:{}", proxy.port()));
    std::fs::write(sandbox.path("profile"), format!("[locks.a]\nurl = '{store}'\ncall-timeout = '1m'")).unwrap();
    proxy.hold_at(ID);
    let log = std::fs::File::create(sandbox.path("log")).unwrap();
    let options = ["-v", "--config", "profile", "--ttl", "1h", "--once-for", ID, "job"];
    let running = sandbox.run_with_stderr(&options, "exec sleep 600", log.into());
    until("the write of the record", || proxy.is_holding().then_some(()));
    running.signal(rustix::process::Signal::TERM);
    until("the signal", || sandbox.read("log").contains("received a signal").then_some(()));
    proxy.forward();
    let code = running.end().code;
    let (status, log) = (sandbox.exec(&["status", "--json", "job"]).json(), sandbox.read("log"));
    assert!(code == Some(143) && !log.contains("phase=Running"), "{code:?}: {log}");
    assert!(status["held"] == false && status["runs"][0].is_null(), "{status}: {log}");
}

#[test]
fn signal_warns_of_a_start_that_cannot_be_undone() {
    const ID: &str = "batch-of-today";
    let redis = RedisServer::start(&[]);
    let proxy = Proxy::to(redis.port());
    let sandbox = Sandbox::at(with_long_timeouts(format!("redis://127.0.0.1:{}", proxy.port())));
    proxy.hold_at(ID);
    let running = sandbox.run(&["--ttl", "1h", "--once-for", ID, "job"], "true");
    until("the write of the record", || proxy.is_holding().then_some(()));
    proxy.cut();
    running.signal(rustix::process::Signal::TERM);
    let ended = running.end();
    assert!(ended.code == Some(143) && ended.err.contains("may have an abandoned run"), "{ended:?}");
}

#[test]
fn fence_run_names_the_setting_that_a_default_redis_lacks() {
    let write = r#"printenv LEASEHOLD_SEQUENCER; "$LEASEHOLD" fence run --file f -- true"#;
    let default = RedisServer::start(&[]);
    let refused = Sandbox::at(url(&default)).run(&["ledger"], write).end();
    assert_eq!((refused.code, refused.out.as_str()), (Some(78), ""), "{refused:?}");
    assert!(refused.err.contains("appendonly"), "{refused:?}");

    let persistent = RedisServer::start(PERSISTENT);
    let written = Sandbox::at(url(&persistent)).run(&["ledger"], write).end();
    assert!(written.code == Some(0) && written.out.starts_with("ls1."), "{written:?}");
}
