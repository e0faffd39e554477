//! A queued operation and its caller.

use std::time::Instant;

use lock_core::kit::{ReplyReceiver, ReplySender, reply_channel};
use lock_core::{Error, Result};

use super::transaction::Transaction;
use crate::error::{OpError, OpResult};

/// The kind of transaction that an operation needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OpKind {
    /// Never writes.
    Read,
    /// Is synced only if it sets [`Transaction::needs_sync`]. It is also tried in a read transaction while another
    /// process writes.
    Request,
    /// A request that is expected to be refused, and so to need no sync. It is tried in a read transaction first.
    UnsyncedRequest,
    Write,
    /// Goes to the front of the queue.
    UrgentWrite,
    /// Is answered without a sync, so a power loss may undo it until a later commit is synced.
    UnsyncedWrite,
    /// Takes the write lock, but does not write.
    EmptyWrite,
}

impl OpKind {
    pub(super) fn is_request(self) -> bool {
        matches!(self, OpKind::Request | OpKind::UnsyncedRequest)
    }
}

pub(super) struct Op {
    pub(super) kind: OpKind,
    pub(super) submitted: Instant,
    pub(super) call: Box<dyn Call>,
}

impl Op {
    pub(super) fn new<T: Send + 'static>(
        kind: OpKind,
        step: impl Fn(&mut Transaction<'_>) -> OpResult<Option<T>> + Send + 'static,
    ) -> (Op, ReplyReceiver<T>) {
        let (reply, outcome) = reply_channel();
        (Op { kind, submitted: Instant::now(), call: Box::new(TypedCall { step, outcome: None, reply }) }, outcome)
    }
}

/// A closure and its reply channel, with the type of the outcome erased.
pub(super) trait Call: Send {
    /// Returns true if the caller is still waiting.
    fn is_wanted(&self) -> bool;

    /// Runs the closure and keeps its outcome. Returns false if it needs a write transaction.
    fn run(&mut self, tx: &mut Transaction<'_>) -> rusqlite::Result<bool>;

    /// Replies with the outcome that was kept.
    fn finish(self: Box<Self>);

    fn fail(self: Box<Self>, error: &Error);
}

struct TypedCall<F, T> {
    step: F,
    outcome: Option<Result<T>>,
    reply: ReplySender<T>,
}

impl<T: Send, F: Fn(&mut Transaction<'_>) -> OpResult<Option<T>> + Send> Call for TypedCall<F, T> {
    fn is_wanted(&self) -> bool {
        self.reply.is_wanted()
    }

    fn run(&mut self, tx: &mut Transaction<'_>) -> rusqlite::Result<bool> {
        if tx.writes {
            // If the thread ends before it replies, the effect is unknown.
            self.reply.set_sent();
        }
        self.outcome = match (self.step)(tx) {
            Ok(outcome) => outcome.map(Ok),
            Err(OpError::Refused(error)) => Some(Err(error)),
            Err(OpError::Sqlite(error)) => return Err(error),
        };
        Ok(self.outcome.is_some())
    }

    fn finish(self: Box<Self>) {
        if let Some(outcome) = self.outcome {
            self.reply.send(outcome);
        }
    }

    fn fail(self: Box<Self>, error: &Error) {
        self.reply.send(Err(error.clone()));
    }
}
