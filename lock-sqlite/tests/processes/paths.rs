//! Paths and places: files that are mounted, moved, renamed or replaced while they are in use.

use std::path::{Path, PathBuf};
use std::time::Duration;

use lock_core::{LockStore, ReleaseOutcome};
use lock_sqlite::{SqliteConfig, SqliteStore};
use lock_testkit::eventually;

use crate::fixture::{Folder, acquire, claim, expect_held, free, token};
use crate::path_of;
use crate::process::{Process, run};

/// A shell that runs `setup` in a mount namespace of its own, and then the command that follows.
///
/// It works in a root that is no mount of its own too, as after `chroot`: nothing can be made
/// private there.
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

pub(crate) async fn a_file_that_is_mounted_by_itself_is_refused() {
    let folder = Folder::new();
    let mut holder = Process::start(&["hold", &path_of(&folder), "x", "600000"]);
    holder.number();
    let inside = folder.path().with_file_name("inside");
    std::fs::write(&inside, "").unwrap();
    let container = in_container(&format!("mount --bind {} {}", path_of(&folder), inside.display()));
    let output = Process::open_in(&container, &inside);
    assert!(output.starts_with("refused InvalidConfig") && output.contains("mount the directory"), "{output}");
    assert!(!sidecar_path(&inside, "-wal").exists(), "it was looked at, and nothing was made");
}

pub(crate) async fn a_log_that_is_mounted_by_itself_is_refused() {
    for suffix in ["-wal", "-shm"] {
        let folder = Folder::new();
        let mut holder = Process::start(&["hold", &path_of(&folder), "x", "600000"]);
        holder.number();
        let other = folder.path().with_file_name("other");
        std::fs::write(&other, "").unwrap();
        let log = sidecar_path(&folder.path(), suffix);
        let container = in_container(&format!("mount --bind {} {}", other.display(), log.display()));
        let output = Process::open_in(&container, &folder.path());
        assert!(output.starts_with("refused InvalidConfig") && output.contains("single file"), "{output}");
    }
}

pub(crate) async fn a_folder_that_is_mounted_elsewhere_is_the_same_folder() {
    let folder = Folder::new();
    let inside = folder.path().with_file_name("inside");
    let outside = folder.path().with_file_name("outside");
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

pub(crate) async fn whoever_comes_by_a_new_name_of_a_file_in_use_is_refused() {
    let folder = Folder::new();
    let mut holder = Process::start(&["steps", &path_of(&folder), "x", "600000"]);
    let first = holder.number();
    let moved = folder.path().with_file_name("moved.db");
    std::fs::rename(folder.path(), &moved).unwrap();
    let output = Process::open(&moved);
    assert!(output.starts_with("refused InvalidConfig") && output.contains("is in use with a different"), "{output}");
    assert!(!sidecar_path(&moved, "-wal").exists(), "it was looked at, and nothing was made");
    let output = holder.run_step("renew");
    assert!(output.starts_with("Some(NotHeld)") && output.contains("removed or replaced"), "{output}");
    // It closes the file, and its writes stay with the file.
    eventually("a successful open", async || SqliteStore::open(SqliteConfig::new(&moved)).await).await;
    let store = SqliteStore::open(SqliteConfig::new(&moved)).await.unwrap();
    assert_eq!(expect_held(&store, &claim("x")).await.by.token.unwrap().number(), first);
    holder.end();
}

pub(crate) async fn a_log_that_is_taken_away_from_a_holder_lets_nobody_else_in() {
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
        let folder = Folder::new();
        let path = path_of(&folder);
        let mut holder = Process::start(&["steps", &path, "x", "600000"]);
        let first = holder.number();
        endings.iter().for_each(|suffix| take_away(&sidecar_path(&folder.path(), suffix)));
        let output = Process::open(&folder.path());
        assert!(output.starts_with("refused InvalidConfig") && output.contains("-wal"), "{endings:?}: {output}");
        let output = holder.run_step("renew");
        assert!(output.starts_with("Some(NotHeld)") && output.contains("removed or replaced"), "{endings:?}: {output}");
        if is_replaced {
            // The files that were put there are older than what the holder has merged.
            std::fs::remove_file(sidecar_path(&folder.path(), "-wal")).unwrap();
        }
        // The holder closes the file; its record and its token are not lost.
        eventually("a successful open", async || SqliteStore::open(folder.config()).await).await;
        let store = folder.open().await;
        assert_eq!(expect_held(&store, &claim("x")).await.by.token.unwrap().number(), first, "{endings:?}");
        let by = expect_held(&store, &claim("x")).await.by;
        store.break_lock(claim("x").name(), &by, lock_core::BreakMode::Now).await.unwrap();
        assert!(token(&store, &claim("x")).await > first);
        holder.end();
        assert!(!free(&store, "x").await, "the end of one who had to let go changes nothing");
    }
}

