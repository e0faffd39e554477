//! Opening a [`SqliteStore`].

use std::sync::{Arc, mpsc};

use lock_core::{ClockKind, Effect, Error, ErrorKind, Expiry, Fault, Faults, Guarantees, Offers, Result, WaitStyle};
use tokio::sync::oneshot;

use crate::config::SqliteConfig;
use crate::error::worker_ended;
use crate::shared::Shared;
use crate::store::SqliteStore;
use crate::thread;

impl SqliteStore {
    /// The guarantees of a file on a disk.
    ///
    /// Every commit is synced, and the machine's boot-time clock is not affected when the wall
    /// clock is set. A pause is survived too: if a process or the whole machine is stopped, the one
    /// clock that ends leases goes on for all alike, and nobody else can end a lease meanwhile. No
    /// other server could take over, so that tokens trivially survive a fail-over.
    pub(crate) const AT_BEST: Guarantees = Guarantees::NONE
        .records_survive(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::ClockStep, Fault::Pause]))
        .tokens_survive(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver, Fault::ClockStep, Fault::Pause]))
        .expiry(Expiry::Ttl(ClockKind::BootTime))
        .waiting(WaitStyle::Polled)
        .offers(Offers::ALL)
        .run_records(true)
        .holder_times(true);

    /// Opens the lock file, creating it if it does not exist.
    ///
    /// A file with layout 1 is migrated by the first write. Opening and reading leave it unchanged.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](ErrorKind::InvalidConfig) if the path cannot be used as a lock file, the
    /// file is from a newer version or another machine, or the file system or time namespace is
    /// unsupported. [`Denied`](ErrorKind::Denied) without write permission.
    /// [`Unavailable`](ErrorKind::Unavailable) if the disk is full or the file stays busy for
    /// `busy_timeout`.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the file is still opened in the background and then closed.
    pub async fn open(config: SqliteConfig) -> Result<SqliteStore> {
        config.check()?;
        let (path, poll_interval) = (config.path.clone(), config.poll_interval());
        let shared = Arc::new(Shared::new());
        let (worker, inbox) = mpsc::channel();
        let (opened, opening) = oneshot::channel();
        let theirs = shared.clone();
        // The thread is not joined: dropping a store never blocks, and an open transaction ends
        // with its connection.
        std::thread::Builder::new()
            .name("lock-sqlite".to_owned())
            .spawn(move || {
                thread::run(config, theirs, inbox, |result| {
                    // A caller that has gone has dropped the sender of the inbox as well.
                    let _ = opened.send(result);
                });
            })
            .map_err(|error| {
                let text = format!("cannot start the worker thread for {}; check the thread limit", path.display());
                Error::refused(ErrorKind::Unavailable, text).with_source(error)
            })?;
        let thread::Opened { facts, was_old } = opening.await.map_err(|_| worker_ended(&path, Effect::None))??;
        let guarantees = Self::AT_BEST.given(facts.all());
        Ok(SqliteStore { path, facts, was_old, guarantees, shared, worker, poll_interval })
    }
}
