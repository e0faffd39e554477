//! [`Link`]: the reads and writes of a transaction.

use std::sync::{Arc, Mutex};

use futures_util::future::join;
use lock_core::kit::locked;
use lock_core::{Clock, Error, ErrorKind, Realm, Result};

use super::priority_channel::Channel;
use super::realm;
use super::slot::{Lane, Part, Slot};
use super::snapshot::Snapshot;
use crate::backend::{Backend, Occupancy, Update};
use crate::client::{Client, Policy};
use crate::config::CasConfig;
use crate::layout::record::{Kind, Record, encode, unix_millis};

/// How many write IDs a record keeps.
const REMEMBERED_WRITES: usize = 32;

/// One record of a name, and the means to reach it.
pub(super) struct Link<'a, B: Backend> {
    pub(super) client: &'a Client<B>,
    pub(super) config: &'a CasConfig,
    pub(super) clock: &'a Clock,
    pub(super) realm: &'a Mutex<Realm>,
    pub(super) slot: &'a Slot<B::Version>,
    pub(super) part: Part,
}

/// What the steps of a transaction need from a read.
#[derive(Clone, Copy)]
pub(super) struct Needs {
    pub(super) queue: bool,
    pub(super) realm: bool,
}

pub(super) struct Reading<V> {
    pub(super) snapshot: Snapshot<V>,
    pub(super) queue: QueueReading<V>,
}

/// The result of reading the queue record together with the holders' record.
pub(super) enum QueueReading<V> {
    Read(Arc<Snapshot<V>>),
    /// The steps do not need it, or this handle may not read it.
    Skipped,
    /// This fails only the steps that need the queue.
    Failed(Error),
}

/// The reply to a write.
pub(super) enum Written<V> {
    Applied(Box<Snapshot<V>>),
    /// If the write was sent more than once, another copy may have been applied.
    Conflict {
        was_repeated: bool,
    },
}

impl<'a, B: Backend> Link<'a, B> {
    pub(super) fn lane(&self) -> &'a Lane<B::Version> {
        self.slot.lane(self.part)
    }

    pub(super) fn priority_channel(&self) -> Channel<'a, B> {
        Channel { client: self.client, config: self.config, clock: self.clock, key: &self.lane().priority_key }
    }

    pub(super) async fn read(&self, needs: Needs, policy: &Policy) -> Result<Reading<B::Version>> {
        let record = self.read_record(needs, policy);
        if !needs.queue || self.slot.queue_denial(self.clock.now()).is_some() {
            return Ok(Reading { snapshot: record.await?, queue: QueueReading::Skipped });
        }
        let (snapshot, mut queue) = join(record, self.read_queue(policy)).await;
        let snapshot = snapshot?;
        // The server may have been refusing everybody until the read of the holders succeeded.
        if queue.as_ref().is_err_and(|error| error.kind() == ErrorKind::Denied) {
            queue = self.read_queue(policy).await;
        }
        let queue = match queue {
            Ok(queue) => QueueReading::Read(queue),
            Err(error) if error.kind() == ErrorKind::Denied => {
                self.slot.note_queue_denial(error, self.clock.now());
                QueueReading::Skipped
            }
            Err(error) => QueueReading::Failed(error),
        };
        Ok(Reading { snapshot, queue })
    }

    async fn read_queue(&self, policy: &Policy) -> Result<Arc<Snapshot<B::Version>>> {
        // A role may be limited to the holders' records.
        let policy = Policy { retries_denials: false, ..policy.clone() };
        let queue = Arc::new(self.read_key(&self.slot.queue.key, &policy).await?);
        self.slot.note_queue(queue.clone());
        Ok(queue)
    }

    async fn read_key(&self, key: &str, policy: &Policy) -> Result<Snapshot<B::Version>> {
        // Taken before the call, so that the record is known to be at least this recent.
        let sent = self.clock.now();
        let realm = locked(self.realm).clone();
        let read = self.client.read(key, policy).await?;
        Snapshot::decode(key, &self.slot.name, self.slot.space, &realm, read, sent)
    }

    async fn read_record(&self, needs: Needs, policy: &Policy) -> Result<Snapshot<B::Version>> {
        let known = locked(self.realm).clone();
        let mut snapshot = self.read_key(&self.lane().key, policy).await?;
        // The realm may have been replaced, or lost together with the records.
        let may_have_changed = snapshot.record.writes.is_empty()
            || snapshot.record.realm != known
            || known == realm::unused(self.config.kind);
        if self.part == Part::Holders && may_have_changed {
            let found = if needs.realm {
                Some(realm::load(self.client, self.config.kind, policy).await?.realm)
            } else {
                realm::find(self.client, policy).await?.realm
            };
            if let Some(found) = found {
                locked(self.realm).clone_from(&found);
                snapshot.record.realm = found;
            }
        }
        Ok(snapshot)
    }

    /// Replaces `before` with `record`, and adds the write's ID to it.
    pub(super) async fn write(
        &self,
        before: &Snapshot<B::Version>,
        mut record: Record,
        occupancy: Occupancy,
        id: u64,
        policy: &Policy,
    ) -> Result<Written<B::Version>> {
        check_invariants(&before.record, &record, self.part);
        let forgotten = (record.writes.len() + 1).saturating_sub(REMEMBERED_WRITES);
        record.writes.drain(..forgotten);
        record.writes.push(id);
        let sent = self.clock.now();
        // The server's clock now, extrapolated from its last reply.
        let date_age = sent.since(before.sent);
        record.written_at = before.stamp.date.map(|date| unix_millis(date + date_age));

        // Another client's lease is reported by the backend, and is not part of the body.
        let mut stored = record.clone();
        stored.entries.retain(|entry| entry.kind != Kind::Rival);
        let update = Update { body: encode(&stored), occupancy };
        let reply = self.client.write_counted(&self.lane().key, before.version.clone(), update, policy).await?;
        *locked(&self.lane().last_write_reply) = Some(self.clock.now());
        let Some((version, stamp)) = reply.written else {
            return Ok(Written::Conflict { was_repeated: reply.attempts > 1 });
        };
        let snapshot = Snapshot { version: Some(version), record, stamp, sent };
        Ok(Written::Applied(Box::new(snapshot)))
    }
}

/// The invariants of every write. A grant also checks the limits and its token.
fn check_invariants(before: &Record, after: &Record, part: Part) {
    debug_assert!(after.name == before.name && after.space == before.space, "a write changes the record's name");
    debug_assert!(after.counter >= before.counter, "the token counter goes back");
    debug_assert!(after.entries.iter().all(|entry| entry.token <= Some(after.counter)), "a token was never issued");
    debug_assert!(
        after.holders().count() <= 1 || after.holders().all(|entry| !entry.share.is_exclusive()),
        "an exclusive holder is not alone"
    );
    debug_assert!(
        after.entries.iter().filter(|entry| entry.kind == Kind::Lease).all(|lease| {
            after.entries.iter().filter(|other| other.kind == Kind::Lease && other.holder == lease.holder).count() == 1
        }),
        "a holder has two leases"
    );
    let tickets = &after.waiting.tickets;
    debug_assert!(tickets.is_sorted_by_key(|ticket| ticket.since), "the queue is out of order");
    debug_assert!(
        tickets.iter().enumerate().all(|(at, ticket)| after.waiting.find(ticket.holder) == Some(at)),
        "a holder has two tickets"
    );
    match part {
        Part::Holders => debug_assert!(after.waiting.is_empty(), "the holders' record has a ticket"),
        Part::Queue => debug_assert!(after.counter == before.counter, "the queue record issues a token"),
    }
}
