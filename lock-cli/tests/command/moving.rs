//! `--move-from`, between two SQLite files.

use crate::command::sandbox::{CommandOutput, Sandbox, UNTIL_GO};

/// Returns a sandbox that uses the new store, and the URL of the old store.
fn sandbox() -> (Sandbox, String) {
    let sandbox = Sandbox::initialized();
    let old = format!("sqlite:{}", sandbox.path("old.db").display());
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
    let new = format!("sqlite:{}", sandbox.path("new.db").display());
    let run = |store: &str, id: &str| {
        let write = r#""$LEASEHOLD" fence run --file ledger.fence true"#;
        sandbox.run(&["--store", store, "--once-for", id, "ledger"], write).end().code
    };
    assert_eq!(run(&old, "monday"), Some(0));

    let guide = include_str!("../../../docs/guides/changing-stores.md");
    let lines = guide.split("```").find_map(|block| block.strip_prefix("sh\n")).unwrap();
    let script = format!("leasehold() {{ \"$LEASEHOLD\" \"$@\"; }}; OLD='{old}' NEW='{new}'\n{lines}");
    let moved = sandbox.run(&["operator"], &script).end();
    assert!(moved.code == Some(0) && moved.out.contains("both stores have the same"), "{moved:?}");
    assert_eq!([run(&new, "monday"), run(&new, "tuesday"), run(&old, "friday")], [75, 0, 77].map(Some));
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
