//! Small file systems that are full, read-only, or lose power.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use lock_core::{Attempt, ErrorKind, LockStore, ReleaseOutcome};
use lock_sqlite::{SqliteConfig, SqliteStore};
use lock_testkit::eventually;

use std::time::Duration;

use crate::fixture::{TestDir, acquire, claim, expect_held, free, token};
use crate::process::run;

/// A small file system, unmounted on drop.
struct Mounted(PathBuf);

impl Mounted {
    fn in_memory(dir: &TestDir) -> Mounted {
        Mounted::new(dir, "memory", &["-t", "tmpfs", "-o", "size=512k", "tmpfs"])
    }

    /// Mounts a disk image.
    fn on(dir: &TestDir, disk: &Path) -> Mounted {
        let name = format!("on-{}", disk.file_name().unwrap().to_str().unwrap());
        Mounted::new(dir, &name, &["-o", "loop", disk.to_str().unwrap()])
    }

    fn new(dir: &TestDir, name: &str, arguments: &[&str]) -> Mounted {
        let at = dir.path().with_file_name(name);
        std::fs::create_dir(&at).unwrap();
        run("mount", &[arguments, &[at.to_str().unwrap()]].concat());
        Mounted(at)
    }

    fn config(&self) -> SqliteConfig {
        SqliteConfig::new(self.0.join("locks.db"))
    }

    /// Writes until the disk is full; returns the file that fills it.
    fn fill(&self) -> PathBuf {
        let filler = self.0.join("filler");
        let mut file = std::fs::File::create(&filler).unwrap();
        while file.write_all(&[0; 4096]).is_ok() {}
        filler
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// A power loss keeps what is on the disk, and loses the page cache. So the test copies the disk image while the store
/// is in use, and examines the copy.
pub(crate) async fn acknowledged_writes_survive_a_power_loss() {
    let dir = TestDir::new();
    let disk = dir.path().with_file_name("disk");
    std::fs::File::create(&disk).unwrap().set_len(16 << 20).unwrap();
    run("mkfs.ext4", &["-q", disk.to_str().unwrap()]);
    let before = Mounted::on(&dir, &disk);
    let store = SqliteStore::open(before.config()).await.unwrap();
    let mine = claim("mine");
    let mut last = 0;
    for round in 0..3 {
        let released = claim("released");
        last = token(&store, &released).await.max(last);
        assert_eq!(store.release(&released, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
        let kept = acquire(&store, &mine).await.token.unwrap();
        // A release is not synced, but the state on disk must not be older than the grant.
        let ended = claim("ended");
        let given = token(&store, &ended).await;
        assert_eq!(store.release(&ended, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
        std::fs::write(before.0.join("not synced"), "x".repeat(5000)).unwrap();
        let copy = dir.path().with_file_name(format!("disk-{round}"));
        std::fs::copy(&disk, &copy).unwrap();

        let after = Mounted::on(&dir, &copy);
        let left = std::fs::read(after.0.join("not synced")).unwrap_or_default();
        assert!(left.is_empty(), "the copy contains unsynced data, so it does not simulate a power loss");
        let found = SqliteStore::open(after.config()).await.unwrap();
        let by = expect_held(&found, &claim("mine")).await.by;
        assert_eq!((by.holder, by.token), (Some(mine.holder()), Some(kept)));
        assert!(free(&found, "released").await);
        assert!(token(&found, &claim("released")).await > last);
        let next = match found.request(&claim("ended")).await.unwrap() {
            Attempt::Granted(lease) => lease.token.unwrap().number() - 1,
            Attempt::Held(held) => held.by.token.unwrap().number(),
        };
        assert_eq!(next, given, "the released lease's token should be on disk");
        std::fs::remove_file(before.0.join("not synced")).unwrap();
    }
}

pub(crate) async fn full_disk_is_unavailable_and_recovers_without_loss() {
    let dir = TestDir::new();
    let small = Mounted::in_memory(&dir);
    let store = Arc::new(SqliteStore::open(small.config()).await.unwrap());
    let mine = claim("mine");
    let first = token(&store, &mine).await;
    let filler = small.fill();
    // More concurrent requests than fit on one page, in one transaction: each gets its error.
    let others: Vec<_> = (0..20).map(|n| claim(&format!("{n}-{}", "x".repeat(400)))).collect();
    let asking = others.iter().map(|other| {
        let (store, other) = (store.clone(), other.clone());
        tokio::spawn(async move { store.request(&other).await.unwrap_err() })
    });
    for asked in asking.collect::<Vec<_>>() {
        let error = asked.await.unwrap();
        assert_eq!((error.kind(), error.may_have_taken_effect()), (ErrorKind::Unavailable, false), "{error:?}");
        assert!(error.to_string().contains("full") && error.is_retryable(), "{error}");
    }
    let by = expect_held(&store, &claim("mine")).await.by;
    assert_eq!((by.holder, by.token.unwrap().number()), (Some(mine.holder()), first));
    std::fs::remove_file(filler).unwrap();
    for other in &others {
        acquire(&store, other).await;
    }
    assert_eq!(store.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    // Closing removes the log, which frees its space.
    store.close().await;
    drop(store);
    let log = small.0.join("locks.db-wal");
    eventually("the removal of the log", async || !log.exists()).await;

    let _filler = small.fill();
    let error = SqliteStore::open(SqliteConfig::new(small.0.join("new.db"))).await.unwrap_err();
    assert_eq!((error.kind(), error.may_have_taken_effect()), (ErrorKind::Unavailable, false), "{error:?}");
    assert!(error.to_string().contains("new.db"), "{error}");
}

pub(crate) async fn read_only_file_system_is_denied() {
    let dir = TestDir::new();
    let small = Mounted::in_memory(&dir);
    let store = SqliteStore::open(small.config()).await.unwrap();
    acquire(&store, &claim("x")).await;
    drop(store);
    let log = small.0.join("locks.db-wal");
    eventually("the removal of the log", async || !log.exists()).await;
    let at = small.0.to_str().unwrap();
    eventually("a read-only remount", async || {
        let remount = Command::new("mount").args(["-o", "remount,ro", at]).stderr(Stdio::null()).status();
        remount.unwrap().success()
    })
    .await;
    for path in [small.config().path, small.0.join("new.db")] {
        let error = SqliteStore::open(SqliteConfig::new(&path)).await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_taken_effect()), (ErrorKind::Denied, false), "{error:?}");
        assert!(error.to_string().contains(path.to_str().unwrap()), "{error}");
    }
}
