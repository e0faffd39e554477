//! Unusual input, output and environments. Typing mistakes are in `mistakes.rs`.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::process::Stdio;

use crate::place::{Place, Said};

fn refused(said: &Said, code: i32, says: &str) {
    assert_eq!(said.code, Some(code), "{said:?}");
    assert!(said.err.starts_with("leasehold: ") && said.err.contains(says), "{says}: {said:?}");
    assert_eq!(said.err.lines().count(), 1, "{said:?}");
    assert!(!said.err.contains("panicked"), "{said:?}");
    assert_eq!(said.out, "", "{said:?}");
}

#[test]
fn non_utf8_name_is_rejected() {
    let place = Place::new();
    let mut command = place.leasehold(&["run"]);
    let output = command.arg(OsStr::from_bytes(b"a\xff")).args(["--", "true"]).output().unwrap();
    assert_eq!(output.status.code(), Some(64));
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(text, "leasehold: the lock name \"a\\xFF\" is not valid UTF-8\n");
}

#[test]
fn memory_store_is_rejected() {
    let place = Place::new();
    let args =
        [&["run", "demo", "--", "touch", "bad"][..], &["status", "demo"], &["list"], &["break", "demo"], &["realm"]];
    for args in args {
        refused(&place.say(&[&["--store", "memory:"][..], args].concat()), 78, "cannot exclude other commands");
    }
    assert!(!place.path("bad").exists());
}

#[test]
fn separator_is_optional_and_names_may_start_with_a_dash() {
    let place = Place::new();
    let said = place.say(&["run", "demo", "echo", "-n", "hi", "--", "there"]);
    assert_eq!((said.code, said.out.as_str(), said.err.as_str()), (Some(0), "hi -- there", ""));
    let said = place.say(&["run", "--try", "--", "-odd", "--", "sh", "-c", "echo $LEASEHOLD_NAME"]);
    assert_eq!((said.code, said.out.as_str()), (Some(0), "-odd\n"), "{said:?}");
    assert_eq!(place.say(&["status", "--", "-odd"]).out, "free\n");
    refused(&place.say(&["status", "-odd"]), 64, "-o");
    let fenced = place.say(&["run", "demo", "sh", "-c", "$LEASEHOLD fence run --file f echo -n written"]);
    assert_eq!((fenced.code, fenced.out.as_str()), (Some(0), "written"), "{fenced:?}");
}

#[test]
#[ignore = "needs root"]
fn inaccessible_file_is_a_configuration_error() {
    use std::os::unix::fs::PermissionsExt as _;
    let place = Place::used();
    let allow =
        |name: &str, mode| std::fs::set_permissions(place.path(name), std::fs::Permissions::from_mode(mode)).unwrap();
    allow("", 0o777);
    for mode in [0o600, 0o644] {
        allow("locks.db", mode);
        for args in [&["run", "demo", "--", "touch", "bad"][..], &["list"]] {
            let leasehold = place.leasehold(args);
            let mut command = std::process::Command::new("setpriv");
            command.args(["--reuid=65534", "--regid=65534", "--clear-groups"]).arg(leasehold.get_program()).args(args);
            let envs = leasehold.get_envs().filter_map(|(name, value)| Some((name, value?)));
            let said = crate::place::Running::begin(command.envs(envs).current_dir("/")).end();
            refused(&said, 78, "locks.db");
        }
    }
}

#[test]
fn non_utf8_home_is_rejected_with_a_remedy() {
    let place = Place::new();
    let mut command = place.leasehold(&["run", "demo", "--", "true"]);
    let home = place.path("").join(OsStr::from_bytes(b"h\xff"));
    let output = command.env_remove("LEASEHOLD_STORE").env_remove("XDG_STATE_HOME").env("HOME", home).output().unwrap();
    assert_eq!(output.status.code(), Some(78), "{output:?}");
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(text.contains("is not valid UTF-8; set --store") && text.lines().count() == 1, "{text}");
}

#[test]
fn newer_store_format_is_refused() {
    let place = Place::new();
    assert_eq!(place.say(&["run", "demo", "--", "true"]).code, Some(0));
    let file = rusqlite::Connection::open(place.path("locks.db")).unwrap();
    let version: i64 = file.query_row("PRAGMA user_version", [], |row| row.get(0)).unwrap();
    assert!(version > 0);
    file.execute_batch(&format!("PRAGMA user_version = {}", version + 1000)).unwrap();
    drop(file);
    refused(&place.say(&["list"]), 78, "newer");
}

#[test]
fn unwritable_state_directory_is_refused() {
    let place = Place::new();
    std::fs::write(place.path("file"), "").unwrap();
    let mut command = place.leasehold(&["list"]);
    let output = command.env_remove("LEASEHOLD_STORE").env("XDG_STATE_HOME", place.path("file")).output().unwrap();
    assert_eq!(output.status.code(), Some(78), "{output:?}");
    let mut command = place.leasehold(&["list"]);
    let output =
        command.env_remove("LEASEHOLD_STORE").env_remove("XDG_STATE_HOME").env_remove("HOME").output().unwrap();
    assert_eq!(output.status.code(), Some(78), "{output:?}");
    assert!(String::from_utf8(output.stderr).unwrap().contains("--store"));
}

#[test]
fn log_level_is_validated_and_logs_go_to_stderr() {
    let place = Place::new();
    let output = place.leasehold(&["list"]).env("LEASEHOLD_LOG", "loud=very").output().unwrap();
    assert_eq!(output.status.code(), Some(78), "{output:?}");
    let output = place.leasehold(&["run", "demo", "--", "true"]).env("LEASEHOLD_LOG", "debug").output().unwrap();
    assert!(output.status.success() && output.stdout.is_empty());
    assert!(String::from_utf8(output.stderr).unwrap().contains("acquired"));
    let said = place.say(&["run", "-v", "demo", "--", "true"]);
    assert!(said.err.contains("acquired"), "{said:?}");
}

#[test]
fn broken_pipe_exits_quietly() {
    let place = Place::new();
    let holder = place.run(&["demo"], "echo > held; while ! test -e go; do sleep 0.02; done");
    place.line("held");
    for args in
        [&["list"][..], &["list", "--json"], &["status", "demo"], &["stores"], &["realm"], &["--help"], &["--version"]]
    {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let output = place.leasehold(args).stdout(writer).stderr(Stdio::piped()).output().unwrap();
        assert_eq!((output.status.code(), output.stderr.len()), (Some(0), 0), "{args:?}: {output:?}");
    }
    if let Ok(full) = std::fs::File::options().write(true).open("/dev/full") {
        let output = place.leasehold(&["list"]).stdout(full).stderr(Stdio::piped()).output().unwrap();
        assert_eq!(output.status.code(), Some(74), "{output:?}");
    }
    std::fs::write(place.path("go"), "").unwrap();
    holder.end();
}

#[test]
fn help_and_version_succeed() {
    let place = Place::new();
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
        let said = place.say(args);
        let fails = args == ["help-me"];
        assert_eq!(said.code, Some(if fails { 64 } else { 0 }), "{said:?}");
        assert_eq!(said.out.is_empty(), fails, "{said:?}");
    }
    assert_eq!(place.say(&[]).code, Some(64));
}
