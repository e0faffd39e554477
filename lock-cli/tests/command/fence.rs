//! The fence on the command line.

use crate::place::Place;

#[test]
fn fence_admits_the_newest_holder_only() {
    let place = Place::new();
    let write = "\"$LEASEHOLD\" fence run --file f -- sh -c 'echo $LEASEHOLD_TOKEN >> written; exit 4'";
    assert_eq!(place.run(&["demo"], write).end().code, Some(4), "expected the writer's exit code");
    assert_eq!(place.run(&["demo"], write).end().code, Some(4));
    let realm = place.say(&["realm"]).out.trim().to_owned();
    for late in [&["--token", "1", "--realm", &realm][..], &["--token", &format!("x.1.{realm}")]] {
        let run = [&["fence", "run", "--file", "f", "--name", "demo"], late, &["--", "touch", "bad"]].concat();
        let said = place.say(&run);
        assert_eq!(said.code, Some(77), "{said:?}");
        assert!(said.err.contains("refuses token x.1."), "{said:?}");
    }
    assert_eq!(place.read("written"), "1\n2\n");
    assert!(!place.path("bad").exists());
    let shown = place.say(&["fence", "show", "--file", "f", "--json"]).json();
    assert_eq!(shown, serde_json::json!({ "realm": realm, "names": [{ "name": "demo", "token": 2 }] }));
}

#[test]
fn raised_fence_refuses_the_evicted_holder() {
    let place = Place::new();
    let script = "\"$LEASEHOLD\" fence run --file f -- true; echo > entered; while ! test -e go; do sleep 0.02; done; \"$LEASEHOLD\" fence run --file f -- touch bad; echo $? > status";
    let holder = place.run(&["--ttl", "1h", "demo"], script);
    place.line("entered");
    let broken = place.say(&["break", "demo", "--now"]).out;
    let token = broken.split_whitespace().find(|word| word.starts_with("x.")).expect("`break` prints the consumed token");
    let raised = place.say(&["fence", "raise", "--file", "f", "demo", token]);
    assert_eq!(raised.code, Some(0), "{raised:?}");
    std::fs::write(place.path("go"), "").unwrap();
    assert_eq!(place.line("status"), "77");
    assert!(!place.path("bad").exists());
    holder.end();
}

#[test]
fn foreign_realm_is_refused_until_adopted() {
    let place = Place::new();
    let enter = |realm: &str, token: &str| {
        place
            .say(&["fence", "run", "--file", "f", "--name", "n", "--token", token, "--realm", realm, "--", "true"])
            .code
    };
    assert_eq!((enter("a:1", "5"), enter("b:1", "9")), (Some(0), Some(77)));
    assert_eq!(place.say(&["fence", "adopt", "--file", "f", "b:1"]).code, Some(0));
    assert_eq!((enter("a:1", "6"), enter("b:1", "1")), (Some(77), Some(0)));
}

#[test]
fn mistyped_path_creates_no_fence() {
    let place = Place::new();
    for args in [
        &["fence", "show", "--file", "g"][..],
        &["fence", "raise", "--file", "g", "n", "1"],
        &["fence", "adopt", "--file", "g", "a:1"],
    ] {
        let said = place.say(args);
        assert_eq!(said.code, Some(78), "{said:?}");
    }
    assert!(!place.path("g").exists());
}

/// Starts `fence run` with this token in the background, and captures its output.
fn writer(place: &Place, token: &str, options: &[&str], script: &str) -> std::process::Child {
    let mut args = vec!["fence", "run", "--file", "f", "--name", "n", "--realm", "r", "--token", token];
    args.extend(options);
    args.extend(["--", "sh", "-c", script]);
    place.leasehold(&args).stdout(std::process::Stdio::piped()).stderr(std::process::Stdio::piped()).spawn().unwrap()
}

#[test]
fn writers_stay_ordered_if_the_lock_file_is_removed() {
    let place = Place::new();
    let first = writer(&place, "5", &[], "echo > entered; while ! test -e go; do sleep 0.02; done; echo 5 >> written");
    place.line("entered");
    let _ = std::fs::remove_file(place.path("f.lock"));
    let second = writer(&place, "6", &[], "echo 6 >> written");
    let third = writer(&place, "6", &["--wait", "300ms"], "echo bad >> written").wait_with_output().unwrap();
    assert_eq!(third.status.code(), Some(75), "{third:?}");
    let text = String::from_utf8(third.stderr).unwrap();
    assert!(text.contains("the fence f was not free within 300ms"), "{text}");
    std::fs::write(place.path("go"), "").unwrap();
    for writer in [first, second] {
        assert!(writer.wait_with_output().unwrap().status.success());
    }
    assert_eq!(place.read("written"), "5\n6\n");
}

