//! Opening: accepted files, refused files, and the texts of the refusals.

mod holds;
mod migration;

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use crate::fixture::{TTL, TestDir, acquire, claim, connect, expect_held, free, reader, token, waiting_writer};
use lock_core::{Error, ErrorKind, LockStore, Registry, ReleaseOutcome, Space};
use lock_sqlite::{SqliteConfig, SqliteDriver, SqliteStore};
use lock_testkit::eventually;

/// Returns the error of opening `path`, and checks that it is one line that names the path.
async fn refusal(path: &Path) -> Error {
    let mut config = SqliteConfig::new(path);
    config.busy_timeout = Duration::from_millis(200);
    let error = SqliteStore::open(config).await.unwrap_err();
    let text = error.to_string();
    assert!(text.contains(path.to_str().unwrap()) && !text.contains('\n'), "{text}");
    assert!(!error.may_have_taken_effect(), "{text}");
    error
}

#[tokio::test]
async fn new_files_are_private() {
    let dir = TestDir::new();
    let store = dir.open().await;
    acquire(&store, &claim("x")).await;
    for name in ["locks.db", "locks.db-wal", "locks.db-shm"] {
        let mode = std::fs::metadata(dir.path().with_file_name(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
}

#[tokio::test]
async fn journal_mode_is_wal() {
    let dir = TestDir::new();
    let _store = dir.open().await;
    let mode: String = dir.connect().query_row("pragma journal_mode", [], |row| row.get(0)).unwrap();
    assert_eq!(mode, "wal");
}

#[tokio::test]
async fn url_opens_the_file_and_rejects_unknown_parameters() {
    let dir = TestDir::new();
    let registry = Registry::new().with(SqliteDriver);
    let url = format!("sqlite:{}", dir.path().display());
    let locks = registry.connect(&url).for_correctness().await.unwrap();
    let guard = locks.lock("x").try_acquire().await.unwrap().unwrap();
    assert!(guard.token().number() > 0);
    guard.release().await.unwrap();
    let error = registry.connect(format!("{url}?wal=off")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
}

#[tokio::test]
async fn stores_can_create_one_file_concurrently() {
    for _ in 0..5 {
        let dir = TestDir::new();
        let opening: Vec<_> = (0..8).map(|_| tokio::spawn(SqliteStore::open(dir.config()))).collect();
        let mut realms = Vec::new();
        for store in opening {
            realms.push(store.await.unwrap().unwrap().realm());
        }
        realms.dedup();
        assert_eq!(realms.len(), 1, "all stores should see one realm");
    }
}

#[tokio::test]
async fn directory_is_refused() {
    let dir = TestDir::new();
    let error = refusal(dir.path().parent().unwrap()).await;
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains("not a file"), "{error}");
}

#[tokio::test]
async fn missing_directory_is_refused_and_not_created() {
    let dir = TestDir::new();
    let path = dir.path().with_file_name("missing").join("locks.db");
    let error = refusal(&path).await;
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains("its directory must exist"), "{error}");
    assert!(!path.parent().unwrap().exists());
}

#[tokio::test]
async fn path_below_a_file_is_refused() {
    let dir = TestDir::new();
    std::fs::write(dir.path(), "").unwrap();
    assert_eq!(refusal(&dir.path().join("locks.db")).await.kind(), ErrorKind::InvalidConfig);
}

#[tokio::test]
async fn unwritable_location_is_refused() {
    let error = refusal(Path::new("/proc/locks.db")).await;
    assert!(matches!(error.kind(), ErrorKind::InvalidConfig | ErrorKind::Denied), "{error:?}");
}

#[tokio::test]
async fn device_is_refused() {
    assert_eq!(refusal(Path::new("/dev/null")).await.kind(), ErrorKind::InvalidConfig);
}

#[tokio::test]
async fn dangling_link_is_refused() {
    let dir = TestDir::new();
    std::os::unix::fs::symlink("nowhere", dir.path()).unwrap();
    assert_eq!(refusal(&dir.path()).await.kind(), ErrorKind::InvalidConfig);
}

#[tokio::test]
async fn non_database_file_is_refused_and_unchanged() {
    let dir = TestDir::new();
    let text = "this is a letter, and no database at all\n".repeat(100);
    std::fs::write(dir.path(), &text).unwrap();
    let error = refusal(&dir.path()).await;
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains("not an SQLite database"), "{error}");
    assert_eq!(std::fs::read_to_string(dir.path()).unwrap(), text);
}

#[tokio::test]
async fn foreign_database_is_refused_and_unchanged() {
    let dir = TestDir::new();
    connect(&dir.path()).execute_batch("create table invoice(id)").unwrap();
    let before = std::fs::read(dir.path()).unwrap();
    let error = refusal(&dir.path()).await;
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains("another program"), "{error}");
    assert_eq!(std::fs::read(dir.path()).unwrap(), before);
}

