//! `acquire`, `extend`, `release` and `wait`, and the generated man pages and completions.

use std::fs::File;

use lock_testkit::Process;

use crate::command::sandbox::{Sandbox, until};

#[test]
fn acquire_and_release_work_across_processes() {
    let sandbox = Sandbox::new();
    let taken = sandbox.exec(&["acquire", "deploy", "--ttl", "1h", "--info", "pipeline 7"]);
    assert_eq!(taken.code, Some(0), "{taken:?}");
    let holder = taken.out.trim();
    let status = sandbox.exec(&["status", "deploy", "--json"]).json();
    assert_eq!((&status["holder"], &status["info"]), (&holder.into(), &"pipeline 7".into()));
    assert_eq!(sandbox.exec(&["acquire", "deploy", "--ttl", "1h", "--wait", "0s"]).code, Some(75));

    let stranger = sandbox.exec(&["release", "deploy", "--holder", "00000000000000000000000000000001"]);
    assert!(stranger.code == Some(76) && stranger.err.contains("is held by"), "{stranger:?}");
    assert_eq!(sandbox.exec(&["release", "deploy", "--holder", holder]).code, Some(0));
    assert_eq!(sandbox.exec(&["status", "deploy"]).out, "free\n");
    let again = sandbox.exec(&["release", "deploy", "--holder", holder]);
    assert!(again.code == Some(76) && again.err.contains("is free"), "{again:?}");
}

#[test]
fn release_uses_up_no_token() {
    let sandbox = Sandbox::new();
    let acquire = || sandbox.exec(&["acquire", "deploy", "--ttl", "1h", "--json"]).json();
    let first = acquire();
    assert_eq!(sandbox.exec(&["release", "deploy", "--holder", first["holder"].as_str().unwrap()]).code, Some(0));
    assert_eq!(acquire()["token"], first["token"].as_u64().unwrap() + 1);
}

#[test]
fn only_the_current_holder_can_extend() {
    let sandbox = Sandbox::new();
    let holder = sandbox.exec(&["acquire", "deploy", "--ttl", "1h"]).out;
    let extend = |holder: &str| sandbox.exec(&["extend", "deploy", "--holder", holder.trim(), "--ttl", "3h"]);
    let status = || sandbox.exec(&["status", "deploy", "--json"]).json();
    let before = status();
    let stranger = extend("00000000000000000000000000000001");
    assert!(stranger.code == Some(76) && stranger.err.contains("is held by"), "{stranger:?}");
    assert_eq!(extend(&holder).code, Some(0));
    let after = status();
    assert!(after["remaining_ms"].as_u64() > Some(7_200_000) && after["token"] == before["token"], "{after}");
    assert_eq!(sandbox.exec(&["release", "deploy", "--holder", holder.trim()]).code, Some(0));
    assert_eq!(extend(&holder).code, Some(76));
    assert_eq!(sandbox.exec(&["status", "deploy"]).out, "free\n");
}

#[test]
fn wait_returns_when_free_without_acquiring() {
    let sandbox = Sandbox::new();
    let holder = sandbox.exec(&["acquire", "deploy", "--ttl", "1h"]).out;
    let late = sandbox.exec(&["wait", "deploy", "--wait", "0s"]);
    assert!(late.code == Some(75) && late.err.contains("is held by"), "{late:?}");
    let mut waiting = sandbox.leasehold(&["wait", "deploy"]).spawn().unwrap();
    assert_eq!(sandbox.exec(&["release", "deploy", "--holder", holder.trim()]).code, Some(0));
    let ended = until("the end of the wait", || waiting.try_wait().unwrap());
    assert!(ended.success());
    assert_eq!(sandbox.exec(&["status", "deploy"]).out, "free\n");
}

#[test]
fn status_watch_prints_each_change() {
    let sandbox = Sandbox::initialized();
    let seen = File::create(sandbox.path("seen")).unwrap();
    let _following = Process::start(sandbox.leasehold(&["status", "--watch", "deploy"]).stdout(seen));
    let lines =
        |number| until("a change", || Some(sandbox.read("seen")).filter(|seen| seen.matches('\n').count() == number));
    assert_eq!(lines(1), "\"deploy\" is free\n");
    let holder = sandbox.exec(&["acquire", "deploy", "--ttl", "1h"]).out;
    assert!(lines(2).lines().nth(1).unwrap().starts_with("\"deploy\" is held by "));
    assert_eq!(sandbox.exec(&["release", "deploy", "--holder", holder.trim()]).code, Some(0));
    assert!(lines(3).ends_with("\n\"deploy\" is free\n"));
}

#[test]
fn list_has_six_columns_and_filters_by_prefix() {
    let sandbox = Sandbox::new();
    for name in ["reports/a", "reports/b", "other"] {
        assert_eq!(sandbox.exec(&["acquire", name, "--ttl", "1h"]).code, Some(0));
    }
    let listed = sandbox.exec(&["list", "reports/"]);
    let rows: Vec<Vec<_>> = listed.out.lines().map(|line| line.split('\t').collect()).collect();
    assert_eq!(rows.iter().map(|row| row[0]).collect::<Vec<_>>(), ["reports/a", "reports/b"]);
    assert!(rows.iter().all(|row| row.len() == 6 && row[1] == "lock" && !row[2].is_empty()), "{listed:?}");
    assert_eq!(sandbox.exec(&["list"]).out.lines().count(), 3);
}

#[test]
fn generate_writes_man_pages_and_completions() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.exec(&["generate", "shipped"]).code, Some(0));
    let read = |name: &str| sandbox.read(&format!("shipped/{name}"));
    assert!(read("leasehold.1").contains(".TH") && read("leasehold-run.1").contains("hold\\-at\\-least"));
    assert!(read("leasehold.bash").contains("complete") && !read("leasehold.fish").is_empty());
    assert!(read("_leasehold").starts_with("#compdef leasehold"));
    let help = sandbox.exec(&["run", "--help"]);
    assert!(help.out.contains("Exit codes:") && !sandbox.exec(&["--help"]).out.contains("generate"), "{help:?}");
}

#[test]
fn man_pages_have_sections_and_omit_help() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.exec(&["generate", "."]).code, Some(0));
    let page = sandbox.read("leasehold-run.1").replace('"', "");
    for part in [".SH EXAMPLES", ".SH ENVIRONMENT", "LEASEHOLD_PERIOD", ".SH EXIT CODES", "[OPTIONS] <NAME>"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(sandbox.path("leasehold-fence-run.1").exists() && !sandbox.path("leasehold-help.1").exists());
}

#[test]
fn bash_completes_options_values_and_the_command() {
    let sandbox = Sandbox::new();
    std::fs::write(sandbox.path("script"), sandbox.exec(&["completions", "bash"]).out).unwrap();
    let complete = |words: &str| {
        let script = format!(
            r#"source ./script; COMP_WORDS=(leasehold {words}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
            _leasehold_or_command leasehold "${{COMP_WORDS[-1]}}" "${{COMP_WORDS[-2]}}"; echo "${{COMPREPLY[0]}}""#
        );
        let output = std::process::Command::new("bash").args(["-c", &script]).current_dir(sandbox.path("")).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    let lines = ["run --reent", "run --once-per scr", "run --config scr", "run job -- compge"];
    assert_eq!(lines.map(complete), ["--reentrant\n", "scr\n", "script\n", "compgen\n"]);
}
