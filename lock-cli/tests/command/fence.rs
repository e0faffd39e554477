//! The fence on the command line.

use rustix::process::{Pid, Signal, kill_process};

use crate::command::sandbox::{CommandOutput, Sandbox, UNTIL_GO, is_running, state, until};

#[test]
fn fence_admits_the_newest_holder_only() {
    let sandbox = Sandbox::durable();
    let write = "\"$LEASEHOLD\" fence run --file f -- sh -c 'echo $LEASEHOLD_TOKEN >> written; exit 4'";
    assert_eq!(sandbox.run(&["demo"], write).end().code, Some(4), "expected the writer's exit code");
    assert_eq!(sandbox.run(&["demo"], write).end().code, Some(4));
    let realm = sandbox.exec(&["realm"]).out.trim().to_owned();
    for late in [&["--token", "1", "--realm", &realm][..], &["--token", &format!("x.1.{realm}")]] {
        let run = [&["fence", "run", "--file", "f", "--name", "demo"], late, &["--", "touch", "bad"]].concat();
        let result = sandbox.exec(&run);
        assert_eq!(result.code, Some(77), "{result:?}");
        assert!(result.err.contains("refuses token x.1."), "{result:?}");
    }
    assert_eq!(sandbox.read("written"), "1\n2\n");
    assert!(!sandbox.path("bad").exists());
    let shown = sandbox.exec(&["fence", "show", "--file", "f", "--json"]).json();
    assert_eq!(shown, serde_json::json!({ "realm": realm, "names": [{ "name": "demo", "token": 2 }] }));
}

#[test]
fn raised_fence_refuses_the_evicted_holder() {
    let sandbox = Sandbox::durable();
    let script = "\"$LEASEHOLD\" fence run --file f -- true; echo > entered; while ! test -e go; do sleep 0.02; done; \"$LEASEHOLD\" fence run --file f -- touch bad; echo $? > status";
    let holder = sandbox.run(&["--ttl", "1h", "demo"], script);
    sandbox.line("entered");
    let broken = sandbox.exec(&["break", "demo", "--now"]).out;
    let token =
        broken.split_whitespace().find(|word| word.starts_with("x.")).expect("`break` prints the consumed token");
    let raised = sandbox.exec(&["fence", "raise", "--file", "f", "demo", token]);
    assert_eq!(raised.code, Some(0), "{raised:?}");
    std::fs::write(sandbox.path("go"), "").unwrap();
    assert_eq!(sandbox.line("status"), "77");
    assert!(!sandbox.path("bad").exists());
    holder.end();
}

#[test]
fn foreign_realm_is_refused_until_adopted() {
    let sandbox = Sandbox::new();
    let enter = |realm: &str, token: &str| {
        sandbox
            .exec(&["fence", "run", "--file", "f", "--name", "n", "--token", token, "--realm", realm, "--", "true"])
            .code
    };
    assert_eq!((enter("a:1", "5"), enter("b:1", "9")), (Some(0), Some(77)));
    assert_eq!(sandbox.exec(&["fence", "adopt", "--file", "f", "b:1"]).code, Some(0));
    assert_eq!((enter("a:1", "6"), enter("b:1", "1")), (Some(77), Some(0)));
}

#[test]
fn mistyped_path_creates_no_fence() {
    let sandbox = Sandbox::new();
    for args in [
        &["fence", "show", "--file", "g"][..],
        &["fence", "raise", "--file", "g", "n", "1"],
        &["fence", "adopt", "--file", "g", "a:1"],
    ] {
        let result = sandbox.exec(args);
        assert_eq!(result.code, Some(78), "{result:?}");
    }
    assert!(!sandbox.path("g").exists());
}

/// Starts `fence run` with this token in the background, and captures its output.
fn writer(sandbox: &Sandbox, token: &str, options: &[&str], script: &str) -> std::process::Child {
    let mut args = vec!["fence", "run", "--file", "f", "--name", "n", "--realm", "r", "--token", token];
    args.extend(options);
    args.extend(["--", "sh", "-c", script]);
    sandbox.leasehold(&args).stdout(std::process::Stdio::piped()).stderr(std::process::Stdio::piped()).spawn().unwrap()
}

