//! The command locks only in a store that somebody has named.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::Command;

use crate::command::sandbox::{CommandOutput, Sandbox};

const README: &str = include_str!("../../../README.md");

/// A shell line of a user with this home directory, whose environment names no store.
fn shell(sandbox: &Sandbox, home: &Path, line: &str) -> Command {
    let programs = assert_cmd::cargo::cargo_bin!("leasehold").parent().unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-c", line]).current_dir(sandbox.path("")).env_clear();
    shell.env("PATH", format!("{}:/usr/bin:/bin", programs.display())).env("HOME", home);
    shell
}

fn exec(command: &mut Command) -> CommandOutput {
    CommandOutput::of(command.output().unwrap())
}

/// The refusal's lines for one machine and for several hosts.
fn lines_to_copy(refusal: &CommandOutput) -> [&str; 2] {
    assert_eq!((refusal.code, refusal.out.as_str()), (Some(78), ""), "{refusal:?}");
    assert!(refusal.err.starts_with("leasehold: no store is named"), "{refusal:?}");
    let lines: Vec<_> = refusal.err.lines().filter(|line| line.contains("export LEASEHOLD_STORE=")).collect();
    lines.try_into().unwrap_or_else(|_| panic!("{refusal:?}"))
}

#[test]
fn commands_that_use_a_store_are_refused_and_create_nothing() {
    let sandbox = Sandbox::new();
    let holder = "--holder 00000000000000000000000000000001";
    for line in [
        "run job touch ran",
        "-q run --once-per 1d job touch ran",
        "run --once-for a job touch ran",
        "run --schedule '0 3 * * *' job touch ran",
        "elect job touch ran",
        "acquire job --ttl 1m",
        &format!("release job {holder}"),
        &format!("extend job --ttl 1m {holder}"),
        "jobs declare job --schedule '0 3 * * *'",
        "jobs --check",
        "status job",
        "leader job",
        "wait job",
        "break job",
        "list",
        "doctor",
        "init",
        "prune",
        "realm",
    ] {
        lines_to_copy(&exec(&mut shell(&sandbox, &sandbox.path(""), &format!("leasehold {line}"))));
    }
    assert_eq!(std::fs::read_dir(sandbox.path("")).unwrap().count(), 0);
}

#[test]
fn nested_run_does_not_get_the_lock_in_another_store() {
    let sandbox = Sandbox::new();
    let line = "leasehold --store sqlite:locks.db run job -- leasehold run --try job echo both";
    lines_to_copy(&exec(&mut shell(&sandbox, &sandbox.path(""), line)));
}

#[test]
fn commands_that_need_no_store_work() {
    let sandbox = Sandbox::new();
    for line in
        ["stores", "completions bash", "init --print", "fence run --file f --name a --token 1 --realm r -- true"]
    {
        let result = exec(&mut shell(&sandbox, &sandbox.path(""), &format!("leasehold {line}")));
        assert_eq!(result.code, Some(0), "{line}: {result:?}");
    }
}

#[test]
fn line_for_this_machine_works_as_copied() {
    let sandbox = Sandbox::new();
    for name in ["plain", "it's (a) $home; #100%?", "дом"] {
        let home = sandbox.path(name);
        std::fs::create_dir(&home).unwrap();
        let refusal = exec(&mut shell(&sandbox, &home, "leasehold run job true"));
        let [local, _] = lines_to_copy(&refusal);
        let result = exec(&mut shell(&sandbox, &home, &format!("{local}\nleasehold run job echo ran")));
        assert_eq!((result.out.as_str(), result.err.as_str()), ("ran\n", ""), "{local}");
        assert!(home.join("leasehold.db").exists(), "{local}");
    }
}

#[test]
fn unusable_home_is_not_suggested() {
    let sandbox = Sandbox::new();
    let not_text = sandbox.path("").join(OsStr::from_bytes(b"h\xff"));
    std::fs::create_dir(&not_text).unwrap();
    for home in [&not_text, &sandbox.path("missing"), Path::new(".")] {
        let refusal = exec(&mut shell(&sandbox, home, "leasehold list"));
        assert!(lines_to_copy(&refusal)[0].ends_with("=sqlite:/var/tmp/leasehold.db"), "{refusal:?}");
    }
}

#[test]
fn former_default_file_is_not_used_but_named_with_its_records() {
    for (state, variable) in [(".local/state", ""), ("state", "export XDG_STATE_HOME=$HOME/state")] {
        let sandbox = Sandbox::new();
        let run = |setup: &str| {
            let line = format!("{variable}\n{setup}\nleasehold run --once-for monday job echo ran");
            exec(&mut shell(&sandbox, &sandbox.path(""), &line))
        };
        std::fs::create_dir_all(sandbox.path(state).join("leasehold")).unwrap();
        assert_eq!(run(&format!("export LEASEHOLD_STORE=sqlite:$HOME/{state}/leasehold/locks.db")).out, "ran\n");
        let refusal = run("");
        let again = run(lines_to_copy(&refusal)[0]);
        assert_eq!((again.code, again.out.as_str()), (Some(75), ""), "{again:?}");
    }
}

#[test]
fn first_command_of_the_readme_needs_no_setup() {
    let sandbox = Sandbox::new();
    let line = README.lines().find_map(|line| line.strip_prefix("$ cargo run -p lock-cli -- ")).unwrap();
    let result = exec(&mut shell(&sandbox, &sandbox.path("missing"), &format!("leasehold {line}")));
    assert_eq!((result.code, result.out.as_str(), result.err.as_str()), (Some(0), "I hold the lock\n", ""));
}
