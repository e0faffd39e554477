//! The connection to the file. A dedicated thread owns it and runs closures in batched transactions.

mod batch;
#[cfg_attr(windows, path = "windows_file/mod.rs")]
pub(crate) mod file;
mod machine;
mod op;
pub(crate) mod setup;
mod shared;
pub(crate) mod system;
mod thread;
mod transaction;
mod watch;

use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use lock_core::{Effect, Error, ErrorKind, PollInterval, Result};
use tokio::sync::oneshot;

use self::batch::{Context, Message};
use self::file::OpenFile;
pub(crate) use self::file::heartbeat::Heartbeat;
use self::file::identity::Inode;
use self::op::Op;
pub(crate) use self::op::OpKind;
use self::shared::Shared;
pub(crate) use self::transaction::Transaction;
pub(crate) use self::watch::Unmet;
use self::watch::Watch;
use crate::config::SqliteConfig;
use crate::error::{OpResult, worker_ended};
use crate::layout::keys::Key;

/// A handle to the thread, which stops when this is dropped.
pub(crate) struct Client {
    pub(crate) path: PathBuf,
    pub(crate) inode: Inode,
    pub(crate) poll_interval: PollInterval,
    pub(crate) busy_timeout: Duration,
    pub(crate) shared: Arc<Shared>,
    worker: mpsc::Sender<Message>,
}

impl Client {
    /// Starts the thread, which opens the file and calls `probe` on it.
    pub(crate) async fn open<T: Send + 'static>(
        config: SqliteConfig,
        probe: impl FnOnce(&OpenFile) -> T + Send + 'static,
    ) -> Result<(Client, T)> {
        let path = config.path.clone();
        let poll_interval = config.poll_interval();
        let shared = Arc::new(Shared::new());
        let busy_timeout = config.busy_timeout;
        let (worker, inbox) = mpsc::channel();
        let (opened, opening) = oneshot::channel();
        let context = Context { config, shared: shared.clone(), inbox };
        let probe = move |open: &OpenFile| (open.file.inode, probe(open));
        // The thread is not joined: dropping a store never blocks, and an open transaction ends with its connection.
        let builder = std::thread::Builder::new().name("lock-sqlite".to_owned());
        builder.spawn(move || thread::run(context, |open| drop(opened.send(open.map(probe))))).map_err(|error| {
            let text = format!("cannot start the worker thread for {}; check the thread limit", path.display());
            Error::refused(ErrorKind::Unavailable, text).with_source(error)
        })?;
        let (inode, probed) = opening.await.map_err(|_| worker_ended(&path, Effect::None))??;
        Ok((Client { path, inode, poll_interval, busy_timeout, shared, worker }, probed))
    }

    /// Runs `step` in a transaction. It may run again after a rollback, and it must refuse before it writes.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        kind: OpKind,
        step: impl Fn(&mut Transaction<'_>) -> OpResult<T> + Send + 'static,
    ) -> Result<T> {
        self.try_run(kind, move |tx| step(tx).map(Some)).await
    }

    /// Like [`run`](Client::run), but in a read transaction `step` may return `None` to ask for a write transaction.
    pub(crate) async fn try_run<T: Send + 'static>(
        &self,
        kind: OpKind,
        step: impl Fn(&mut Transaction<'_>) -> OpResult<Option<T>> + Send + 'static,
    ) -> Result<T> {
        let (op, outcome) = Op::new(kind, step);
        self.send(Message::Op(op))?;
        outcome.recv(|effect| worker_ended(&self.path, effect)).await
    }

    /// Waits until `check` returns `None`. It runs in a read transaction, once at the start and then after changes.
    pub(crate) async fn watch(
        &self,
        key: Key,
        check: impl Fn(&mut Transaction<'_>, &Key) -> OpResult<Option<Unmet>> + Send + 'static,
    ) -> Result<()> {
        let (watch, outcome) = Watch::new(key, Box::new(check));
        self.send(Message::Watch(Box::new(watch)))?;
        outcome.recv(|effect| worker_ended(&self.path, effect)).await
    }

    /// Closes the file unless there are waiters. A later operation opens it again.
    pub(crate) async fn close(&self) {
        let (closed, closing) = oneshot::channel();
        // A thread that has ended has closed the file too.
        let _ = self.send(Message::Close(closed));
        let _ = closing.await;
    }

    fn send(&self, message: Message) -> Result<()> {
        self.worker.send(message).map_err(|_| worker_ended(&self.path, Effect::None))
    }
}
