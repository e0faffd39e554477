//! Files that are mounted, moved, renamed or replaced while they are in use.

use std::path::{Path, PathBuf};
use std::time::Duration;

use lock_core::{LockStore, ReleaseOutcome};
use lock_sqlite::{SqliteConfig, SqliteStore};
use lock_testkit::eventually;

use crate::fixture::{TestDir, acquire, claim, expect_held, free, token};
use crate::path_of;
use crate::process::{Process, run};

/// A shell that runs `setup` in a new mount namespace, and then the command that follows.
///
/// It also works if the root is not a mount point, as after `chroot`, where no mount can be made private.
fn in_container(setup: &str) -> [String; 7] {
    let script = format!("mount --make-rprivate / 2>/dev/null || :; {setup}; exec \"$0\" \"$@\"");
    ["unshare", "-m", "--propagation", "unchanged", "sh", "-ec", &script].map(str::to_owned)
}

impl Process {
    fn start_in(container: &[String; 7], arguments: &[&str]) -> Process {
        Process::start_under(&container.each_ref().map(String::as_str), arguments)
    }

    /// The output of a child with a short `busy_timeout` that opens this path in this container.
    fn open_in(container: &[String; 7], path: &Path) -> String {
        let mut child = Process::start_in(container, &["open", path.to_str().unwrap(), "300"]);
        child.send_line();
        let output = child.line();
        child.finish();
        output
    }

    fn open(path: &Path) -> String {
        Process::open_in(&in_container(":"), path)
    }
}

fn sidecar_path(path: &Path, suffix: &str) -> PathBuf {
    PathBuf::from(format!("{}{suffix}", path.display()))
}

pub(crate) async fn bind_mounted_file_is_refused() {
    let dir = TestDir::new();
    let mut holder = Process::start(&["hold", &path_of(&dir), "x", "600000"]);
    holder.number();
    let inside = dir.path().with_file_name("inside");
    std::fs::write(&inside, "").unwrap();
    let container = in_container(&format!("mount --bind {} {}", path_of(&dir), inside.display()));
    let output = Process::open_in(&container, &inside);
    assert!(output.starts_with("refused InvalidConfig") && output.contains("mount the directory"), "{output}");
    assert!(!sidecar_path(&inside, "-wal").exists(), "the refused open created a log");
}

pub(crate) async fn bind_mounted_log_is_refused() {
    for suffix in ["-wal", "-shm"] {
        let dir = TestDir::new();
        let mut holder = Process::start(&["hold", &path_of(&dir), "x", "600000"]);
        holder.number();
        let other = dir.path().with_file_name("other");
        std::fs::write(&other, "").unwrap();
        let log = sidecar_path(&dir.path(), suffix);
        let container = in_container(&format!("mount --bind {} {}", other.display(), log.display()));
        let output = Process::open_in(&container, &dir.path());
        assert!(output.starts_with("refused InvalidConfig") && output.contains("single file"), "{output}");
    }
}

pub(crate) async fn bind_mounted_directory_shares_leases() {
    let dir = TestDir::new();
    let inside = dir.path().with_file_name("inside");
    let outside = dir.path().with_file_name("outside");
    std::fs::create_dir(&inside).unwrap();
    std::fs::create_dir(&outside).unwrap();
    let container = in_container(&format!("mount --bind {} {}", outside.display(), inside.display()));
    let path = inside.join("locks.db");
    let mut holder = Process::start_in(&container, &["hold", path.to_str().unwrap(), "x", "600000"]);
    let theirs = holder.number();
    let store = SqliteStore::open(SqliteConfig::new(outside.join("locks.db"))).await.unwrap();
    assert_eq!(expect_held(&store, &claim("x")).await.by.token.unwrap().number(), theirs);
    holder.send_line();
    assert_eq!(holder.line(), "Held");
    holder.finish();
    assert!(token(&store, &claim("x")).await > theirs);
}