#[tokio::test]
async fn newer_layout_is_refused_and_unchanged() {
    let dir = TestDir::new();
    dir.open().await.close().await;
    dir.write("pragma user_version = 3");
    let error = refusal(&dir.path()).await;
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains("newer layout 3") && error.to_string().contains("supports layout 2"), "{error}");
    assert_eq!(dir.number("pragma user_version"), 3);
}

#[tokio::test]
async fn a_damaged_file_is_refused() {
    let dir = TestDir::new();
    dir.open().await.close().await;
    let log = dir.path().with_extension("db-wal");
    eventually("the removal of the log", async || !log.exists()).await;
    let mut bytes = std::fs::read(dir.path()).unwrap();
    // Only the header is left.
    bytes[100..].fill(0xff);
    std::fs::write(dir.path(), bytes).unwrap();
    let error = refusal(&dir.path()).await;
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains("is damaged"), "{error}");
}

#[tokio::test]
async fn busy_file_is_unavailable() {
    let dir = TestDir::new();
    std::fs::write(dir.path(), "").unwrap();
    let writer = dir.writer();
    assert_eq!(refusal(&dir.path()).await.kind(), ErrorKind::Unavailable);
    drop(writer);
    dir.open().await;
}

#[tokio::test]
async fn file_of_another_machine_is_refused_until_adopted() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let mine = claim("x");
    let before = acquire(&store, &mine).await.token.unwrap();
    store.close().await;
    drop(store);
    dir.write("update meta set machine = '00000000000000000000000000000001', boot = 'another', place = 'elsewhere'");
    let error = refusal(&dir.path()).await;
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains("another machine") && error.to_string().contains("machine=adopt"), "{error}");

    let mut config = dir.config();
    config.adopt = true;
    let store = SqliteStore::open(config.clone()).await.unwrap();
    assert_ne!(store.realm(), *before.realm());
    assert!(free(&store, "x").await, "adoption should end the leases");
    assert!(token(&store, &mine).await > before.number());
    // The file now belongs to this machine, so adopting it again changes nothing.
    let realm = store.realm();
    let again = SqliteStore::open(config).await.unwrap();
    assert_eq!(again.realm(), realm);
    assert!(!free(&again, "x").await);
    assert_eq!(dir.open().await.realm(), realm);
}

#[tokio::test]
async fn open_store_notices_adoption_by_another_machine() {
    let dir = TestDir::new();
    let store = dir.open().await;
    acquire(&store, &claim("x")).await;
    dir.write("update meta set boot = 'another'");
    let error = store.request(&claim("y")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(!error.may_have_taken_effect() && error.to_string().contains("another machine"), "{error}");
    assert!(store.inspect(claim("x").name(), Space::Locks).await.is_err());
}

#[tokio::test]
async fn reboot_ends_leases() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let before = token(&store, &claim("x")).await;
    acquire(&store, &reader("y")).await;
    expect_held(&store, &waiting_writer("y", TTL)).await;
    let realm = store.realm();
    store.close().await;
    drop(store);
    dir.write("update meta set boot = 'earlier'");
    let store = dir.open().await;
    assert_eq!(store.realm(), realm, "a reboot should keep the realm");
    assert!(free(&store, "x").await && free(&store, "y").await);
    assert_eq!(store.list(Space::Locks, None, 10).await.unwrap().len(), 0);
    assert!(token(&store, &claim("x")).await > before);
}