#[test]
fn waiting_writer_prints_a_notice_unless_quiet() {
    let place = Place::new();
    let first = writer(&place, "5", &[], "echo > entered; while ! test -e go; do sleep 0.02; done");
    place.line("entered");
    let quiet = writer(&place, "6", &["-q"], "true");
    let mut told = writer(&place, "6", &[], "true");
    let mut line = String::new();
    std::io::BufRead::read_line(&mut std::io::BufReader::new(told.stderr.take().unwrap()), &mut line).unwrap();
    assert_eq!(line, "leasehold: waiting for the fence f: another process is writing\n");
    std::fs::write(place.path("go"), "").unwrap();
    assert!(first.wait_with_output().unwrap().status.success());
    assert!(told.wait().unwrap().success());
    let quiet = quiet.wait_with_output().unwrap();
    assert!(quiet.status.success() && quiet.stderr.is_empty(), "{quiet:?}");
}

#[test]
fn large_raise_requires_force() {
    let place = Place::new();
    let raise = |args: &[&str]| place.say(&[&["fence", "raise", "--file", "f", "--realm", "r"], args].concat());
    assert!(writer(&place, "7", &[], "true").wait().unwrap().success());
    for slip in [&["n", "700000"][..], &["another", "700000"]] {
        let said = raise(slip);
        assert_eq!(said.code, Some(64), "{said:?}");
        assert!(said.err.contains("far above") && said.err.contains("7") && said.err.contains("--force"), "{said:?}");
    }
    assert_eq!(raise(&["n", "8"]).code, Some(0));
    assert_eq!(raise(&["n", "--force", "700000"]).code, Some(0));
    assert_eq!(raise(&["n", "6999999"]).code, Some(0));
}

#[test]
fn readopted_realm_still_rejects_stale_holders() {
    let place = Place::new();
    let enter = |realm: &str, token: &str| {
        place
            .say(&["fence", "run", "--file", "f", "--name", "n", "--token", token, "--realm", realm, "--", "true"])
            .code
    };
    let adopt = |realm: &str| assert_eq!(place.say(&["fence", "adopt", "--file", "f", realm]).code, Some(0));
    assert_eq!(enter("a:1", "7"), Some(0));
    adopt("b:1");
    assert_eq!(enter("b:1", "1"), Some(0));
    adopt("a:1");
    assert_eq!((enter("a:1", "3"), enter("a:1", "7")), (Some(77), Some(0)));
}

#[test]
#[ignore = "needs root"]
fn show_needs_only_read_access() {
    use std::os::unix::fs::PermissionsExt;
    let place = Place::new();
    assert!(writer(&place, "7", &[], "true").wait().unwrap().success());
    // Run as another user who has read-only access to the fence.
    std::fs::set_permissions(place.path("f"), std::fs::Permissions::from_mode(0o444)).unwrap();
    std::fs::set_permissions(place.path(""), std::fs::Permissions::from_mode(0o755)).unwrap();
    let program = place.path("leasehold");
    std::fs::copy(assert_cmd::cargo::cargo_bin!("leasehold"), &program).unwrap();
    let as_nobody = |args: &[&str]| {
        let mut command = std::process::Command::new("setpriv");
        command.args(["--reuid=65534", "--regid=65534", "--clear-groups"]).arg(&program).args(args);
        let output = command.current_dir(place.path("")).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap())
    };
    let (code, text) = as_nobody(&["fence", "show", "--file", "f"]);
    assert_eq!((code, text.as_str()), (Some(0), "realm r\nn\t7\n"));
    let (code, text) = as_nobody(&["fence", "raise", "--file", "f", "n", "8"]);
    assert!(code == Some(78) && text.contains("ermission denied"), "{code:?} {text}");
}

#[test]
fn fence_on_tmpfs_prints_a_warning() {
    let place = Place::new();
    let folder = tempfile::tempdir_in("/dev/shm").unwrap();
    let file = folder.path().join("f");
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
    let say = |args: [String; 13]| place.say(&args.each_ref().map(String::as_str));
    let said = say(args("--wait=1m"));
    assert!(said.code == Some(0) && said.err.contains("stale tokens after a power loss"), "{said:?}");
    assert_eq!(say(args("--quiet")).err, "");
}