pub(crate) async fn a_folder_that_is_renamed_takes_its_leases_along_and_its_old_users_touch_nothing_new() {
    let folder = Folder::new();
    let (old, new) = (folder.path().with_file_name("old"), folder.path().with_file_name("new"));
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

pub(crate) async fn processes_that_end_leave_no_log_behind() {
    let folder = Folder::new();
    let path = path_of(&folder);
    for mut child in ["a", "b"].map(|name| Process::start(&["closing", &path, name])) {
        assert_eq!(child.line(), "closed");
        child.finish();
    }
    let mut last = Process::start(&["closing", &path, "a"]);
    assert_eq!(last.line(), "closed");
    last.finish();
    for suffix in ["-wal", "-shm"] {
        assert!(!sidecar_path(&folder.path(), suffix).exists(), "{suffix} stays");
    }
    // So a plain copy has everything.
    let copy = folder.path().with_file_name("copy.db");
    std::fs::copy(folder.path(), &copy).unwrap();
    let store = SqliteStore::open(SqliteConfig::new(copy)).await.unwrap();
    assert_eq!(token(&store, &claim("a")).await, 3);
}

pub(crate) async fn an_overlay_promises_what_its_upper_layer_does() {
    // A volatile overlay ignores syncs.
    for (folder, options, survives) in
        [(Folder::on_disk(), "", "true"), (Folder::in_memory(), "", "false"), (Folder::on_disk(), ",volatile", "false")]
    {
        let at = folder.path().parent().unwrap().display().to_string();
        let container = in_container(&format!(
            "cd {at}; mkdir lower upper work merged; \
             mount -t overlay -o lowerdir={at}/lower,upperdir={at}/upper,workdir={at}/work{options} overlay merged"
        ));
        let mut child = Process::start_in(&container, &["promise", &format!("{at}/merged/locks.db")]);
        assert_eq!(child.line(), survives);
        child.finish();
    }
    // Its upper layer is out of sight, as it is in most containers.
    let folder = Folder::on_disk();
    let at = folder.path().parent().unwrap().display().to_string();
    let container = in_container(&format!(
        "cd {at}; mkdir lower up up/upper up/work merged; \
         mount -t overlay -o lowerdir={at}/lower,upperdir={at}/up/upper,workdir={at}/up/work overlay merged; \
         mount -t tmpfs tmpfs up"
    ));
    let mut child = Process::start_in(&container, &["promise", &format!("{at}/merged/locks.db")]);
    assert_eq!(child.line(), "false");
    child.finish();
}

pub(crate) async fn a_machine_without_an_id_knows_its_file_again_after_a_reboot() {
    let folder = Folder::new();
    let path = path_of(&folder);
    let boot = folder.path().with_file_name("boot");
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
    let copy = folder.path().with_file_name("copy.db");
    folder.write(&format!("vacuum into '{}'", copy.display()));
    let output = Process::open_in(&now, &copy);
    assert!(output.starts_with("refused InvalidConfig") && output.contains("another machine"), "{output}");
}
