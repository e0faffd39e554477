//! The conformance suite on SQLite.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::{Deployment, Factory, Failure, async_trait};
use lock_core::{Fault, Faults, LockStore};
use lock_sqlite::{SqliteConfig, SqliteStore};
use tempfile::TempDir;

struct Sqlite;

struct Files {
    all: TempDir,
    /// The directory in use.
    current: Mutex<PathBuf>,
}

#[async_trait]
impl Factory for Sqlite {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        let all = tempfile::tempdir()?;
        let current = all.path().join("0");
        std::fs::create_dir(&current)?;
        Ok(Arc::new(Files { all, current: Mutex::new(current) }))
    }

    /// Long compared with a sync of a shared disk.
    fn ttl(&self) -> Duration {
        Duration::from_secs(3)
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        SqliteStore::FINDING_CODES
    }

    fn faults(&self) -> Faults {
        Fault::Crash.into()
    }
}

impl Files {
    fn current(&self) -> PathBuf {
        self.current.lock().expect("the mutex should not be poisoned").clone()
    }
}

#[async_trait]
impl Deployment for Files {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        let mut config = SqliteConfig::new(self.current().join("locks.db"));
        if cfg!(windows) {
            config = config.durable(true);
        }
        Ok(Arc::new(SqliteStore::open(config).await?))
    }

    /// Copies the files as a kill of every process would leave them.
    async fn inflict(&self, fault: Fault) -> Result<(), Failure> {
        if fault != Fault::Crash {
            return Err(format!("{fault} cannot be injected here").into());
        }
        let left = self.current();
        let number: u32 = left.file_name().and_then(|name| name.to_str()).unwrap_or_default().parse()?;
        let next = self.all.path().join((number + 1).to_string());
        copy(&left, &next)?;
        *self.current.lock().expect("the mutex should not be poisoned") = next;
        Ok(())
    }
}

/// Leaves out the log's index, whose locked bytes cannot be read. SQLite rebuilds it after a crash anyway.
#[cfg(windows)]
fn copy(from: &Path, to: &Path) -> Result<(), Failure> {
    std::fs::create_dir(to)?;
    for name in ["locks.db", "locks.db-wal"] {
        match std::fs::read(from.join(name)) {
            // A closed file has no log.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            contents => std::fs::write(to.join(name), contents?)?,
        }
    }
    Ok(())
}

/// Uses `cp`, because closing a file in this process would drop its locks on it.
#[cfg(unix)]
fn copy(from: &Path, to: &Path) -> Result<(), Failure> {
    let status = std::process::Command::new("cp").arg("-r").arg(from).arg(to).status()?;
    if status.success() { Ok(()) } else { Err(format!("cp: {status}").into()) }
}

fn main() -> ExitCode {
    lock_conformance::run(Sqlite)
}
