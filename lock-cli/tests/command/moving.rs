//! `--move-from`, between two SQLite files.

use crate::place::{Place, Said, UNTIL_GO};

/// Returns a sandbox that uses the new store, and the URL of the old store.
fn place() -> (Place, String) {
    let place = Place::used();
    let old = format!("sqlite:{}", place.path("old.db").display());
    (place, old)
}

#[test]
fn option_variable_and_profile_all_hold_both_stores() {
    let (place, old) = place();
    std::fs::write(place.path("locks.toml"), format!("[locks.app]\nurl = {:?}\nmove-from = {old:?}", place.store()))
        .unwrap();
    let holder = place.run(&["--store", &old, "job"], &format!("echo yes > started; {UNTIL_GO}"));
    place.line("started");
    let attempt = |options: &[&str]| place.leasehold(&[&["run", "--try"], options, &["job", "true"]].concat());
    let code = |command: &mut std::process::Command| command.output().unwrap().status.code();
    assert_eq!(code(&mut attempt(&[])), Some(0));
    assert_eq!(code(&mut attempt(&["--move-from", &old])), Some(75));
    assert_eq!(code(&mut attempt(&["--config", "locks.toml"])), Some(75));
    assert_eq!(code(attempt(&[]).env("LEASEHOLD_MOVE_FROM", &old)), Some(75));
    assert_eq!(code(attempt(&[]).env("LEASEHOLD_MOVE_FROM", "")), Some(78));
    std::fs::write(place.path("plain.toml"), format!("[locks.app]\nurl = {:?}", place.store())).unwrap();
    assert_eq!(code(attempt(&["--config", "plain.toml"]).env("LEASEHOLD_LOCKS_APP_MOVE_FROM", &old)), Some(75));
    place.go();
    assert_eq!(holder.end().code, Some(0));
}

#[test]
fn status_and_doctor_show_both_stores() {
    let (place, old) = place();
    let holder = place.run(&["--move-from", &old, "job"], &format!("echo yes > started; {UNTIL_GO}"));
    place.line("started");
    let say = |args: &[&str]| place.say(&[args, &["--move-from", &old]].concat());
    for said in [say(&["status", "job"]), say(&["doctor"])] {
        assert!(said.out.contains(&old) && said.out.contains(&place.store()), "{said:?}");
    }
    let (status, new_realm) = (say(&["status", "--json", "job"]).json(), say(&["realm"]).out);
    assert_eq!(status["realm"], place.say(&["realm", "--store", &old]).out.trim());
    assert!(status["new_token"].as_str().unwrap().ends_with(new_realm.trim()), "{status}");
    let findings = say(&["doctor", "--json"]).json()["findings"].to_string();
    assert!(["old store", "new store", "carry-over"].iter().all(|text| findings.contains(text)), "{findings}");
    place.go();
    assert_eq!(holder.end().code, Some(0));
}

#[test]
fn doctor_carries_over_idle_jobs_and_holds() {
    let (place, old) = place();
    let (job, report) = (["run", "--once-for", "monday", "job"], ["run", "--try", "--hold-at-least", "1h", "report"]);
    for args in [&job[..], &report] {
        assert_eq!(place.say(&[&["--store", &old], args, &["true"]].concat()).code, Some(0));
    }
    let severity = |options: &[&str]| {
        let found = place.say(&[&["doctor", "--json", "--move-from", &old], options].concat()).json();
        let findings = found["findings"].as_array().unwrap();
        findings.iter().find(|finding| finding["code"] == "carry-over").unwrap()["severity"].clone()
    };
    assert_eq!(severity(&["--read-only"]), "warning");
    assert_eq!(severity(&[]), "info");
    for args in [&job[..], &report] {
        assert_eq!(place.say(&[args, &["true"]].concat()).code, Some(75), "{args:?} ran again");
    }
}

#[test]
fn same_file_under_another_name_is_refused() {
    let place = Place::used();
    let said = place.say(&["run", "--move-from", "sqlite:locks.db", "job", "true"]);
    assert!(said.code == Some(78) && said.err.contains("both have the realm"), "{said:?}");
}

#[test]
fn password_of_the_old_store_is_not_printed() {
    let place = Place::used();
    for args in [&["run", "job", "true"][..], &["status", "job"], &["doctor", "--json"]] {
        let said = place.leasehold(args).env("LEASEHOLD_MOVE_FROM", "nostore://app:S3cret@host").output().unwrap();
        let said = Said::of(said);
        assert!(said.code == Some(78) && !format!("{said:?}").contains("S3cret"), "{said:?}");
    }
}
