//! Reads the record of a transaction.
//!
//! Two more records may be read at the same time: the queue if a step needs it, and the requests for priority if a write
//! is likely to follow.

use futures_util::future::join;
use lock_core::Result;

use super::admit::Joiners;
use super::{Base, Transaction};
use crate::backend::Backend;
use crate::protocol::link::{Needs, QueueReading};
use crate::protocol::priority::BUSY_TIME;
use crate::protocol::slot::{Access, Part};
use crate::protocol::snapshot::Snapshot;

/// A record that was just read, and the steps that may still join the transaction.
pub(super) struct FreshRead<V> {
    pub(super) snapshot: Snapshot<V>,
    pub(super) joiners: Joiners,
}

impl<B: Backend> Transaction<'_, B> {
    /// Reads the record for the next round, and admits the steps that were pending before.
    pub(super) async fn read(&mut self) -> Result<Base<B::Version>> {
        let FreshRead { snapshot, joiners } = self.read_without_joining().await?;
        self.admit(joiners);
        Ok(Base { snapshot, is_cached: false })
    }

    /// Reads the record, and leaves the steps as they are, since their results may belong to an applied write.
    pub(super) async fn read_without_joining(&mut self) -> Result<FreshRead<B::Version>> {
        // Counted first, because the read may be too old for a step that is added while it runs.
        let count = self.pending_count();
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
}