#[test]
fn writers_take_turns() {
    let sandbox = Sandbox::new();
    let first =
        writer(&sandbox, "5", &[], "echo > entered; while ! test -e go; do sleep 0.02; done; echo 5 >> written");
    sandbox.line("entered");
    let second = writer(&sandbox, "6", &[], "echo 6 >> written");
    let third = writer(&sandbox, "6", &["--wait", "300ms"], "echo bad >> written").wait_with_output().unwrap();
    assert_eq!(third.status.code(), Some(75), "{third:?}");
    let text = String::from_utf8(third.stderr).unwrap();
    assert!(text.contains("the fence f was not free within 300ms"), "{text}");
    std::fs::write(sandbox.path("go"), "").unwrap();
    for writer in [first, second] {
        assert!(writer.wait_with_output().unwrap().status.success());
    }
    assert_eq!(sandbox.read("written"), "5\n6\n");
}

#[test]
fn waiting_writer_prints_a_notice_unless_quiet() {
    let sandbox = Sandbox::new();
    let first = writer(&sandbox, "5", &[], "echo > entered; while ! test -e go; do sleep 0.02; done");
    sandbox.line("entered");
    let quiet = writer(&sandbox, "6", &["-q"], "true");
    let mut verbose = writer(&sandbox, "6", &[], "true");
    let mut line = String::new();
    std::io::BufRead::read_line(&mut std::io::BufReader::new(verbose.stderr.take().unwrap()), &mut line).unwrap();
    assert_eq!(line, "leasehold: waiting for the fence f: another process is writing\n");
    std::fs::write(sandbox.path("go"), "").unwrap();
    assert!(first.wait_with_output().unwrap().status.success());
    assert!(verbose.wait().unwrap().success());
    let quiet = quiet.wait_with_output().unwrap();
    assert!(quiet.status.success() && quiet.stderr.is_empty(), "{quiet:?}");
}

#[test]
fn large_raise_requires_force() {
    let sandbox = Sandbox::new();
    let raise = |args: &[&str]| sandbox.exec(&[&["fence", "raise", "--file", "f", "--realm", "r"], args].concat());
    assert!(writer(&sandbox, "7", &[], "true").wait().unwrap().success());
    for typo in [&["n", "700000"][..], &["another", "700000"]] {
        let result = raise(typo);
        assert_eq!(result.code, Some(64), "{result:?}");
        assert!(
            result.err.contains("far above") && result.err.contains("7") && result.err.contains("--force"),
            "{result:?}"
        );
    }
    assert_eq!(raise(&["n", "8"]).code, Some(0));
    assert_eq!(raise(&["n", "--force", "700000"]).code, Some(0));
    assert_eq!(raise(&["n", "6999999"]).code, Some(0));
}

#[test]
fn readopted_realm_still_rejects_stale_holders() {
    let sandbox = Sandbox::new();
    let enter = |realm: &str, token: &str| {
        sandbox
            .exec(&["fence", "run", "--file", "f", "--name", "n", "--token", token, "--realm", realm, "--", "true"])
            .code
    };
    let adopt = |realm: &str| assert_eq!(sandbox.exec(&["fence", "adopt", "--file", "f", realm]).code, Some(0));
    assert_eq!(enter("a:1", "7"), Some(0));
    adopt("b:1");
    assert_eq!(enter("b:1", "1"), Some(0));
    adopt("a:1");
    assert_eq!([enter("a:1", "3"), enter("a:1", "7"), enter("a:1", "8")], [Some(77), Some(77), Some(0)]);
}

/// The options of the three deployments of a move, and the realms of its two stores.
struct Move {
    old: Vec<String>,
    both: Vec<String>,
    new: Vec<String>,
    old_realm: String,
    new_realm: String,
}

