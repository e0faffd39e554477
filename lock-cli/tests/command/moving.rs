//! `--move-from`, between two SQLite files.

use crate::command::sandbox::{CommandOutput, Sandbox, UNTIL_GO};

/// Returns a sandbox that uses the new store, and the URL of the old store.
fn sandbox() -> (Sandbox, String) {
    let sandbox = Sandbox::initialized();
    let old = format!("sqlite:{}", sandbox.path("old.db").display());
    assert_eq!(sandbox.exec(&["run", "--store", &old, "made", "true"]).code, Some(0));
    (sandbox, old)
}

#[test]
fn option_variable_and_profile_all_hold_both_stores() {
    let (sandbox, old) = sandbox();
    std::fs::write(
        sandbox.path("locks.toml"),
        format!("[locks.app]\nurl = {:?}\nmove-from = {old:?}", sandbox.store()),
    )
    .unwrap();
    let holder = sandbox.run(&["--store", &old, "job"], &format!("echo yes > started; {UNTIL_GO}"));
    sandbox.line("started");
    let attempt = |options: &[&str]| sandbox.leasehold(&[&["run", "--try"], options, &["job", "true"]].concat());
    let code = |command: &mut std::process::Command| command.output().unwrap().status.code();
    assert_eq!(code(&mut attempt(&[])), Some(0));
    assert_eq!(code(&mut attempt(&["--move-from", &old])), Some(75));
    assert_eq!(code(&mut attempt(&["--config", "locks.toml"])), Some(75));
    assert_eq!(code(attempt(&[]).env("LEASEHOLD_MOVE_FROM", &old)), Some(75));
    assert_eq!(code(attempt(&[]).env("LEASEHOLD_MOVE_FROM", "")), Some(78));
    std::fs::write(sandbox.path("plain.toml"), format!("[locks.app]\nurl = {:?}", sandbox.store())).unwrap();
    assert_eq!(code(attempt(&["--config", "plain.toml"]).env("LEASEHOLD_LOCKS_APP_MOVE_FROM", &old)), Some(75));
    sandbox.go();
    assert_eq!(holder.end().code, Some(0));
}

#[test]
fn variable_applies_only_to_the_store_of_the_environment() {
    let (sandbox, old) = sandbox();
    let other = format!("sqlite:{}", sandbox.path("other.db").display());
    let _holder = sandbox.run(&["--store", &old, "job"], &format!("echo yes > started; {UNTIL_GO}"));
    sandbox.line("started");
    let attempt = |store: &str| {
        let mut command = sandbox.leasehold(&["run", "--try", "--store", store, "job", "true"]);
        command.env("LEASEHOLD_MOVE_FROM", &old);
        command
    };
    let end = |command: &mut std::process::Command| CommandOutput::of(command.output().unwrap());

    assert_eq!(end(&mut attempt(&sandbox.store())).code, Some(75));
    let unrelated = end(&mut attempt(&other));
    assert!(unrelated.code == Some(0) && unrelated.err.contains("is ignored for"), "{unrelated:?}");
    assert_eq!(end(attempt(&other).env_remove("LEASEHOLD_STORE")).code, Some(75));

    let status = end(sandbox.leasehold(&["status", "--store", &old, "job"]).env("LEASEHOLD_MOVE_FROM", &old));
    assert_eq!((status.code, status.err.as_str()), (Some(0), ""), "{status:?}");
}

#[test]
fn nested_command_inherits_the_move_with_the_store() {
    let (sandbox, old) = sandbox();
    let _holder = sandbox.run(&["--store", &old, "job"], &format!("echo yes > started; {UNTIL_GO}"));
    sandbox.line("started");
    for (options, code) in [("", 75), ("--store \"$LEASEHOLD_STORE\"", 75), ("--store sqlite:other.db", 0)] {
        let script = format!("\"$LEASEHOLD\" run --try {options} job true");
        let result = sandbox.run(&["--move-from", &old, "outer"], &script).end();
        assert_eq!(result.code, Some(code), "{options}: {result:?}");
    }
}

