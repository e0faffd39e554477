//! The command's handling of SQLite files.

use crate::command::sandbox::Sandbox;

#[test]
fn finished_command_leaves_no_wal_files() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.run(&["demo"], "true").end().code, Some(0));
    for args in [&["status", "demo"][..], &["list"], &["realm"], &["break", "demo"]] {
        for ending in ["-wal", "-shm"] {
            assert!(!sandbox.path(&format!("locks.db{ending}")).exists(), "{ending} before {args:?}");
        }
        sandbox.exec(args);
    }
    // A plain copy of the file is therefore complete.
    std::fs::copy(sandbox.path("locks.db"), sandbox.path("copy.db")).unwrap();
    let again = ["run", "--store", "sqlite:copy.db", "demo", "--", "sh", "-c", "echo $LEASEHOLD_TOKEN"];
    assert_eq!(sandbox.exec(&again).out, "2\n");
}

#[test]
fn removed_file_loses_the_lease_and_is_reported() {
    for ending in ["", "-wal", "-shm"] {
        let sandbox = Sandbox::new();
        let holder = sandbox.run(&["--ttl", "6s", "other"], "echo > other; sleep 600");
        sandbox.line("other");
        std::fs::remove_file(sandbox.path(&format!("locks.db{ending}"))).unwrap();
        let result = holder.end();
        assert_eq!(result.code, Some(76), "{result:?}");
        let expected = format!("locks.db{ending} was removed or replaced");
        assert!(result.err.contains("was broken or has expired") && result.err.contains(&expected), "{result:?}");
    }
}

#[test]
#[ignore = "needs root"]
fn full_disk_loses_the_lease_and_is_reported() {
    let sandbox = Sandbox::new();
    let disk = sandbox.path("disk");
    std::fs::create_dir(&disk).unwrap();
    let run = |program: &str, args: &[&str]| {
        assert!(std::process::Command::new(program).args(args).status().unwrap().success(), "{program} {args:?}");
    };
    let at = disk.to_str().unwrap();
    run("mount", &["-t", "tmpfs", "-o", "size=512k", "tmpfs", at]);
    let store = format!("sqlite:{at}/locks.db");
    let mut command = sandbox.leasehold(&["run", "--ttl", "3s", "--store", &store, "demo", "--", "sh", "-c"]);
    command.arg("dd if=/dev/zero of=disk/filler bs=1k 2> filled; sleep 600");
    let output = command.output();
    run("umount", &["-l", at]);
    let output = output.unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(76), "{text}");
    assert!(text.contains("locks.db: the disk is full"), "{text}");
}