impl Move {
    fn new(sandbox: &Sandbox) -> Move {
        let [old, new] =
            ["old.db", "new.db"].map(|file| format!("sqlite:{}?durable=true", sandbox.path(file).display()));
        let realm = |store: &str| {
            // The first lock creates the file.
            assert_eq!(sandbox.exec(&["run", "--store", store, "setup", "--", "true"]).code, Some(0));
            sandbox.exec(&["realm", "--store", store]).out.trim().to_owned()
        };
        Move {
            old: vec![format!("--store={old}")],
            both: vec![format!("--store={new}"), format!("--move-from={old}")],
            new: vec![format!("--store={new}")],
            old_realm: realm(&old),
            new_realm: realm(&new),
        }
    }
}

/// Runs `fence run` with these options under the lock `demo`, and returns its exit code.
fn write_in(sandbox: &Sandbox, deployment: &[String], options: &str) -> Option<i32> {
    let mut args: Vec<&str> = deployment.iter().map(String::as_str).collect();
    args.push("demo");
    let script = format!("echo $LEASEHOLD_SEQUENCER > last; \"$LEASEHOLD\" fence run --file f {options} -- true");
    sandbox.run(&args, &script).end().code
}

#[test]
fn every_way_to_pass_a_token_works_after_the_adoption() {
    let sandbox = Sandbox::durable();
    let stores = Move::new(&sandbox);
    assert_eq!(write_in(&sandbox, &stores.old, ""), Some(0));
    assert_eq!(sandbox.exec(&["fence", "adopt", "--file", "f", &stores.new_realm]).code, Some(0));
    for options in [
        "",
        "--sequencer $LEASEHOLD_SEQUENCER",
        "--token $LEASEHOLD_TOKEN",
        "--name demo --token $LEASEHOLD_TOKEN --realm $LEASEHOLD_REALM",
        "--token x.$LEASEHOLD_TOKEN.$LEASEHOLD_REALM",
        "--token $(echo $LEASEHOLD_SEQUENCER | cut -d. -f2-6)",
    ] {
        assert_eq!(write_in(&sandbox, &stores.both, options), Some(0), "{options}");
    }
    assert_eq!(write_in(&sandbox, &stores.both, "--token 1"), Some(77), "another lease's token was completed");
    assert_eq!(write_in(&sandbox, &stores.old, ""), Some(77));
}

#[test]
fn delayed_write_is_refused_after_moving_back() {
    for is_written_by_both in [true, false] {
        let sandbox = Sandbox::durable();
        let stores = Move::new(&sandbox);
        let adopt = |realm: &str| assert_eq!(sandbox.exec(&["fence", "adopt", "--file", "f", realm]).code, Some(0));
        assert_eq!(write_in(&sandbox, &stores.old, ""), Some(0));
        let delayed = sandbox.read("last");
        adopt(&stores.new_realm);
        assert_eq!(write_in(&sandbox, if is_written_by_both { &stores.both } else { &stores.new }, ""), Some(0));
        adopt(&stores.old_realm);
        let late = sandbox.exec(&["fence", "run", "--file", "f", "--sequencer", delayed.trim(), "--", "true"]);
        assert_eq!(late.code, Some(77), "{late:?}");
        assert_eq!(write_in(&sandbox, &stores.old, ""), Some(0));
    }
}

#[test]
fn fence_that_is_created_during_a_move_needs_no_adoption() {
    let sandbox = Sandbox::new();
    let stores = Move::new(&sandbox);
    let codes = [&stores.both, &stores.new, &stores.both, &stores.old].map(|options| write_in(&sandbox, options, ""));
    assert_eq!(codes, [Some(0), Some(0), Some(0), Some(77)]);
}

