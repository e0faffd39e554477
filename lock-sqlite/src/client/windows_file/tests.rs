//! What only a lock file on Windows does.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use lock_core::{ErrorKind, Locks, Result};
use rusqlite::Connection;
use tempfile::TempDir;

use crate::{SqliteConfig, SqliteStore};

const HOUR: Duration = Duration::from_secs(3600);

fn temp_path() -> (TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("locks.db");
    (directory, path)
}

async fn open(path: &Path) -> Result<Locks> {
    Ok(Locks::new(SqliteStore::open(SqliteConfig::new(path).durable(true)).await?))
}

async fn is_free(locks: Locks) -> bool {
    locks.lock("job").try_acquire().await.unwrap().is_some()
}

#[tokio::test]
async fn only_a_restarted_clock_ends_leases() {
    let (_directory, path) = temp_path();
    let before = open(&path).await.unwrap().for_correctness().unwrap();
    let old = before.lock("job").ttl(HOUR).acquire().await.unwrap();
    assert!(!is_free(open(&path).await.unwrap()).await);

    // After a reboot, the last write seems to lie in the future.
    let moved = Connection::open(&path).unwrap().execute("update last_write set at = at + 600000000000", []).unwrap();
    assert_eq!(moved, 1, "the grant did not store its time");
    let after = open(&path).await.unwrap().for_correctness().unwrap();
    let new = after.lock("job").ttl(HOUR).try_acquire().await.unwrap().expect("the old lease has ended");
    assert!(new.token().number() > old.token().number());
    assert!(!is_free(open(&path).await.unwrap()).await, "one reboot ended leases twice");
}

#[tokio::test]
async fn correctness_needs_a_declaration() {
    let (_directory, path) = temp_path();
    let error = Locks::new(SqliteStore::open(SqliteConfig::new(path)).await.unwrap()).for_correctness().unwrap_err();
    assert!(error.kind() == ErrorKind::TooWeak && error.to_string().contains("durable=true"), "{error}");
}

#[tokio::test]
async fn every_spelling_of_a_path_has_the_same_locks() {
    let (_directory, path) = temp_path();
    let locks = open(&path).await.unwrap();
    let _guard = locks.lock("job").ttl(HOUR).acquire().await.unwrap();
    let native = path.to_str().unwrap();
    let slashes = native.replace('\\', "/");
    for spelling in [native, &native.to_ascii_uppercase(), &slashes, &format!("///{slashes}")] {
        let config = SqliteConfig::from_url(&format!("sqlite:{spelling}").parse().unwrap()).unwrap();
        assert!(!is_free(open(&config.path).await.unwrap()).await, "{spelling}");
    }
    assert!(!is_free(open(&path.canonicalize().unwrap()).await.unwrap()).await);
}

#[tokio::test]
async fn open_files_cannot_be_removed_or_renamed() {
    let (directory, path) = temp_path();
    let _locks = open(&path).await.unwrap();
    for name in ["locks.db", "locks.db-wal", "locks.db-shm"] {
        let file = directory.path().join(name);
        assert!(fs::remove_file(&file).is_err(), "{name}");
        assert!(fs::rename(&file, directory.path().join("moved")).is_err(), "{name}");
        assert!(file.exists(), "{name}");
    }
}

#[tokio::test]
async fn unusable_paths_are_refused() {
    let (directory, path) = temp_path();
    fs::write(&path, "").unwrap();
    fs::hard_link(&path, directory.path().join("link.db")).unwrap();
    for (name, reason) in [("link.db", "hard links"), (".", "is a directory"), ("missing/locks.db", "must exist")] {
        let error = open(&directory.path().join(name)).await.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(reason), "{error}");
    }
}

#[tokio::test]
async fn another_machines_file_is_refused() {
    let (_directory, path) = temp_path();
    let _locks = open(&path).await.unwrap();
    Connection::open(&path).unwrap().execute("update meta set machine = 'other', boot = 'other'", []).unwrap();
    let error = open(&path).await.unwrap_err();
    assert!(error.to_string().contains("machine=adopt"), "{error}");
}
