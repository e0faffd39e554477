//! `run --on-abandoned`: the next holder detects a killed predecessor.

use rustix::process::Signal;

use crate::command::sandbox::{Running, Sandbox, UNTIL_GO, until};

const REPORT: &str = "echo \"${LEASEHOLD_ABANDONED_BY-nobody}\"";

/// Kills a holder during its work, and returns its process ID.
fn kill_holder(sandbox: &Sandbox, options: &[&str]) -> String {
    let args = [&["--on-abandoned", "warn", "--ttl", "8s", "--info", "victim"], options, &["ledger"]].concat();
    let victim = sandbox.run(&args, &format!("echo yes > started; {UNTIL_GO}"));
    sandbox.line("started");
    let pid = victim.pid().as_raw_nonzero().to_string();
    victim.signal(Signal::KILL);
    victim.end();
    pid
}

fn check(sandbox: &Sandbox) {
    let next = || sandbox.run(&["--on-abandoned", "warn", "ledger"], REPORT).end();
    assert_eq!(next().out, "nobody\n");
    let pid = kill_holder(sandbox, &[]);
    let warned = next();
    assert!(
        warned.out.ends_with(&format!(" pid {pid} (victim)\n")) && warned.err.contains("abandoned by"),
        "{warned:?}"
    );
    let after_release = next();
    assert_eq!((after_release.code, after_release.out.as_str()), (Some(0), "nobody\n"), "{after_release:?}");
}

#[test]
fn next_holder_is_told_on_sqlite() {
    check(&Sandbox::new());
}

/// Curator's mutex waits only for a plain lock, and its read-write lock only for a writer. A change of either kind would
/// admit a second holder beside them.
#[test]
fn writer_takes_a_plain_lock_only_with_the_option() {
    let sandbox = Sandbox::new();
    let script = r#""$LEASEHOLD" status --json ledger"#;
    for (options, share) in [(&["--write"][..], "write"), (&["--write", "--on-abandoned", "warn"][..], "lock")] {
        let status = sandbox.run(&[options, &["ledger"]].concat(), script).end().json();
        assert_eq!(status["share"], share, "{options:?}: {status}");
    }
}

#[test]
fn command_that_crashes_or_is_stopped_counts_as_abandoned() {
    let sandbox = Sandbox::new();
    for (options, script, code, is_abandoned) in [
        (&["ledger"][..], "kill -KILL $$", 137, true),
        (&["--on-failure", "free", "--hold-at-least", "1h", "ledger"], "ulimit -c 0; kill -SEGV $$", 139, true),
        (&["--once-for", "monday", "--also", "ledger", "job"], "kill -KILL $$", 137, true),
        (&["--at-most", "6s", "ledger"], UNTIL_GO, 76, true),
        (&["ledger"], "kill -TERM $$", 143, true),
        // This is how Java ends if the signal goes to it alone.
        (&["ledger"], "trap 'exit 143' TERM; kill -TERM $$", 143, true),
        (&["--grace", "1s", "ledger"], "sleep 600 & exit 3", 3, true),
        (&["--grace", "1s", "--once-for", "tuesday", "ledger"], "sleep 600 & exit 3", 3, true),
        (&["--ttl", "5m", "--grace", "1m", "ledger"], "sleep 0.2 & exit 3", 3, false),
        (&["ledger"], "exit 3", 3, false),
    ] {
        let ended = sandbox.run(&[&["--on-abandoned", "fail"], options].concat(), script).end();
        assert_eq!(ended.code, Some(code), "{options:?} {script}: {ended:?}");
        let next = sandbox.run(&["--try", "--on-abandoned", "warn", "ledger"], REPORT).end();
        assert_eq!((next.code, next.out != "nobody\n"), (Some(0), is_abandoned), "{options:?} {script}: {next:?}");
    }
}

fn is_marked(sandbox: &Sandbox, name: &str) -> bool {
    let next = sandbox.run(&["--on-abandoned", "fail", name], "true").end();
    assert!(matches!(next.code, Some(0 | 65)), "{next:?}");
    next.code == Some(65)
}