#[test]
fn adopt_creates_a_missing_fence_on_request() {
    let sandbox = Sandbox::new();
    let refusal = sandbox.exec(&["fence", "adopt", "--file", "f", "b:1"]);
    assert!(refusal.code == Some(78) && refusal.err.contains("--create"), "{refusal:?}");
    assert_eq!(sandbox.exec(&["fence", "adopt", "--create", "--file", "f", "b:1"]).code, Some(0));
    assert_eq!(sandbox.exec(&["fence", "show", "--file", "f"]).out, "realm b:1\n");
}

#[test]
#[ignore = "needs root"]
fn show_needs_only_read_access() {
    use std::os::unix::fs::PermissionsExt;
    let sandbox = Sandbox::new();
    assert!(writer(&sandbox, "7", &[], "true").wait().unwrap().success());
    // Run as another user who has read-only access to the fence.
    std::fs::set_permissions(sandbox.path("f"), std::fs::Permissions::from_mode(0o444)).unwrap();
    std::fs::set_permissions(sandbox.path(""), std::fs::Permissions::from_mode(0o755)).unwrap();
    let program = sandbox.copy_command("leasehold");
    let as_nobody = |args: &[&str]| {
        let mut command = std::process::Command::new("setpriv");
        command.args(["--reuid=65534", "--regid=65534", "--clear-groups"]).arg(&program).args(args);
        let output = command.current_dir(sandbox.path("")).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap())
    };
    let (code, text) = as_nobody(&["fence", "show", "--file", "f"]);
    assert_eq!((code, text.as_str()), (Some(0), "realm r\nn\t7\n"));
    let (code, text) = as_nobody(&["fence", "raise", "--file", "f", "n", "8"]);
    assert!(code == Some(78) && text.contains("ermission denied"), "{code:?} {text}");
}

#[test]
fn fence_on_tmpfs_prints_a_warning() {
    let sandbox = Sandbox::new();
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    let file = directory.path().join("f");
    let args = |quiet: &'static str| {
        [
            "fence",
            "run",
            quiet,
            "--file",
            file.to_str().unwrap(),
            "--name",
            "n",
            "--token",
            "1",
            "--realm",
            "r",
            "--",
            "true",
        ]
        .map(str::to_owned)
    };
    let exec = |args: [String; 13]| sandbox.exec(&args.each_ref().map(String::as_str));
    let result = exec(args("--wait=1m"));
    assert!(result.code == Some(0) && result.err.contains("stale tokens after a power loss"), "{result:?}");
    assert_eq!(exec(args("--quiet")).err, "");
}

