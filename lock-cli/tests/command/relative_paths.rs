//! A relative SQLite path is accepted only on the command line, where its directory is known.

use crate::command::sandbox::{CommandOutput, Sandbox};

/// Runs a shell script in the sandbox.
fn shell(sandbox: &Sandbox, script: &str) -> CommandOutput {
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", script]).current_dir(sandbox.path(""));
    shell.env("LEASEHOLD", env!("CARGO_BIN_EXE_leasehold")).env("ABSOLUTE", sandbox.store());
    CommandOutput::of(shell.output().unwrap())
}

#[test]
fn relative_path_in_a_variable_or_a_profile_is_refused() {
    let sandbox = Sandbox::initialized();
    let absolute = format!("url = '{}'", sandbox.store());
    let file = sandbox.path("").canonicalize().unwrap().join("a.db");
    for (variables, profile) in [
        ("LEASEHOLD_STORE=sqlite:a.db", ""),
        ("LEASEHOLD_STORE=jdbc:sqlite:./a.db?durable=true", ""),
        ("LEASEHOLD_STORE=$ABSOLUTE LEASEHOLD_MOVE_FROM=sqlite:a.db", ""),
        ("", "url = 'sqlite:a.db'"),
        ("", "store = { scheme = 'sqlite', path = 'a.db' }"),
        ("LOCKS=sqlite:a.db", "url-env = 'LOCKS'"),
        ("LEASEHOLD_LOCKS_APP_URL=sqlite:a.db", &absolute),
        ("LEASEHOLD_LOCKS_APP_MOVE_FROM=sqlite:a.db", &absolute),
        ("", &format!("{absolute}\nmove-from = 'sqlite:a.db'")),
        ("LEASEHOLD_STORE=$ABSOLUTE", &format!("{absolute}\nmove-from = 'sqlite:a.db'")),
        ("", &format!("members = [{{ {absolute} }}, 'sqlite:a.db', 'sqlite:b.db']")),
    ] {
        std::fs::write(sandbox.path("app.toml"), format!("[locks.app]\n{profile}")).unwrap();
        for command in ["run job echo ran", "status job"] {
            let result = shell(&sandbox, &format!("LEASEHOLD_CONFIG=app.toml {variables} $LEASEHOLD {command}"));
            let context = format!("{variables} {profile} {command}: {result:?}");
            assert_eq!((result.code, result.out.as_str(), result.err.lines().count()), (Some(78), "", 1), "{context}");
            assert!(result.err.contains("every caller") && result.err.contains(file.to_str().unwrap()), "{context}");
            assert!(!file.exists(), "{context}");
        }
    }
}

#[test]
fn suggested_path_has_no_tilde_and_no_secret() {
    let sandbox = Sandbox::new();
    let refusal = |url: &str| shell(&sandbox, &format!("LEASEHOLD_STORE='{url}' $LEASEHOLD list")).err;
    let with_tilde = refusal("sqlite:~/a.db");
    assert!(with_tilde.ends_with("such as sqlite:/var/lib/app/locks.db\n"), "{with_tilde}");
    let with_secret = refusal("sqlite:a.db?password=hunter2");
    assert!(with_secret.contains("every caller") && !with_secret.contains("hunter2"), "{with_secret}");
}

#[test]
fn relative_path_that_is_not_used_is_accepted() {
    let sandbox = Sandbox::new();
    std::fs::write(sandbox.path("app.toml"), "[locks.app]\nurl = 'sqlite:a.db'").unwrap();
    for line in [
        "LEASEHOLD_STORE=sqlite:a.db $LEASEHOLD --store sqlite:b.db",
        "LEASEHOLD_LOCKS_APP_URL=$ABSOLUTE $LEASEHOLD --config app.toml",
        "LEASEHOLD_STORE=$ABSOLUTE LEASEHOLD_CONFIG=app.toml $LEASEHOLD",
    ] {
        let result = shell(&sandbox, &format!("{line} run job true"));
        assert_eq!((result.code, result.err.as_str()), (Some(0), ""), "{line}");
    }
}

#[test]
fn nested_run_in_another_directory_inherits_the_same_old_store() {
    let script = r#"set -e
        export LEASEHOLD_STORE=$ABSOLUTE
        mkdir app
        $LEASEHOLD run --store sqlite:app/old.db job true
        $LEASEHOLD acquire --store sqlite:old.db --ttl 1h job
        $LEASEHOLD run --move-from sqlite:old.db outer -- sh -c 'cd app && $LEASEHOLD run --try job true'"#;
    let result = shell(&Sandbox::new(), script);
    assert_eq!(result.code, Some(75), "{result:?}");
}