#[test]
fn status_and_doctor_show_both_stores() {
    let (sandbox, old) = sandbox();
    let holder = sandbox.run(&["--move-from", &old, "job"], &format!("echo yes > started; {UNTIL_GO}"));
    sandbox.line("started");
    let exec = |args: &[&str]| sandbox.exec(&[args, &["--move-from", &old]].concat());
    for result in [exec(&["status", "job"]), exec(&["doctor"])] {
        assert!(result.out.contains(&old) && result.out.contains(&sandbox.store()), "{result:?}");
    }
    let (status, new_realm) = (exec(&["status", "--json", "job"]).json(), exec(&["realm"]).out);
    assert_eq!(status["realm"], sandbox.exec(&["realm", "--store", &old]).out.trim());
    assert!(status["new_token"].as_str().unwrap().ends_with(new_realm.trim()), "{status}");
    let findings = exec(&["doctor", "--json"]).json()["findings"].to_string();
    assert!(["old store", "new store", "carry-over"].iter().all(|text| findings.contains(text)), "{findings}");
    sandbox.go();
    assert_eq!(holder.end().code, Some(0));
}

#[test]
fn doctor_carries_over_idle_jobs_and_holds() {
    let (sandbox, old) = sandbox();
    let (job, report) = (["run", "--once-for", "monday", "job"], ["run", "--try", "--hold-at-least", "1h", "report"]);
    for args in [&job[..], &report] {
        assert_eq!(sandbox.exec(&[&["--store", &old], args, &["true"]].concat()).code, Some(0));
    }
    let severity = |options: &[&str]| {
        let found = sandbox.exec(&[&["doctor", "--json", "--move-from", &old], options].concat()).json();
        let findings = found["findings"].as_array().unwrap();
        findings.iter().find(|finding| finding["code"] == "carry-over").unwrap()["severity"].clone()
    };
    assert_eq!(severity(&["--read-only"]), "warning");
    assert_eq!(severity(&[]), "info");
    for args in [&job[..], &report] {
        assert_eq!(sandbox.exec(&[args, &["true"]].concat()).code, Some(75), "{args:?} ran again");
    }
}

#[test]
fn procedure_of_the_guide_moves_a_job_and_a_fence() {
    let (sandbox, old) = sandbox();
    // A fence needs durable tokens, and the temporary directory may be in memory.
    let old = format!("{old}?durable=true");
    let new = format!("sqlite:{}?durable=true", sandbox.path("new.db").display());
    let run = |store: &str, id: &str| {
        let write = r#""$LEASEHOLD" fence run --file ledger.fence true"#;
        sandbox.run(&["--store", store, "--once-for", id, "ledger"], write).end().code
    };
    assert_eq!(run(&old, "monday"), Some(0));

    let guide = include_str!("../../../docs/guides/changing-stores.md");
    // The blocks of the way forward, without the SQL fence.
    let blocks = guide.split("```").filter_map(|block| block.strip_prefix("sh\n")).take(3);
    let lines: Vec<_> = blocks.flat_map(str::lines).filter(|line| !line.contains("psql")).collect();
    let lines = lines.join("\n");
    let script = format!(
        "set -e; leasehold() {{ \"$LEASEHOLD\" \"$@\"; }}; OLD='{old}' NEW='{new}' FENCE=ledger.fence\n{lines}"
    );
    let moved = sandbox.run(&["operator"], &script).end();
    assert!(moved.code == Some(0) && moved.out.contains("the old store can be dropped"), "{moved:?}");
    assert_eq!([run(&new, "monday"), run(&new, "tuesday"), run(&old, "friday")], [75, 0, 77].map(Some));
}

#[test]
fn move_succeeds_only_if_the_store_can_be_dropped() {
    let (sandbox, old) = sandbox();
    let gate = |options: &[&str]| sandbox.exec(&[&["move", "--json", "--move-from", &old], options].concat());
    assert_eq!(sandbox.exec(&["move"]).code, Some(64));
    assert_eq!(
        sandbox.exec(&["move", "--move-from", "sqlite:typo.db"]).code,
        Some(78),
        "a mistyped path counts as an empty store"
    );

    assert_eq!(sandbox.exec(&["run", "--store", &old, "--once-for", "monday", "app/job", "true"]).code, Some(0));
    let holder = sandbox.run(&["--store", &old, "straggler"], &format!("echo yes > started; {UNTIL_GO}"));
    sandbox.line("started");
    assert_eq!(gate(&["--prefix", "app/", "--read-only"]).code, Some(75));
    let copied = gate(&["--prefix", "app/"]);
    assert_eq!((copied.code, copied.json()["copied"].as_u64()), (Some(0), Some(1)), "{copied:?}");
    let waiting = gate(&[]);
    assert!(waiting.code == Some(75) && waiting.json()["pending"][0]["name"] == "straggler", "{waiting:?}");
    assert_eq!(gate(&["--back"]).code, Some(0));
    sandbox.go();
    holder.end();
    assert_eq!(gate(&[]).code, Some(0));
}