#[test]
fn zero_wait_enters_an_idle_fence() {
    let sandbox = Sandbox::durable();
    for token in 1..=10 {
        let output = writer(&sandbox, &token.to_string(), &["--wait", "0s"], "true").wait_with_output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

#[test]
#[ignore = "needs root"]
fn group_member_writes_a_fence_that_it_cannot_replace() {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
    use std::os::unix::process::CommandExt;
    const NOBODY: u32 = 65_534;

    let sandbox = Sandbox::new();
    let program = sandbox.path("leasehold");
    // A descriptor in this process could leak to another test's child, and keep the copy from being executed.
    let copied =
        std::process::Command::new("cp").arg(assert_cmd::cargo::cargo_bin!("leasehold")).arg(&program).status();
    assert!(copied.unwrap().success());
    assert!(writer(&sandbox, "7", &[], "true").wait().unwrap().success());
    chown(sandbox.path("f"), None, Some(NOBODY)).unwrap();
    fs::set_permissions(sandbox.path("f"), Permissions::from_mode(0o660)).unwrap();
    let clean = sandbox.read("f");
    let record = clean.split_inclusive('\n').next_back().unwrap();
    let outdated = clean.clone() + &record.repeat(1_100);
    let torn = clean.clone() + &record[..20] + &"\0".repeat(200);
    let without_newline = clean.trim_end().to_owned() + "\0\0";
    for directory_mode in [0o755, 0o1777] {
        fs::set_permissions(sandbox.path(""), Permissions::from_mode(directory_mode)).unwrap();
        for content in [&outdated, &torn, &without_newline] {
            fs::write(sandbox.path("f"), content).unwrap();
            let mut member = std::process::Command::new(&program);
            member.args(["fence", "raise", "--file", "f", "other", "x.8.r"]).uid(NOBODY).gid(NOBODY);
            let output = member.current_dir(sandbox.path("")).output().unwrap();
            assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
            assert_eq!(sandbox.exec(&["fence", "show", "--file", "f"]).out, "realm r\nn\t7\nother\t8\n");
            assert_eq!(fs::metadata(sandbox.path("f")).unwrap().uid(), 0);
            assert!(!sandbox.path("f.new").exists());
        }
    }
}

#[test]
fn adopt_trims_a_realm_and_refuses_other_text() {
    let sandbox = Sandbox::new();
    let adopt = |realm: &str| sandbox.exec(&["fence", "adopt", "--create", "--file", "f", realm]);
    for padded in ["a:1 ", "a:1\r\n", "\u{feff}a:1", "\"a:1\""] {
        assert_eq!(adopt(padded).code, Some(0));
        assert_eq!(sandbox.exec(&["fence", "show", "--file", "f"]).out, "realm a:1\n");
    }
    for wrong in ["redis://app:S3cret@host", "sqlite:locks.db", "x.7.a:1", "realm a:1", "a:1+b:1", " "] {
        let result = adopt(wrong);
        assert!(result.code == Some(64) && !result.err.contains("S3cret"), "{result:?}");
    }
}

#[test]
fn token_of_a_broken_lease_raises_the_fence_in_either_realm() {
    let sandbox = Sandbox::durable();
    let stores = Move::new(&sandbox);
    let in_both = |args: &[&str]| sandbox.exec(&[args, &[&stores.both[0], &stores.both[1]]].concat()).json();
    assert_eq!(write_in(&sandbox, &stores.old, ""), Some(0));
    for realm in [&stores.old_realm, &stores.new_realm] {
        assert_eq!(sandbox.exec(&["fence", "adopt", "--file", "f", realm]).code, Some(0));
        let lease = in_both(&["acquire", "--json", "--ttl", "1h", "demo"]);
        let broken = in_both(&["break", "--json", "--now", "demo"]);
        let raised = sandbox.exec(&["fence", "raise", "--file", "f", "demo", broken["fence_token"].as_str().unwrap()]);
        assert_eq!(raised.code, Some(0), "{raised:?}");
        let evicted = format!("x.{}.{}+{}", lease["token"], stores.old_realm, broken["new_token"].as_str().unwrap());
        let late = sandbox.exec(&["fence", "run", "--file", "f", "--name", "demo", "--token", &evicted, "true"]);
        assert_eq!(late.code, Some(77), "{late:?}");
        assert_eq!(write_in(&sandbox, &stores.both, ""), Some(0));
    }
}

/// Runs a line in which `$WEAK` and `$DURABLE` take a lock in such a store, and `$FENCE` enters the fence `f`.
fn with_stores(sandbox: &Sandbox, line: &str) -> CommandOutput {
    let setup = r#"set -f; FENCE="$LEASEHOLD -q fence run --file f"
        WEAK="$LEASEHOLD run --store sqlite:weak.db?durable=false"
        DURABLE="$LEASEHOLD run --store sqlite:durable.db?durable=true""#;
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &format!("{setup}\n{line}")]).current_dir(sandbox.path("")).env_clear();
    shell.env("PATH", "/usr/bin:/bin").env("LEASEHOLD", env!("CARGO_BIN_EXE_leasehold"));
    CommandOutput::of(shell.output().unwrap())
}

#[test]
fn store_that_could_repeat_a_token_gives_every_variable_but_the_sequencer() {
    let sandbox = Sandbox::new();
    let set = "printenv LEASEHOLD_NAME LEASEHOLD_HOLDER LEASEHOLD_TOKEN LEASEHOLD_REALM LEASEHOLD_HELD";
    for (line, code) in [
        (&*format!("$WEAK a {set}"), 0),
        ("$WEAK a printenv LEASEHOLD_SEQUENCER", 1),
        ("$DURABLE a $WEAK b printenv LEASEHOLD_SEQUENCER", 1),
        ("$WEAK a $DURABLE b printenv LEASEHOLD_SEQUENCER", 0),
        ("$WEAK a --also b $WEAK c $WEAK --try --reentrant b true", 0),
    ] {
        let result = with_stores(&sandbox, line);
        assert_eq!(result.code, Some(code), "{line}: {result:?}");
    }
}

