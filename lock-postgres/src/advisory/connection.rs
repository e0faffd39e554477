//! [`LockConnection`]: the handle of a connection that holds advisory locks.

use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::{Claim, Error, ErrorKind, LossReason, Result, Session};
use lock_sql::spawn;
use tokio::sync::{mpsc, oneshot};

use crate::advisory::command::{Acquisition, Command, HeldHere, LockId, PendingAcquire, PendingRead, PendingRelease};
use crate::advisory::held_locks::HeldLocks;
use crate::advisory::statements::AdvisoryStatements;
use crate::advisory::task::Task;
use crate::client::connection::Connection;
use crate::client::reply::Reply;
use crate::config::key_form::AdvisoryKey;
use crate::layout::record::token_limit;

/// A connection that holds advisory locks. A dedicated task owns it, so cancelling a caller aborts no statement. The
/// task runs one statement at a time, and batches the commands that arrive meanwhile.
///
/// If a statement's outcome is unknown, all leases of the session are lost. The connection is closed after their lock
/// delay, and the server then frees its locks.
#[derive(Clone, Debug)]
pub(super) struct LockConnection {
    /// The session whose leases it carries.
    pub(super) session: Session,
    commands: mpsc::UnboundedSender<Command>,
    has_locks: Arc<AtomicBool>,
}

impl LockConnection {
    /// Starts the task of a new connection.
    pub(super) fn start(
        connection: Connection,
        statements: Arc<AdvisoryStatements>,
        limit: Duration,
        session: Session,
        ends_with_session: bool,
        is_granted: fn(&Claim) -> bool,
    ) -> LockConnection {
        let (commands, inbox) = mpsc::unbounded_channel();
        // Ends the session when the task ends, for any reason.
        let end_session = DropGuard::new(session.clone(), |session| session.end(LossReason::SessionEnded));
        let has_locks = Arc::new(AtomicBool::new(false));
        let locks = HeldLocks::new(connection, statements, limit, has_locks.clone());
        let task = Task::new(locks, session.clone(), ends_with_session, is_granted);
        // This runs on the background runtime, which opened the connection.
        let running = Box::pin(async move {
            // Also dropped if the runtime shuts down.
            let _end_session = end_session;
            task.run(inbox).await;
        });
        spawn(running);
        LockConnection { session, commands, has_locks }
    }

    /// True if the connection may have an advisory lock, even one that was revoked.
    pub(super) fn has_locks(&self) -> bool {
        self.has_locks.load(Ordering::Acquire)
    }

    /// True if the task still takes commands, so that the connection may be alive.
    pub(super) fn is_open(&self) -> bool {
        !self.commands.is_closed()
    }

    /// Requests a lock. Returns `None` if the connection has ended.
    pub(super) async fn acquire(&self, claim: &Claim, key: AdvisoryKey) -> Option<Result<Acquisition>> {
        self.call(|reply| Command::Acquire(PendingAcquire { claim: claim.clone(), key, reply })).await
    }

    /// Reads who holds the claim's lock, unless this connection has locks or has ended.
    pub(super) async fn read_holder(&self, claim: &Claim, key: AdvisoryKey) -> Result<Option<Reply>> {
        let lock = LockId::of(claim, key);
        self.call(|reply| Command::ReadHolder(PendingRead { lock, reply })).await.unwrap_or(Ok(None))
    }

    /// Releases the lock of this claim; returns whether it had one.
    pub(super) async fn release(&self, claim: &Claim, key: AdvisoryKey) -> Option<Result<bool>> {
        let lock = LockId::of(claim, key);
        let token = token_limit(claim);
        self.call(|reply| Command::Release(PendingRelease { lock, token, reply })).await
    }

    /// The holders that still have their locks on this connection.
    pub(super) async fn heartbeat(&self) -> Option<Result<HeldHere>> {
        self.call(Command::Heartbeat).await
    }

    async fn call<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Option<T> {
        let (sender, reply) = oneshot::channel();
        self.commands.send(command(sender)).ok()?;
        reply.await.ok()
    }
}

/// Returns true if the connection broke. The server then frees its locks, and the task stops using it.
pub(super) fn is_connection_lost(error: &Error) -> bool {
    error.may_have_taken_effect() && error.kind() == ErrorKind::Unavailable
}
