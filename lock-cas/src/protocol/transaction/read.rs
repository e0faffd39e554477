//! Reads the record of a transaction, and lets pending steps join it.

use std::time::Duration;

use futures_util::future::join;
use lock_core::kit::locked;
use lock_core::{Error, Result};

use super::{Base, MAX_STEPS, Transaction};
use crate::backend::Backend;
use crate::protocol::link::{Needs, QueueReading};
use crate::protocol::priority::BUSY_TIME;
use crate::protocol::slot::{Access, Part};
use crate::protocol::snapshot::Snapshot;

/// How long a reply's date is extrapolated with this machine's clock.
const MAX_CACHE_AGE: Duration = Duration::from_secs(60);

/// A record that was just read, and the steps that may still join the transaction.
pub(super) struct FreshRead<V> {
    pub(super) snapshot: Snapshot<V>,
    pub(super) joiners: Joiners,
}

/// The pending steps that a read is recent enough for.
pub(super) struct Joiners {
    count: usize,
    /// The failure of the read of the queue.
    queue_error: Option<Error>,
}

impl<B: Backend> Transaction<'_, B> {
    /// Returns a state of the record that saves the first read.
    pub(super) fn known_base(&mut self) -> Option<Base<B::Version>> {
        // Taken in every case, so that a transaction that fails leaves no outdated record behind.
        let last = self.memory.last.take();
        if self.steps.iter().all(|step| matches!(step.access(), Access::Enqueue | Access::Call)) {
            // The refused requests have just read it.
            let queue = self.link.slot.latest_queue()?;
            return Some(Base { snapshot: Snapshot::clone(&queue), is_cached: false });
        }
        if self.link.part == Part::Queue {
            let queue = self.link.slot.latest_queue()?;
            let is_old = self.started.since(queue.sent) >= MAX_CACHE_AGE;
            if is_old || self.steps.iter().any(|step| step.access() == Access::Dequeue) {
                return None;
            }
            return Some(Base { snapshot: Snapshot::clone(&queue), is_cached: true });
        }
        let snapshot = last?;
        // If it has several holders, the others have probably changed the record since.
        let is_shared = snapshot.record.entries.len() > 1;
        let is_old = self.started.since(snapshot.sent) >= MAX_CACHE_AGE;
        let are_for_holders = self.steps.iter().all(|step| step.access().is_for_holder());
        if is_shared || is_old || !are_for_holders {
            return None;
        }
        Some(Base { snapshot, is_cached: true })
    }

    pub(super) async fn read(&mut self) -> Result<Base<B::Version>> {
        let FreshRead { snapshot, joiners } = self.read_without_joining().await?;
        self.admit(joiners);
        Ok(Base { snapshot, is_cached: false })
    }

    /// Reads the record, and leaves the steps as they are, since their results may belong to an applied write.
    pub(super) async fn read_without_joining(&mut self) -> Result<FreshRead<B::Version>> {
        // Steps that were added before a read can join, so a holder never waits for the rounds of a waiter.
        let count = locked(&self.link.lane().pending).len();
        let needs = Needs {
            queue: self.has_step(Access::reads_queue),
            realm: self.has_step(|access| matches!(access, Access::Request { .. })),
        };
        let policy = self.policy();
        // Reading the requests now keeps the time between the read and the write short.
        let reading = if self.expects_priority_check() {
            let channel = self.link.priority_channel();
            let (reading, ()) = join(self.link.read(needs, &policy), self.memory.priority.check(&channel)).await;
            reading?
        } else {
            self.link.read(needs, &policy).await?
        };
        let mut joiners = Joiners { count, queue_error: None };
        self.queue = None;
        match reading.queue {
            QueueReading::Read(queue) => self.queue = Some(queue),
            QueueReading::Skipped => {}
            QueueReading::Failed(error) => joiners.queue_error = Some(error),
        }
        Ok(FreshRead { snapshot: reading.snapshot, joiners })
    }

    /// Returns true if a write is likely to follow the next read, and would have to read the requests for priority.
    fn expects_priority_check(&self) -> bool {
        if self.conflicts > 0 || self.has_step(|access| access == Access::Renewal) {
            return true;
        }
        let now = self.link.clock.now();
        if !self.memory.priority.is_check_due(now.after(self.link.client.latency())) {
            return false;
        }
        if self.link.part == Part::Queue {
            return true;
        }
        // During a long hold, most polls lead to no write.
        let is_busy = self.memory.quiet_for(now) < BUSY_TIME;
        is_busy && self.has_step(|access| access == Access::Request { expects_grant: true })
    }

    /// Adds the joiners to the transaction. If the queue could not be read, the steps that need it fail.
    pub(super) fn admit(&mut self, joiners: Joiners) {
        self.take_pending(joiners.count);
        let Some(error) = joiners.queue_error else { return };
        // Renewals and releases do not depend on the queue.
        let error = self.failure(error);
        for step in self.steps.extract_if(.., |step| step.access().reads_queue()) {
            step.finish(Err(error.clone()));
        }
    }

    /// Moves up to `limit` of the oldest pending steps into the transaction, and drops those without a caller.
    pub(super) fn take_pending(&mut self, limit: usize) {
        let mut pending = locked(&self.link.lane().pending);
        let room = MAX_STEPS - self.steps.len();
        let count = pending.len().min(limit).min(room);
        self.steps.extend(pending.drain(..count));
        self.steps.retain(|step| !step.is_abandoned());
    }
}
