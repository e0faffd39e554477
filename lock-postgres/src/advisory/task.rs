//! [`Task`]: executes the commands of one advisory lock connection.

use std::collections::HashSet;
use std::time::Duration;

use lock_core::{Claim, Error, Holder, LossReason, Result, Session};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use crate::advisory::command::{Acquisition, Command, HeldHere, PendingAcquire, PendingRead, PendingRelease};
use crate::advisory::held_locks::HeldLocks;
use crate::error::StepError;

/// The owner of one advisory lock connection. Commands queue up while a statement runs, and are then batched by kind.
pub(super) struct Task {
    locks: HeldLocks,
    session: Session,
    /// If true, the task ends with its session. Otherwise it ends when the last handle is dropped.
    ends_with_session: bool,
    /// Tells the session's holders from its waiters.
    is_granted: fn(&Claim) -> bool,
}

/// The connection must be closed.
struct Closed;

/// Interval of the task's own heartbeats, which notice a broken connection and a broken lock.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of commands that are executed together.
const MAX_BATCH_COMMANDS: usize = 128;

impl Task {
    pub(super) fn new(
        locks: HeldLocks,
        session: Session,
        ends_with_session: bool,
        is_granted: fn(&Claim) -> bool,
    ) -> Task {
        Task { locks, session, ends_with_session, is_granted }
    }

    /// Executes commands, and then closes the connection.
    pub(super) async fn run(mut self, inbox: mpsc::UnboundedReceiver<Command>) {
        self.serve(inbox).await;
        self.session.end(LossReason::SessionEnded);
        // A statement also times out if this process pauses during it. The server then still has the locks, and closing
        // the connection now would free them before their lock delay.
        self.session.until_closable(self.is_granted).await;
    }

    /// Executes commands until the connection is unusable or no longer needed. It continues during the lock delay of an
    /// expired session, so that each of its locks can be released or broken.
    async fn serve(&mut self, mut inbox: mpsc::UnboundedReceiver<Command>) {
        let mut next = Instant::now() + HEARTBEAT_INTERVAL;
        let session = self.session.clone();
        let mut commands = Vec::new();
        loop {
            let executed = tokio::select! {
                count = inbox.recv_many(&mut commands, MAX_BATCH_COMMANDS) => match count {
                    0 => Err(Closed),
                    _ => self.execute(std::mem::take(&mut commands)).await,
                },
                () = sleep_until(next) => {
                    next = Instant::now() + HEARTBEAT_INTERVAL;
                    closed_if_in_doubt(self.heartbeat().await.as_ref().err())
                }
                () = session.until_closable(self.is_granted), if self.ends_with_session => Err(Closed),
            };
            if executed.is_err() {
                return;
            }
        }
    }

    async fn execute(&mut self, commands: Vec<Command>) -> Result<(), Closed> {
        let mut requests = Vec::new();
        let mut reads = Vec::new();
        let mut releases = Vec::new();
        let mut heartbeats = Vec::new();
        for command in commands {
            match command {
                Command::Acquire(request) => requests.push(request),
                Command::ReadHolder(read) => reads.push(read),
                Command::Release(release) => releases.push(release),
                Command::Heartbeat(reply) => heartbeats.push(reply),
            }
        }
        // Held locks are released first, because a request may be waiting for them. Other releases come last, because
        // their request may be in the same batch.
        let (held, others) = releases.into_iter().partition(|release| self.locks.has(&release.lock));
        self.execute_steps::<PendingRelease>(held).await?;
        self.acquire(requests).await?;
        self.execute_steps(others).await?;
        for PendingRead { lock, reply } in reads {
            send(reply, self.locks.read_holder(&lock).await)?;
        }
        if heartbeats.is_empty() {
            return Ok(());
        }
        let held = self.heartbeat().await;
        for reply in heartbeats {
            send(reply, held.clone())?;
        }
        Ok(())
    }

    /// Requests locks. The next heartbeat releases the lock of a cancelled caller, whose claim is on no session.
    async fn acquire(&mut self, requests: Vec<PendingAcquire>) -> Result<(), Closed> {
        let mut keys = HashSet::new();
        let mut first = Vec::new();
        let mut repeated = Vec::new();
        for request in requests {
            // The server would grant a key twice to one connection, so only the first request for it is sent.
            let is_first = !self.locks.has_key(request.key) && keys.insert(request.key);
            if is_first {
                first.push(request);
            } else {
                repeated.push(request);
            }
        }
        self.execute_steps(first).await?;
        for PendingAcquire { claim, key, reply } in repeated {
            send(reply, self.locks.acquire_again(&claim, key).await)?;
        }
        Ok(())
    }

    /// Executes steps of one kind as a batch. After a failure that a single step may have caused, each half is retried.
    async fn execute_steps<S: Step>(&mut self, steps: Vec<S>) -> Result<(), Closed> {
        let mut parts = vec![steps];
        while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
            match S::execute(&part, &mut self.locks).await {
                Ok(outcomes) => {
                    for (step, outcome) in part.into_iter().zip(outcomes) {
                        send(step.into_reply(), outcome)?;
                    }
                }
                Err(failed) => {
                    for step in failed.bisect(part, &mut parts) {
                        send(step.into_reply(), Err(failed.error.clone()))?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Reads which locks were broken, and releases those whose claim has left the session.
    async fn heartbeat(&mut self) -> Result<HeldHere> {
        let wanted: HashSet<Holder> = self.session.claims().iter().map(Claim::holder).collect();
        let keeps_all = !self.ends_with_session;
        self.locks.heartbeat(|holder| keeps_all || wanted.contains(holder)).await.map(HeldHere)
    }
}

/// Sends the outcome to the caller. An unknown outcome closes the connection.
fn send<T>(reply: oneshot::Sender<Result<T>>, outcome: Result<T>) -> Result<(), Closed> {
    let closed = closed_if_in_doubt(outcome.as_ref().err());
    let _ = reply.send(outcome);
    closed
}

fn closed_if_in_doubt(error: Option<&Error>) -> Result<(), Closed> {
    if error.is_some_and(Error::may_have_taken_effect) { Err(Closed) } else { Ok(()) }
}

/// The outcome of each step of a batch, or the failure of the whole.
type Outcomes<T> = Result<Vec<Result<T>>, StepError>;

/// A command that one statement executes together with others of its kind.
trait Step: Send + Sync + Sized {
    type Outcome: Send;

    fn execute(steps: &[Self], locks: &mut HeldLocks) -> impl Future<Output = Outcomes<Self::Outcome>> + Send;

    /// The channel for its outcome.
    fn into_reply(self) -> oneshot::Sender<Result<Self::Outcome>>;
}

impl Step for PendingAcquire {
    type Outcome = Acquisition;

    async fn execute(steps: &[Self], locks: &mut HeldLocks) -> Outcomes<Acquisition> {
        Ok(locks.acquire(steps).await?.into_iter().map(Ok).collect())
    }

    fn into_reply(self) -> oneshot::Sender<Result<Acquisition>> {
        self.reply
    }
}

impl Step for PendingRelease {
    type Outcome = bool;

    async fn execute(steps: &[Self], locks: &mut HeldLocks) -> Outcomes<bool> {
        locks.release(&steps.iter().map(|release| (&release.lock, release.token)).collect::<Vec<_>>()).await
    }

    fn into_reply(self) -> oneshot::Sender<Result<bool>> {
        self.reply
    }
}
