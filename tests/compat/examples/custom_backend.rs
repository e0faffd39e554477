//! A complete store on `lock-cas`, which keeps its records in a directory shared by the processes of one machine.
//!
//! The backend only reads, conditionally writes and lists records. `CasStore` adds tokens, queues, readers, permits,
//! elections and jobs. See `docs/guides/writing-a-store.md`.
//!
//! Run with `cargo run --example custom_backend`.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use leasehold::store::{Clock, Effect, Error, ErrorKind, Locks, PollInterval, Result, async_trait};
use lock_cas::{Backend, CasConfig, CasStore, Read, Stamp, Stored, Update};

// Each subdirectory has at most one file per key. A key is a valid file name, but may be too long for a suffix.
const RECORDS: &str = "records";
const DRAFTS: &str = "drafts";
const WRITE_LOCKS: &str = "write-locks";

#[derive(Debug)]
pub(crate) struct Directory {
    root: PathBuf,
}

/// Opens the store in `root`, which must be on a local file system.
pub(crate) async fn open(root: &Path) -> Result<CasStore<Directory>> {
    let backend = Directory { root: root.to_owned() };
    backend.call(Effect::None, create_subdirectories).await?;

    // Nothing is synced, so `config.facts` stays empty, and the store promises no durability.
    let mut config = CasConfig::new("directory");
    // The defaults suit a remote HTTP server. Here reads are cheap, and there is one precise clock.
    config.poll_interval = PollInterval::new(Duration::from_millis(10), Duration::from_millis(50));
    config.clock_resolution = Duration::from_millis(10);
    config.clock_skew = Duration::from_millis(10);
    CasStore::open(backend, config, &Clock::system()).await
}

#[async_trait]
impl Backend for Directory {
    /// The body serves as its own version, because `CasStore` never writes the same body twice.
    type Version = String;

    async fn read(&self, key: &str) -> Result<Read<String>> {
        let key = key.to_owned();
        let body = self.call(Effect::None, move |root| read_record(root, &key)).await?;
        let stored = body.map(|body| Stored::new(body.clone(), Some(body)));
        Ok(Read { stored, stamp: stamp() })
    }

    async fn write(&self, key: &str, before: Option<&String>, update: &Update) -> Result<Option<(String, Stamp)>> {
        let key = key.to_owned();
        let before = before.cloned();
        let body = update.body.clone();
        let replace = move |root: &Path| replace_record(root, &key, before.as_deref(), &body);
        let is_written = self.call(Effect::Unknown, replace).await?;
        if is_written { Ok(Some((update.body.clone(), stamp()))) } else { Ok(None) }
    }

    async fn keys(&self) -> Result<Vec<String>> {
        self.call(Effect::None, list_keys).await
    }
}

impl Directory {
    /// Runs file operations on another thread, because a backend must not block. A failure reports `effect`.
    async fn call<T, F>(&self, effect: Effect, operation: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce(&Path) -> io::Result<T> + Send + 'static,
    {
        let root = self.root.clone();
        let joined = tokio::task::spawn_blocking(move || operation(&root)).await;
        let result = joined.unwrap_or_else(|error| Err(io::Error::other(error)));
        result.map_err(|error| {
            let kind = match error.kind() {
                io::ErrorKind::PermissionDenied => ErrorKind::Denied,
                _ => ErrorKind::Unavailable,
            };
            Error::new(kind, effect, format!("cannot access {}: {error}", self.root.display()))
        })
    }
}

/// This machine is the server, so its clock is the right one. A remote backend must report its server's clock.
fn stamp() -> Stamp {
    // Records are never deleted, so tokens need no floor.
    Stamp { date: Some(SystemTime::now()), token_floor: 0 }
}

fn create_subdirectories(root: &Path) -> io::Result<()> {
    for name in [RECORDS, DRAFTS, WRITE_LOCKS] {
        fs::create_dir_all(root.join(name))?;
    }
    Ok(())
}

fn read_record(root: &Path, key: &str) -> io::Result<Option<String>> {
    let records = root.join(RECORDS);
    match fs::read_to_string(records.join(key)) {
        Ok(body) => Ok(Some(body)),
        // A missing directory is an error, because it does not show that the lock is free.
        Err(error) if error.kind() == io::ErrorKind::NotFound && records.is_dir() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Writes `body` if the record is still `before`, and returns true if it did.
fn replace_record(root: &Path, key: &str, before: Option<&str>, body: &str) -> io::Result<bool> {
    // The file lock makes the check and the write atomic. Closing the file releases it.
    let write_lock = File::create(root.join(WRITE_LOCKS).join(key))?;
    write_lock.lock()?;
    if read_record(root, key)?.as_deref() != before {
        return Ok(false);
    }
    // Readers take no lock, so the whole body must appear at once.
    let draft = root.join(DRAFTS).join(key);
    fs::write(&draft, body)?;
    fs::rename(&draft, root.join(RECORDS).join(key))?;
    Ok(true)
}

fn list_keys(root: &Path) -> io::Result<Vec<String>> {
    let mut keys = Vec::new();
    // A scan can miss a file that is replaced meanwhile, so list the lock files, which never are.
    for entry in fs::read_dir(root.join(WRITE_LOCKS))? {
        let key = entry?.file_name().to_string_lossy().into_owned();
        if fs::exists(root.join(RECORDS).join(&key))? {
            keys.push(key);
        }
    }
    Ok(keys)
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    // Two handles that share nothing but the directory.
    let ours = Locks::new(open(directory.path()).await?);
    let theirs = Locks::new(open(directory.path()).await?);

    let guard = ours.lock("deploy").acquire().await?;
    let first_token = guard.token_if_any().cloned();
    assert!(theirs.lock("deploy").try_acquire().await?.is_none(), "two holders at once");
    assert_eq!(theirs.list_all().await?.locks.len(), 1);
    guard.release().await?;

    let guard = theirs.lock("deploy").acquire().await?;
    println!("After the release, the second handle holds the lock with token {:?}.", guard.token_if_any());
    assert!(guard.token_if_any() > first_token.as_ref(), "tokens must rise");
    guard.release().await?;
    Ok(())
}