#[test]
fn stop_signal_leaves_a_mark_unless_the_command_exits_with_zero() {
    let kinds = [&[][..], &["--once-for", "monday"], &["--schedule", "1s", "--repeat"]];
    for options in kinds {
        for (trap, code) in [("-", 143), ("'exit 143'", 143), ("'exit 1'", 1), ("'exit 0'", 0)] {
            let sandbox = Sandbox::new();
            let args = [options, &["--on-abandoned", "warn", "ledger"]].concat();
            let running = sandbox.run(&args, &format!("trap {trap} TERM; echo > started; {UNTIL_GO}"));
            sandbox.line("started");
            running.signal(Signal::TERM);
            assert_eq!(running.end().code, Some(code), "{options:?} {trap}");
            assert_eq!(is_marked(&sandbox, "ledger"), code != 0, "{options:?} {trap}");
        }
    }
}

#[test]
fn failure_of_a_service_after_a_reload_leaves_no_mark() {
    let sandbox = Sandbox::new();
    let script = format!("trap 'echo > reloaded' HUP; echo > started; {UNTIL_GO}; exit 3");
    // A new session has no terminal, even if the tests have one.
    let mut service = std::process::Command::new("env");
    service.args(["--default-signal=HUP", "setsid", env!("CARGO_BIN_EXE_leasehold")]);
    service.args(["run", "--on-abandoned", "fail", "ledger", "--", "sh", "-c", &script]);
    let running = Running::spawn(service.current_dir(sandbox.path("")).env("LEASEHOLD_STORE", sandbox.store()));
    sandbox.line("started");
    running.signal(Signal::HUP);
    sandbox.line("reloaded");
    sandbox.go();
    assert_eq!(running.end().code, Some(3));
    assert!(!is_marked(&sandbox, "ledger"));
}

#[test]
fn failed_repair_keeps_the_mark_of_the_crashed_name_only() {
    for options in [&[][..], &["--once-for", "monday"], &["--hold-at-least", "1h", "--on-failure", "free"]] {
        let sandbox = Sandbox::new();
        let run = |options: &[&str], script: &str| {
            sandbox.run(&[options, &["--on-abandoned", "warn", "ledger"]].concat(), script).end().code
        };
        assert_eq!(run(&[], "kill -KILL $$"), Some(137));
        assert_eq!(run(&[options, &["--also", "index"]].concat(), "exit 1"), Some(1));
        assert!(is_marked(&sandbox, "ledger"), "{options:?}: the crash is forgotten");
        assert!(!is_marked(&sandbox, "index"), "{options:?}: another name is marked");
        assert_eq!(run(&[], "true"), Some(0));
        assert!(!is_marked(&sandbox, "ledger"), "{options:?}: a successful repair left the mark");
    }
}

#[test]
fn failed_repair_keeps_its_minimum_hold() {
    let sandbox = Sandbox::new();
    sandbox.run(&["--on-abandoned", "warn", "ledger"], "kill -KILL $$").end();
    let repair = sandbox.run(&["--on-abandoned", "warn", "--hold-at-least", "1h", "ledger"], "exit 1").end();
    assert!(repair.code == Some(1) && repair.err.contains("abandoned by"), "{repair:?}");
    assert_eq!(sandbox.run(&["--try", "ledger"], "true").end().code, Some(75));
}

#[test]
fn strict_mark_is_removed_only_by_exit_code_zero() {
    let sandbox = Sandbox::new();
    let run = |mode: &str, script: &str| sandbox.run(&["--on-abandoned", mode, "ledger"], script).end();
    for script in ["sh -c 'kill -KILL $$'; exit $?", "exit 1", "kill -TERM $$"] {
        run("warn-strict", script);
        assert_eq!(run("fail-strict", "true").code, Some(65), "{script}");
        let failed_repair = run("warn-strict", &format!("{REPORT}; exit 1"));
        assert_ne!(failed_repair.out, "nobody\n", "{script}");
        assert_ne!(run("warn-strict", REPORT).out, "nobody\n", "{script}");
        assert_eq!(run("fail-strict", REPORT).out, "nobody\n", "{script}");
    }
    assert_eq!(sandbox.exec(&["run", "--on-abandoned", "fail-strict", "ledger", "./missing"]).code, Some(127));
    assert_eq!(run("fail-strict", "true").code, Some(0), "a command that never started left a mark");
}

