//! Commands that cannot make progress say why, and exit if their access stays refused.

use lock_testkit::{RedisServer, until};

use crate::command::sandbox::{Running, Sandbox, UNTIL_GO, with_long_timeouts};

/// Starts `leasehold` with its standard error in the file `log`.
fn start(sandbox: &Sandbox, log: &str, line: &str) -> Running {
    let args: Vec<_> = line.split(' ').collect();
    Running::spawn_with_stderr(&mut sandbox.leasehold(&args), std::fs::File::create(sandbox.path(log)).unwrap().into())
}

fn await_text(sandbox: &Sandbox, log: &str, text: &str) {
    until(&format!("{text:?} in {log}"), || sandbox.read(log).contains(text).then_some(()));
}

#[test]
fn each_unusable_redis_password_is_reported_without_a_terminal() {
    let redis = RedisServer::start(&["--user", "app", "on", ">secret", "~*", "&*", "+@all"]);
    let sandbox = Sandbox::new();
    let password = sandbox.path("password");
    let deliver = |text: &str| {
        let file = tempfile::NamedTempFile::new_in(sandbox.path("")).unwrap();
        std::fs::write(&file, text).unwrap();
        file.persist(&password).unwrap();
    };
    let reconnect_until = |text: &str, count: usize| {
        redis.cli(&["client", "kill", "user", "app"]);
        until(&format!("warning {count} with {text:?}"), || {
            (sandbox.read("log").matches(text).count() == count).then_some(())
        });
    };
    deliver("secret");
    let url = with_long_timeouts(redis.url()).replace("redis://", "redis://app@");
    std::fs::write(sandbox.path("locks.toml"), format!("[locks.app]\nurl = {url:?}\npassword-file = {password:?}\n"))
        .unwrap();
    let script = format!("echo yes > held; {UNTIL_GO}");
    let mut command =
        sandbox.leasehold(&["--config", "locks.toml", "run", "--ttl", "12s", "demo", "--", "sh", "-c", &script]);
    let log = std::fs::File::create(sandbox.path("log")).unwrap();
    let holder = Running::spawn_with_stderr(command.env_remove("LEASEHOLD_STORE"), log.into());
    sandbox.line("held");

    deliver("mistyped");
    reconnect_until("the new credentials do not work", 1);
    deliver("mistyped again");
    reconnect_until("the new credentials do not work", 2);
    std::fs::remove_file(&password).unwrap();
    reconnect_until("cannot reload the credentials", 1);

    sandbox.go();
    let code = holder.end().code;
    let log = sandbox.read("log");
    assert!(code == Some(0) && log.lines().count() == 3 && !log.contains("mistyped"), "{code:?}: {log}");
}

#[test]
#[ignore = "full tier"]
fn deleted_redis_user_ends_every_waiting_command_with_78() {
    let redis = RedisServer::start(&["--user", "app", "on", ">secret", "~*", "&*", "+@all"]);
    let sandbox = Sandbox::at(with_long_timeouts(redis.url()).replace("redis://", "redis://app:secret@"));
    assert_eq!(sandbox.exec(&["acquire", "--ttl", "1h", "demo"]).code, Some(0));
    // Each line has the text that shows that it has had access.
    let lines = [
        ("run demo true", "waiting for \"demo\""),
        ("run --wait 1h demo true", "waiting for \"demo\""),
        ("run --once-for today demo true", "waiting for \"demo\""),
        ("acquire --ttl 1m demo", "waiting for \"demo\""),
        ("elect demo true", "waiting for \"demo\""),
        ("run --schedule 5s --repeat job false", "failed"),
        ("run --schedule 5s --repeat --wait 2s hasty false", "failed"),
        ("-v wait demo", "waiting for the holder"),
    ];
    let mut commands = Vec::new();
    for (line, sign) in lines {
        commands.push((line, start(&sandbox, line, line)));
        await_text(&sandbox, line, sign);
    }
    let mut watchers = Vec::new();
    for line in ["leader --watch demo", "status --watch demo"] {
        let mut command = sandbox.leasehold(&line.split(' ').collect::<Vec<_>>());
        command.stdout(std::fs::File::create(sandbox.path("shown")).unwrap());
        command.stderr(std::fs::File::create(sandbox.path(line)).unwrap());
        let watcher = lock_testkit::Process::start(&mut command);
        sandbox.line("shown");
        watchers.push((line, watcher));
    }

    redis.cli(&["acl", "deluser", "app"]);
    let mut codes = Vec::new();
    for (line, command) in commands {
        codes.push((line, command.end().code));
    }
    for (line, mut watcher) in watchers {
        codes.push((line, watcher.wait().code()));
    }
    for (line, code) in codes {
        let log = sandbox.read(line);
        assert!(code == Some(78) && log.lines().last().unwrap().contains("password"), "{line}: {code:?}: {log}");
        let notices = log.lines().filter(|line| line.starts_with("leasehold: waiting for the store"));
        let notices = notices.filter(|line| line.contains("password")).count();
        assert!((1..=2).contains(&notices) || line.contains("hasty"), "{line}: {log}");
    }
}

#[test]
fn reason_for_retries_is_printed_without_a_terminal_and_again_when_it_changes() {
    let mut redis = RedisServer::start(&[]);
    let sandbox = Sandbox::at(redis.url() + "?wait=1");
    let _waiter = start(&sandbox, "log", "run -q demo true");
    await_text(&sandbox, "log", "replica");
    redis.kill();
    await_text(&sandbox, "log", "cannot connect");
    let log = sandbox.read("log");
    assert!(log.lines().all(|line| line.starts_with("leasehold: waiting for the store: ")), "{log}");
    assert_eq!(log.lines().filter(|line| line.contains("cannot connect")).count(), 1, "{log}");
}