#[tokio::test]
async fn containers_of_one_kernel_share_a_file() {
    let dir = TestDir::new();
    let store = dir.open().await;
    acquire(&store, &claim("x")).await;
    dir.write("update meta set machine = '00000000000000000000000000000001'");
    let other = dir.open().await;
    assert!(!free(&other, "x").await);
    assert_eq!(other.realm(), store.realm());
}

#[tokio::test]
async fn hard_linked_file_is_refused() {
    let dir = TestDir::new();
    let other = dir.path().with_file_name("other.db");
    let store = dir.open().await;
    let mine = claim("x");
    acquire(&store, &mine).await;
    std::fs::hard_link(dir.path(), &other).unwrap();
    for path in [dir.path(), other.clone()] {
        let error = refusal(&path).await;
        assert_eq!(error.kind(), ErrorKind::InvalidConfig);
        assert!(error.to_string().contains("2 hard links"), "{error}");
    }
    // An open store keeps working, since no process can open the file by the other name.
    assert_eq!(store.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    std::fs::remove_file(other).unwrap();
    dir.open().await;
}

#[tokio::test]
async fn linked_log_is_refused() {
    let dir = TestDir::new();
    let log = dir.path().with_extension("db-wal");
    let store = dir.open().await;
    acquire(&store, &claim("x")).await;
    std::fs::hard_link(&log, log.with_extension("copy")).unwrap();
    assert!(refusal(&log.with_extension("db")).await.to_string().contains("hard links"));
    std::fs::remove_file(&log).unwrap();
    std::os::unix::fs::symlink(log.with_extension("copy"), &log).unwrap();
    assert!(refusal(&log.with_extension("db")).await.to_string().contains("is not a regular file"));
}

#[tokio::test]
async fn symlinked_paths_share_leases() {
    let dir = TestDir::new();
    let at = |name: &str| dir.path().with_file_name(name);
    std::fs::create_dir(at("real")).unwrap();
    std::os::unix::fs::symlink("real", at("linked")).unwrap();
    std::os::unix::fs::symlink("real/locks.db", at("link.db")).unwrap();
    let store = SqliteStore::open(SqliteConfig::new(at("linked").join("locks.db"))).await.unwrap();
    acquire(&store, &claim("x")).await;
    for path in [at("real").join("locks.db"), at("link.db"), at("real/../linked/./locks.db")] {
        let other = SqliteStore::open(SqliteConfig::new(path)).await.unwrap();
        assert!(!free(&other, "x").await);
    }
    assert!(at("real/locks.db-wal").exists() && !at("link.db-wal").exists());
    // The store notices that the path now leads elsewhere.
    std::fs::remove_file(at("linked")).unwrap();
    std::fs::create_dir(at("linked")).unwrap();
    let error = store.request(&claim("y")).await.unwrap_err();
    assert!(error.to_string().contains("removed or replaced"), "{error}");
}

#[tokio::test]
async fn existing_option_creates_no_file() {
    let dir = TestDir::new();
    let mut config = dir.config();
    config.existing = true;
    let error = SqliteStore::open(config.clone()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains("does not exist; check the path"), "{error}");
    let (registry, url) = (Registry::new().with(SqliteDriver), format!("sqlite:{}", dir.path().display()));
    let error = registry.connect(&url).existing().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(!dir.path().exists());
    let store = dir.open().await;
    acquire(&store, &claim("x")).await;
    assert!(!free(&SqliteStore::open(config).await.unwrap(), "x").await);
    let existing_only = registry.connect(&url).existing().await.unwrap();
    assert!(!existing_only.inspect("x").await.unwrap().is_empty());
}