#[test]
fn inherited_lease_of_a_store_that_could_repeat_a_token_is_refused() {
    for (line, is_refused) in [
        ("$WEAK a $FENCE", true),
        ("$WEAK --read a $FENCE", true),
        ("$WEAK --slots 2 a $FENCE", true),
        ("$WEAK --once-for today a $FENCE", true),
        ("$WEAK a --also b $FENCE --name b", true),
        ("$WEAK a $WEAK --reentrant a $FENCE", true),
        ("$WEAK a env -u LEASEHOLD_HELD $FENCE", true),
        ("$LEASEHOLD elect --store sqlite:weak.db?durable=false a $FENCE", true),
        ("$DURABLE a $WEAK b $FENCE", true),
        ("$DURABLE a $WEAK b $FENCE --name a", false),
        ("$WEAK a $DURABLE b $FENCE", false),
        ("$WEAK a $DURABLE b $FENCE --name a", true),
        // The fence's realm selects the lease.
        ("$DURABLE a $FENCE true && $DURABLE a $WEAK a $FENCE", false),
        ("$WEAK a $LEASEHOLD run --store sqlite:weak.db?durable=true b $FENCE", false),
        ("$WEAK a $FENCE --name b --token 1 --realm r", false),
    ] {
        let result = with_stores(&Sandbox::new(), &format!("{line} echo written"));
        let expected = if is_refused { (Some(78), "") } else { (Some(0), "written\n") };
        assert_eq!((result.code, result.out.as_str()), expected, "{line}: {result:?}");
        assert!(!is_refused || result.err.contains("durable"), "{line}: {result:?}");
    }
}

#[test]
fn fence_stays_closed_until_the_writer_of_a_killed_run_has_ended() {
    let sandbox = Sandbox::new();
    // A script may use any descriptor below 10.
    let closed = "exec 3>&- 4>&- 5>&- 6>&- 7>&- 8>&- 9>&-";
    let mut old =
        writer(&sandbox, "1", &[], &format!("{closed}; echo $PPID > watchdog; {UNTIL_GO}; echo 1 >> written"));
    let watchdog = sandbox.line("watchdog").parse().unwrap();
    // Neither process may react to the other's end.
    kill_process(Pid::from_child(&old), Signal::STOP).unwrap();
    until("a stopped supervisor", || (state(old.id() as i32) == Some('T')).then_some(()));
    kill_process(Pid::from_raw(watchdog).unwrap(), Signal::KILL).unwrap();
    until("the end of the watchdog", || (!is_running(watchdog)).then_some(()));
    old.kill().unwrap();
    old.wait().unwrap();

    let early = writer(&sandbox, "2", &["--wait", "100ms"], "echo early >> written").wait_with_output().unwrap();
    sandbox.go();
    assert_eq!(early.status.code(), Some(75), "{early:?}");
    assert!(writer(&sandbox, "2", &[], "echo 2 >> written").wait().unwrap().success());
    assert_eq!(sandbox.read("written"), "1\n2\n");
}

#[test]
fn daemon_of_a_finished_writer_does_not_keep_the_fence() {
    let sandbox = Sandbox::new();
    let script = "echo > stay; setsid sh -c 'while test -e stay; do sleep 0.02; done' >/dev/null 2>&1 &";
    assert!(writer(&sandbox, "1", &[], script).wait().unwrap().success());
    let next = writer(&sandbox, "2", &["--wait", "0s"], "true").wait_with_output().unwrap();
    assert!(next.status.success(), "{next:?}");
}
