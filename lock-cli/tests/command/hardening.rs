//! The command under the mounts and the system call filter of a hardened systemd service.

use std::process::Command;

use crate::command::sandbox::Sandbox;

const RUN: &str = "$LEASEHOLD -q --store sqlite:$PWD/data/locks.db run job -- true";
const RUN_BY_LINK: &str = "ln -s data/locks.db link.db; $LEASEHOLD -q --store sqlite:$PWD/link.db run job -- true";
const FENCE: &str = "$LEASEHOLD -q fence run --file data/fence --name job --realm test --token 1 -- true";
/// It exits with 1 after any warning, such as the one for a tmpfs.
const DOCTOR: &str = "$LEASEHOLD doctor sqlite:$PWD/data/locks.db 2>/dev/null || [ $? = 1 ]";

/// Runs a script that must succeed, in a new directory with the subdirectory `data`. Returns all its output.
fn run_under(wrapper: &[&str], script: &str) -> String {
    let sandbox = Sandbox::new();
    let mut command = Command::new("env");
    command.args(wrapper).args(["sh", "-ec", &format!("exec 2>&1; mkdir data; {script}")]);
    command.current_dir(sandbox.path("")).env("LEASEHOLD", env!("CARGO_BIN_EXE_leasehold"));
    let output = command.output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn run_in_mount_namespace(script: &str) -> String {
    // `--make-rprivate` fails if the root is not a mount point, as after `chroot`, so its error is ignored.
    let script = format!("mount --make-rprivate / 2>/dev/null || :; {script}");
    run_under(&["unshare", "--mount", "--propagation", "unchanged"], &script)
}

#[test]
#[ignore = "needs root"]
fn only_files_in_a_private_temporary_directory_get_a_warning() {
    let directories = "mkdir -p systemd-private-1-a.service-x/tmp volume memory other; \
        mount -t tmpfs -o mode=700 tmpfs memory; mkdir memory/tmp memory/var-tmp";
    let cases = [
        ("mount --bind systemd-private-*/tmp data", true),
        ("mount --bind memory/tmp data; mount --bind memory/var-tmp other", true),
        ("mount --bind memory/tmp other; mount --bind memory/var-tmp data", true),
        ("mount --bind systemd-private-*/tmp other", false),
        ("mount --bind systemd-private-*/tmp data; mount --bind volume data", false),
        ("mount --bind memory data", false),
        ("mount --bind memory/tmp data", false),
    ];
    let commands = [RUN, RUN_BY_LINK, FENCE, DOCTOR];
    for (mounts, is_private) in cases {
        let output = run_in_mount_namespace(&format!("{directories}; {mounts}; {}", commands.join("; ")));
        let expected = if is_private { commands.len() } else { 0 };
        assert_eq!(output.matches("StateDirectory=").count(), expected, "{mounts}: {output}");
    }
}

#[test]
#[ignore = "needs root"]
fn hidden_boot_id_names_the_setting() {
    let output = run_in_mount_namespace(&format!("mount -t proc -o subset=pid proc /proc; {RUN} || echo code $?"));
    assert!(output.contains("ProcSubset=pid") && output.contains("code 78"), "{output}");
}

#[test]
fn new_fence_needs_no_change_of_owner() {
    let filter = ["strace", "-f", "-qq", "--trace=/chown", "--inject=/chown:signal=KILL"];
    let files = run_under(&filter, &format!("{FENCE}; ls data"));
    assert!(files.lines().any(|file| file == "fence"), "{files}");
}
