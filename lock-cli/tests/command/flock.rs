//! The options of flock(1).

use crate::command::sandbox::Sandbox;

#[test]
fn options_behave_as_in_flock() {
    let sandbox = Sandbox::new();
    for (outer, inner, code) in [
        ("-x", "-n", 75),
        ("--exclusive", "--nonblock -E 9", 9),
        ("-e", "-w 0.05 -E 1", 1),
        ("-s", "--timeout 0 -x", 75),
        ("-s", "-n --shared", 3),
        ("-s", "-sw 60", 3),
    ] {
        let line = format!("$LEASEHOLD run {inner} job -c 'exit 3'");
        let output = sandbox.leasehold(&["run", outer, "job", "-c", &line]).env("SHELL", "").output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{outer} {inner}: {output:?}");
    }
}

#[test]
fn command_keeps_its_short_options() {
    let result = Sandbox::new().exec(&["run", "job", "echo", "a", "-n", "-c", "-w", "-x"]);
    assert_eq!(result.out, "a -n -c -w -x\n", "{result:?}");
}
