//! Reading the place of a claim in the queue.

use crate::backend::Backend;
use crate::call::CallError;
use crate::connections::CallPermit;
use crate::queue_entry::QueueEntry;
use crate::queue_view::QueueView;
use crate::transactions;

impl Backend {
    /// Reads the place of an entry that exists.
    ///
    /// While an older key is known to exist, the claim waits for it, and two keys are read. Only if
    /// there is none does etcd have to look for the next older one, and for that it visits the whole
    /// queue. So a waiter that polls costs the same however long the queue is.
    pub(crate) async fn read_place(&self, permit: &CallPermit, entry: &mut QueueEntry) -> Result<QueueView, CallError> {
        let known = entry.predecessor.clone().or_else(|| self.watches.predecessor_of(entry));
        let mut view = QueueView::empty(0);
        if let Some((older, _)) = known {
            view = self.read_older(permit, entry, Some(&older)).await?;
        }
        if view.predecessor.is_none() {
            view = self.read_older(permit, entry, None).await?;
        }
        if view.predecessor.is_none() {
            view.head = view.own.clone();
        } else if view.own.is_some() && !entry.is_far_back() {
            self.read_holder_ahead(permit, entry).await?;
        }
        Ok(view)
    }

    /// Reads an entry and this older key, or the next older one.
    async fn read_older(
        &self,
        permit: &CallPermit,
        entry: &QueueEntry,
        older: Option<&[u8]>,
    ) -> Result<QueueView, CallError> {
        let reply = self.execute_in_realm(permit, "inspecting a lock", transactions::read_place(entry, older)).await?;
        QueueView::parse_place(entry, &reply).map_err(CallError::of)
    }

    /// Reads the holder, and the number of claims ahead, for people. A claim that was far back when it
    /// came goes on showing what it knew then.
    async fn read_holder_ahead(&self, permit: &CallPermit, entry: &mut QueueEntry) -> Result<(), CallError> {
        let txn = || transactions::read_line_ahead(entry);
        let reply = self.members.transact(permit, "inspecting a lock", txn).await?;
        if let Some((head, ahead)) = QueueView::parse_line_ahead(&reply.value) {
            entry.known_holder = self.held_by(&head);
            entry.known_holder.ahead = Some(ahead);
        }
        Ok(())
    }
}