#[test]
fn move_to_a_quorum_names_what_would_be_lost() {
    let (sandbox, old) = sandbox();
    assert_eq!(sandbox.exec(&["run", "--store", &old, "--once-for", "monday", "job", "true"]).code, Some(0));
    let members = ["a", "b", "c"].map(|name| format!("sqlite:{}", sandbox.path(name).display()));
    std::fs::write(sandbox.path("locks.toml"), format!("[locks.app]\nmembers = {members:?}\nmove-from = {old:?}"))
        .unwrap();

    let findings = sandbox.exec(&["doctor", "--config", "locks.toml"]).out;
    assert!(findings.contains("capabilities") && !findings.contains("both stores have the same"), "{findings}");
    let result = sandbox.exec(&["move", "--config", "locks.toml"]);
    assert_eq!(result.code, Some(78), "{result:?}");
    assert!(result.out.contains("lost: \"job\"") && result.out.contains("keeps no run records"), "{result:?}");
}

#[test]
fn same_file_under_another_name_is_refused() {
    let sandbox = Sandbox::initialized();
    let result = sandbox.exec(&["run", "--move-from", "sqlite:locks.db", "job", "true"]);
    assert!(result.code == Some(78) && result.err.contains("both have the realm"), "{result:?}");
}

#[test]
fn password_of_the_old_store_is_not_printed() {
    let sandbox = Sandbox::initialized();
    for args in [&["run", "job", "true"][..], &["status", "job"], &["doctor", "--json"]] {
        let output = sandbox.leasehold(args).env("LEASEHOLD_MOVE_FROM", "nostore://app:S3cret@host").output().unwrap();
        let result = CommandOutput::of(output);
        assert!(result.code == Some(78) && !format!("{result:?}").contains("S3cret"), "{result:?}");
    }
}

#[test]
fn old_store_of_a_profile_stays_with_its_new_store() {
    let (sandbox, old) = sandbox();
    let new = sandbox.store();
    let other = format!("sqlite:{}", sandbox.path("other.db").display());
    std::fs::write(sandbox.path("locks.toml"), format!("[locks.app]\nurl = {new:?}\nmove-from = {old:?}")).unwrap();
    assert_eq!(sandbox.exec(&["acquire", "--store", &old, "--ttl", "1h", "job"]).code, Some(0));
    for variable in ["LEASEHOLD_LOCKS_APP_URL", "LEASEHOLD_STORE"] {
        for (store, code) in [(&format!("{new}?busy_timeout=20s"), 75), (&other, 0)] {
            let mut command = sandbox.leasehold(&["run", "--try", "job", "true"]);
            command.env_remove("LEASEHOLD_STORE").env("LEASEHOLD_CONFIG", "locks.toml").env(variable, store);
            let result = CommandOutput::of(command.output().unwrap());
            assert_eq!(
                (result.code, result.err.contains("is ignored")),
                (Some(code), code == 0),
                "{variable}: {result:?}"
            );
        }
    }
    for (store, code) in [(&new, 75), (&other, 0)] {
        let nested = format!("cd /; LEASEHOLD_STORE={store} \"$LEASEHOLD\" run --try job true");
        let of_profile =
            sandbox.run(&["--config", "locks.toml", "outer"], &format!("env | grep old.db && exit 1; {nested}"));
        assert_eq!(of_profile.end().code, Some(code));
        let of_variable =
            sandbox.leasehold(&["run", "outer", "sh", "-c", &nested]).env("LEASEHOLD_MOVE_FROM", &old).output();
        assert_eq!(of_variable.unwrap().status.code(), Some(code));
    }
}

#[test]
fn move_with_a_prefix_does_not_approve_the_whole_store() {
    let (sandbox, old) = sandbox();
    assert_eq!(sandbox.exec(&["run", "--store", &old, "--once-for", "monday", "app/job", "true"]).code, Some(0));
    let result = sandbox.exec(&["move", "--move-from", &old, "--prefix", "ap/"]);
    assert!(result.out.contains("no name has the prefix \"ap/\"; names not compared: 1"), "{result:?}");
    assert!(!result.out.contains("can be dropped"), "{result:?}");
}