#[test]
fn fail_refuses_until_the_mark_is_cleared() {
    let sandbox = Sandbox::new();
    let pid = kill_holder(&sandbox, &["--once-for", "monday"]);
    for options in [&[][..], &["--once-for", "tuesday"], &["--also", "other"], &["--write"]] {
        let refused = sandbox.run(&[&["--on-abandoned", "fail"], options, &["ledger"]].concat(), "echo ran").end();
        assert_eq!((refused.code, refused.out.as_str()), (Some(65), ""), "{refused:?}");
        assert!(
            refused.err.contains(&format!("pid {pid} ")) && refused.err.contains("clear --abandoned"),
            "{refused:?}"
        );
    }
    assert_eq!(sandbox.run(&["ledger"], REPORT).end().out, "nobody\n");
    assert_eq!(sandbox.exec(&["run", "--on-abandoned", "warn", "ledger", "./missing"]).code, Some(127));

    // Pruning removes a healthy job's records, and the mark that remains is no job.
    assert_eq!(sandbox.exec(&["run", "--once-for", "wednesday", "ledger", "true"]).code, Some(0));
    until("a pruned record", || sandbox.exec(&["prune", "--jobs-idle", "1ms"]).out.contains("1 job").then_some(()));
    assert_eq!(sandbox.exec(&["jobs", "--json"]).out, "[]\n");
    assert_eq!(sandbox.exec(&["status", "--json", "ledger"]).json()["abandoned_by"]["pid"].to_string(), pid);

    assert_eq!(sandbox.exec(&["clear", "--abandoned", "ledger"]).code, Some(0));
    assert_eq!(sandbox.exec(&["clear", "--abandoned", "ledger"]).code, Some(1));
    let ran = sandbox.run(&["--on-abandoned", "fail", "--once-for", "tuesday", "ledger"], REPORT).end();
    assert_eq!((ran.code, ran.out.as_str()), (Some(0), "nobody\n"), "{ran:?}");
}

/// Declares the test for a store that needs a server.
macro_rules! on_server {
    ($($feature:literal $test:ident: $server:ident = $start:expr => $url:expr;)*) => {$(
        #[test]
        #[cfg(feature = $feature)]
        #[ignore = "full tier"]
        fn $test() {
            let $server = $start;
            let sandbox = Sandbox::at($url);
            assert_eq!(sandbox.exec(&["init"]).code, Some(0));
            check(&sandbox);
        }
    )*};
}

on_server! {
    "azure" next_holder_is_told_on_azure: server = lock_testkit::Azurite::start() => server.url("app");
    "consul" next_holder_is_told_on_consul: server = lock_testkit::Consul::start(1) =>
        format!("consul://{}/app?response_timeout=10s", server.endpoints()[0]);
    "etcd" next_holder_is_told_on_etcd: server = lock_testkit::Etcd::start(1) =>
        crate::command::sandbox::with_long_timeouts(format!("etcd://{}", server.endpoints()[0]));
    "kubernetes" next_holder_is_told_on_kubernetes: server = lock_testkit::Kubernetes::start() =>
        server.deploy("locks", include_str!("../../../docs/deploy/kubernetes-role.yaml")).0 + "&response_timeout=30s";
    "mysql" next_holder_is_told_on_mysql: server = lock_testkit::MariaDb::start(&[]) =>
        crate::command::sandbox::with_long_timeouts(server.url());
    "postgres" next_holder_is_told_on_postgres: server = lock_testkit::PostgresServer::start(&[]) =>
        crate::command::sandbox::with_long_timeouts(server.url());
    "redis" next_holder_is_told_on_redis: server = lock_testkit::RedisServer::start(&[]) =>
        crate::command::sandbox::with_long_timeouts(server.url());
    "s3" next_holder_is_told_on_s3: server = lock_testkit::Minio::start() =>
        server.url("app") + "&connect_timeout=30s&response_timeout=30s";
    "zk" next_holder_is_told_on_zk: server = lock_testkit::ZooKeeper::start(1) =>
        format!("zk://{}/app?tick=500ms", server.endpoints()[0]);
}
