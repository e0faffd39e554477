//! Runs the command as it runs on macOS: without `/proc`, so that it knows only process groups.

use std::process::Command;

/// Runs `script` as the first process of a PID namespace, and returns its output. `/proc` has only what
/// macOS provides by other means: the executable's path and a boot ID.
fn run(script: &str) -> String {
    const SETUP: &str = r#"
        mount -t tmpfs none /proc && mkdir -p /proc/self /proc/sys/kernel/random || exit
        ln -s "$0" /proc/self/exe && echo boot >/proc/sys/kernel/random/boot_id || exit
        export LEASEHOLD="$0"
        await() { until [ -s "$1" ]; do sleep 0.02; done; }
    "#;
    let directory = tempfile::tempdir().expect("a directory");
    let output = Command::new("timeout")
        .args(["--signal=KILL", "120", "unshare", "--mount", "--pid", "--kill-child", "sh", "-c"])
        .args([&format!("{SETUP}\n{script}"), env!("CARGO_BIN_EXE_leasehold")])
        .env("LEASEHOLD_STORE", format!("sqlite:{}/locks.db", directory.path().display()))
        .env("TMPDIR", directory.path())
        .current_dir(directory.path())
        .output()
        .expect("unshare starts");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "needs root"]
fn lock_is_kept_until_a_signalled_group_exits() {
    let output = run(r#"
        member='trap "sleep 1; echo member ended; exit" TERM; echo >ready; while :; do sleep 0.02; done'
        "$LEASEHOLD" run job -- sh -c 'sh -c "$0" & wait' "$member" &
        await ready; kill $!; wait $!; echo "released $?"
    "#);
    assert_eq!(output, "member ended\nreleased 143\n");
}

#[test]
#[ignore = "needs root"]
fn member_ignoring_sigterm_is_killed_after_a_loss() {
    let output = run(r#"
        member='trap "" TERM; echo $$ >member; while :; do sleep 0.02; done'
        "$LEASEHOLD" run --ttl 10s --grace 1s job -- sh -c 'sh -c "$0" & wait' "$member" &
        await member; "$LEASEHOLD" break job >&2
        wait $! || echo lost
        kill -0 "$(cat member)" || echo "member is gone"
    "#);
    assert_eq!(output, "lost\nmember is gone\n");
}

#[test]
#[ignore = "needs root"]
fn steps_of_a_failed_command_end_before_the_release() {
    let output = run(r#"
        step='trap "echo TERM" TERM; echo $$ >step; while :; do sleep 0.02; done'
        for end in 'exit 3' 'kill -KILL $$'; do
            rm -f step
            "$LEASEHOLD" run --grace 3s --on-abandoned warn job -- \
                sh -c 'sh -c "$0" & until [ -s step ]; do sleep 0.02; done; '"$end" "$step"
            echo "released $?"
            kill -0 "$(cat step)" || echo "step is gone"
            "$LEASEHOLD" clear --abandoned job >&2 && echo marked
        done
    "#);
    assert_eq!(output, "TERM\nreleased 3\nstep is gone\nmarked\nTERM\nreleased 137\nstep is gone\nmarked\n");
}

#[test]
#[ignore = "needs root"]
fn server_outlives_a_success_and_in_its_own_group_a_failure() {
    let output = run(r#"
        "$LEASEHOLD" run --grace 1s job -- sh -c 'sleep 600 & echo $! >first'
        "$LEASEHOLD" run --grace 1s job -- bash -c 'set -m; sleep 600 & echo $! >second; exit 3'
        echo "released $?"
        kill "$(cat first)" && kill "$(cat second)" && echo "both ran"
    "#);
    assert_eq!(output, "released 3\nboth ran\n");
}

#[test]
#[ignore = "needs root"]
fn ignored_signal_stays_ignored() {
    let output = run(r#"trap '' HUP; "$LEASEHOLD" run job -- sh -c 'kill -HUP $$; echo survived'"#);
    assert_eq!(output, "survived\n");
}

#[test]
#[ignore = "needs root"]
fn deadline_file_lasts_as_long_as_the_command() {
    let output = run(r#"
        "$LEASEHOLD" run job -- sh -c 'wc -w <"$LEASEHOLD_DEADLINE"; echo "$LEASEHOLD_DEADLINE" >path'
        while [ -e "$(cat path)" ]; do sleep 0.02; done
    "#);
    assert_eq!(output, "4\n");
}
