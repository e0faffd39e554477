//! Unusual input, output and environments. Typing mistakes are in `mistakes.rs`.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::process::Stdio;

use crate::command::sandbox::{CommandOutput, Sandbox};

fn assert_refused(result: &CommandOutput, code: i32, expected: &str) {
    assert_eq!(result.code, Some(code), "{result:?}");
    assert!(result.err.starts_with("leasehold: ") && result.err.contains(expected), "{expected}: {result:?}");
    assert_eq!(result.err.lines().count(), 1, "{result:?}");
    assert!(!result.err.contains("panicked"), "{result:?}");
    assert_eq!(result.out, "", "{result:?}");
}

#[test]
fn non_utf8_name_is_rejected() {
    let sandbox = Sandbox::new();
    let mut command = sandbox.leasehold(&["run"]);
    let output = command.arg(OsStr::from_bytes(b"a\xff")).args(["--", "true"]).output().unwrap();
    assert_eq!(output.status.code(), Some(64));
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(text, "leasehold: the lock name \"a\\xFF\" is not valid UTF-8\n");
}

#[test]
fn memory_store_is_rejected() {
    let sandbox = Sandbox::new();
    let args =
        [&["run", "demo", "--", "touch", "bad"][..], &["status", "demo"], &["list"], &["break", "demo"], &["realm"]];
    for args in args {
        assert_refused(
            &sandbox.exec(&[&["--store", "memory:"][..], args].concat()),
            78,
            "cannot exclude other commands",
        );
    }
    assert!(!sandbox.path("bad").exists());
}

#[test]
fn separator_is_optional_and_names_may_start_with_a_dash() {
    let sandbox = Sandbox::durable();
    let result = sandbox.exec(&["run", "demo", "echo", "-n", "hi", "--", "there"]);
    assert_eq!((result.code, result.out.as_str(), result.err.as_str()), (Some(0), "hi -- there", ""));
    let result = sandbox.exec(&["run", "--try", "--", "-odd", "--", "sh", "-c", "echo $LEASEHOLD_NAME"]);
    assert_eq!((result.code, result.out.as_str()), (Some(0), "-odd\n"), "{result:?}");
    assert_eq!(sandbox.exec(&["status", "--", "-odd"]).out, "free\n");
    assert_refused(&sandbox.exec(&["status", "-odd"]), 64, "-o");
    let fenced = sandbox.exec(&["run", "demo", "sh", "-c", "$LEASEHOLD fence run --file f echo -n written"]);
    assert_eq!((fenced.code, fenced.out.as_str()), (Some(0), "written"), "{fenced:?}");
}

#[test]
#[ignore = "needs root"]
fn inaccessible_file_is_a_configuration_error() {
    use std::os::unix::fs::PermissionsExt as _;
    let sandbox = Sandbox::initialized();
    let allow =
        |name: &str, mode| std::fs::set_permissions(sandbox.path(name), std::fs::Permissions::from_mode(mode)).unwrap();
    allow("", 0o777);
    for mode in [0o600, 0o644] {
        allow("locks.db", mode);
        for args in [&["run", "demo", "--", "touch", "bad"][..], &["list"]] {
            let leasehold = sandbox.leasehold(args);
            let mut command = std::process::Command::new("setpriv");
            command.args(["--reuid=65534", "--regid=65534", "--clear-groups"]).arg(leasehold.get_program()).args(args);
            let envs = leasehold.get_envs().filter_map(|(name, value)| Some((name, value?)));
            let result = crate::command::sandbox::Running::spawn(command.envs(envs).current_dir("/")).end();
            assert_refused(&result, 78, "locks.db");
        }
    }
}

#[test]
fn newer_store_format_is_refused() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.exec(&["run", "demo", "--", "true"]).code, Some(0));
    let file = rusqlite::Connection::open(sandbox.path("locks.db")).unwrap();
    let version: i64 = file.query_row("PRAGMA user_version", [], |row| row.get(0)).unwrap();
    assert!(version > 0);
    file.execute_batch(&format!("PRAGMA user_version = {}", version + 1000)).unwrap();
    drop(file);
    assert_refused(&sandbox.exec(&["list"]), 78, "newer");
}

#[test]
fn log_level_is_validated_and_logs_go_to_stderr() {
    let sandbox = Sandbox::new();
    let output = sandbox.leasehold(&["list"]).env("LEASEHOLD_LOG", "loud=very").output().unwrap();
    assert_eq!(output.status.code(), Some(78), "{output:?}");
    let output = sandbox.leasehold(&["run", "demo", "--", "true"]).env("LEASEHOLD_LOG", "debug").output().unwrap();
    assert!(output.status.success() && output.stdout.is_empty());
    assert!(String::from_utf8(output.stderr).unwrap().contains("acquired"));
    let result = sandbox.exec(&["run", "-v", "demo", "--", "true"]);
    assert!(result.err.contains("acquired"), "{result:?}");
}

#[test]
fn broken_pipe_exits_quietly() {
    let sandbox = Sandbox::new();
    let holder = sandbox.run(&["demo"], "echo > held; while ! test -e go; do sleep 0.02; done");
    sandbox.line("held");
    for args in
        [&["list"][..], &["list", "--json"], &["status", "demo"], &["stores"], &["realm"], &["--help"], &["--version"]]
    {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let output = sandbox.leasehold(args).stdout(writer).stderr(Stdio::piped()).output().unwrap();
        assert_eq!((output.status.code(), output.stderr.len()), (Some(0), 0), "{args:?}: {output:?}");
    }
    if let Ok(full) = std::fs::File::options().write(true).open("/dev/full") {
        let output = sandbox.leasehold(&["list"]).stdout(full).stderr(Stdio::piped()).output().unwrap();
        assert_eq!(output.status.code(), Some(74), "{output:?}");
    }
    std::fs::write(sandbox.path("go"), "").unwrap();
    holder.end();
}

#[test]
fn help_and_version_succeed() {
    let sandbox = Sandbox::new();
    for args in [
        &["--help"][..],
        &["--version"],
        &["run", "--help"],
        &["fence", "--help"],
        &["help"],
        &["help", "run"],
        &["fence", "help", "raise"],
        &["help-me"],
    ] {
        let result = sandbox.exec(args);
        let fails = args == ["help-me"];
        assert_eq!(result.code, Some(if fails { 64 } else { 0 }), "{result:?}");
        assert_eq!(result.out.is_empty(), fails, "{result:?}");
    }
    assert_eq!(sandbox.exec(&[]).code, Some(64));
}