pub(crate) async fn renamed_file_is_refused_while_in_use() {
    let dir = TestDir::new();
    let mut holder = Process::start(&["steps", &path_of(&dir), "x", "600000"]);
    let first = holder.number();
    let moved = dir.path().with_file_name("moved.db");
    std::fs::rename(dir.path(), &moved).unwrap();
    let output = Process::open(&moved);
    assert!(output.starts_with("refused InvalidConfig") && output.contains("is in use with a different"), "{output}");
    assert!(!sidecar_path(&moved, "-wal").exists(), "the refused open created a log");
    let output = holder.run_step("renew");
    assert!(output.starts_with("Some(NotHeld)") && output.contains("removed or replaced"), "{output}");
    // The holder closes the file, and checkpoints its writes into it.
    eventually("a successful open", async || SqliteStore::open(SqliteConfig::new(&moved)).await).await;
    let store = SqliteStore::open(SqliteConfig::new(&moved)).await.unwrap();
    assert_eq!(expect_held(&store, &claim("x")).await.by.token.unwrap().number(), first);
    holder.end();
}

pub(crate) async fn removing_a_holders_log_admits_nobody_else() {
    type TakeAway = fn(&Path);
    let remove: TakeAway = |file| std::fs::remove_file(file).unwrap();
    let rename: TakeAway = |file| std::fs::rename(file, sidecar_path(file, ".old")).unwrap();
    let replace: TakeAway = |file| {
        run("cp", &[file.to_str().unwrap(), sidecar_path(file, ".copy").to_str().unwrap()]);
        std::fs::rename(sidecar_path(file, ".copy"), file).unwrap();
    };
    for (endings, take_away, is_replaced) in [
        (&["-wal", "-shm"][..], remove, false),
        (&["-wal"], remove, false),
        (&["-shm"], remove, false),
        (&["-wal", "-shm"], rename, false),
        (&["-wal"], replace, true),
    ] {
        let dir = TestDir::new();
        let path = path_of(&dir);
        let mut holder = Process::start(&["steps", &path, "x", "600000"]);
        let first = holder.number();
        endings.iter().for_each(|suffix| take_away(&sidecar_path(&dir.path(), suffix)));
        let output = Process::open(&dir.path());
        assert!(output.starts_with("refused InvalidConfig") && output.contains("-wal"), "{endings:?}: {output}");
        let output = holder.run_step("renew");
        assert!(output.starts_with("Some(NotHeld)") && output.contains("removed or replaced"), "{endings:?}: {output}");
        if is_replaced {
            // The replacement is older than what the holder has checkpointed.
            std::fs::remove_file(sidecar_path(&dir.path(), "-wal")).unwrap();
        }
        // The holder closes the file; its record and its token are not lost.
        eventually("a successful open", async || SqliteStore::open(dir.config()).await).await;
        let store = dir.open().await;
        assert_eq!(expect_held(&store, &claim("x")).await.by.token.unwrap().number(), first, "{endings:?}");
        let by = expect_held(&store, &claim("x")).await.by;
        store.break_lock(claim("x").name(), &by, lock_core::BreakMode::Now).await.unwrap();
        assert!(token(&store, &claim("x")).await > first);
        holder.end();
        assert!(!free(&store, "x").await, "the old holder's exit should not affect the new lease");
    }
}

pub(crate) async fn renamed_directory_keeps_leases_apart_from_its_successor() {
    let dir = TestDir::new();
    let (old, new) = (dir.path().with_file_name("old"), dir.path().with_file_name("new"));
    std::fs::create_dir(&old).unwrap();
    let mut holder = Process::start(&["steps", old.join("locks.db").to_str().unwrap(), "x", "600000"]);
    let theirs = holder.number();
    std::fs::rename(&old, &new).unwrap();
    let store = SqliteStore::open(SqliteConfig::new(new.join("locks.db"))).await.unwrap();
    assert_eq!(expect_held(&store, &claim("x")).await.by.token.unwrap().number(), theirs);
    // Another file appears at the old path, and is in use when the earlier user ends.
    std::fs::create_dir(&old).unwrap();
    let another = SqliteStore::open(SqliteConfig::new(old.join("locks.db"))).await.unwrap();
    let mine = claim("x");
    acquire(&another, &mine).await;
    drop(store);
    assert!(holder.run_step("renew").starts_with("Some(NotHeld)"));
    holder.end();
    assert_eq!(another.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert!(Process::open(&new.join("locks.db")).starts_with("open"));
}

pub(crate) async fn closed_processes_leave_no_log() {
    let dir = TestDir::new();
    let path = path_of(&dir);
    for mut child in ["a", "b"].map(|name| Process::start(&["closing", &path, name])) {
        assert_eq!(child.line(), "closed");
        child.finish();
    }
    let mut last = Process::start(&["closing", &path, "a"]);
    assert_eq!(last.line(), "closed");
    last.finish();
    for suffix in ["-wal", "-shm"] {
        assert!(!sidecar_path(&dir.path(), suffix).exists(), "{suffix} was not removed");
    }
    // So a plain copy has everything.
    let copy = dir.path().with_file_name("copy.db");
    std::fs::copy(dir.path(), &copy).unwrap();
    let store = SqliteStore::open(SqliteConfig::new(copy)).await.unwrap();
    assert_eq!(token(&store, &claim("a")).await, 3);
}

pub(crate) async fn overlay_has_the_guarantees_of_its_upper_layer() {
    // A volatile overlay ignores syncs.
    for (dir, options, survives) in [
        (TestDir::on_disk(), "", "true"),
        (TestDir::in_memory(), "", "false"),
        (TestDir::on_disk(), ",volatile", "false"),
    ] {
        let at = dir.path().parent().unwrap().display().to_string();
        let container = in_container(&format!(
            "cd {at}; mkdir lower upper work merged; \
             mount -t overlay -o lowerdir={at}/lower,upperdir={at}/upper,workdir={at}/work{options} overlay merged"
        ));
        let mut child = Process::start_in(&container, &["promise", &format!("{at}/merged/locks.db")]);
        assert_eq!(child.line(), survives);
        child.finish();
    }
    // The upper layer is not visible, as in most containers.
    let dir = TestDir::on_disk();
    let at = dir.path().parent().unwrap().display().to_string();
    let container = in_container(&format!(
        "cd {at}; mkdir lower up up/upper up/work merged; \
         mount -t overlay -o lowerdir={at}/lower,upperdir={at}/up/upper,workdir={at}/up/work overlay merged; \
         mount -t tmpfs tmpfs up"
    ));
    let mut child = Process::start_in(&container, &["promise", &format!("{at}/merged/locks.db")]);
    assert_eq!(child.line(), "false");
    child.finish();
}

pub(crate) async fn private_tmp_is_not_durable() {
    // systemd mounts a directory with the first name as a service's `/tmp`.
    for (source, survives) in [("systemd-private-1-a.service-x/tmp", "false"), ("volume", "true")] {
        let dir = TestDir::on_disk();
        let at = dir.path().parent().unwrap().display().to_string();
        let container = in_container(&format!("cd {at}; mkdir -p {source} data; mount --bind {source} data"));
        let mut child = Process::start_in(&container, &["promise", &format!("{at}/data/locks.db")]);
        assert_eq!(child.line(), survives, "{source}");
        child.finish();
    }
}

pub(crate) async fn machine_without_id_recognises_its_file_after_a_reboot() {
    let dir = TestDir::new();
    let path = path_of(&dir);
    let boot = dir.path().with_file_name("boot");
    std::fs::write(&boot, "11111111-2222-3333-4444-555555555555\n").unwrap();
    let nameless = "for id in /etc/machine-id /var/lib/dbus/machine-id; do \
                        if test -e $id; then mount --bind /dev/null $id; fi; done";
    let now = in_container(nameless);
    let later = in_container(&format!("{nameless}; mount --bind {} /proc/sys/kernel/random/boot_id", boot.display()));
    let mut holder = Process::start_in(&now, &["steps", &path, "x", "600000"]);
    let first = holder.number();
    holder.kill();
    // Another process of the same boot sees the lease,
    let mut other = Process::start_in(&now, &["try", &path, "x", "1000"]);
    assert!(other.line().ends_with("held"));
    other.finish();
    // and after a reboot it has ended.
    let mut next = Process::start_in(&later, &["hold", &path, "x", "600000"]);
    assert!(next.number() > first);
    next.kill();

    // A copy from before the reboot may be another machine's.
    let copy = dir.path().with_file_name("copy.db");
    dir.write(&format!("vacuum into '{}'", copy.display()));
    let output = Process::open_in(&now, &copy);
    assert!(output.starts_with("refused InvalidConfig") && output.contains("another machine"), "{output}");
}
