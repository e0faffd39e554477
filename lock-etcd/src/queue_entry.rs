//! [`QueueEntry`]: the entry of one claim in the queue of its lock.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Compare, CompareOp};
use lock_core::{Claim, FencingToken, HeldBy, Lease, Realm, Retention, Share, Space};

use crate::holder_record::{encode_candidate, encode_claim};
use crate::key_layout::{candidate_key, folder};
use crate::key_pool::PooledKey;
use crate::lock_key::LockKey;
use crate::shared_lease::SharedLease;

/// The entry of one claim in the queue of its lock: a key on an etcd lease. It is noted before
/// anything is written, so the key may not exist yet.
#[derive(Clone, Debug)]
pub(crate) struct QueueEntry {
    /// The common prefix of the lock's keys.
    pub(crate) range: Vec<u8>,
    /// Reserves the key for this claim.
    pooled_key: Arc<PooledKey>,
    pub(crate) key: Vec<u8>,
    /// The share whose folder the key is in: [`Share::Lock`] for all that exclude others.
    pub(crate) folder: Share,
    /// The key's value if the lock is free, and if the claim has to queue. No other claim writes
    /// either.
    pub(crate) value_if_free: Vec<u8>,
    pub(crate) value_if_queued: Vec<u8>,
    /// The etcd lease of the key.
    pub(crate) lease_id: i64,
    pub(crate) ttl: Duration,
    /// The shared lease, if `lease_id` belongs to one; `None` for a lease of the claim's own.
    pub(crate) shared_lease: Option<Arc<SharedLease>>,
    pub(crate) placement: Placement,
    /// The key's create revision; 0 while it is unknown.
    pub(crate) create_revision: i64,
    /// The revision of the first reading that found the key at the head of the queue.
    pub(crate) token: Option<u64>,
    /// The revision of a release of this process that found the key at the head, until it is used.
    pub(crate) handed_over_at: Option<i64>,
    /// The key whose deletion may make this claim the holder, and its create revision.
    pub(crate) predecessor: Option<(Vec<u8>, i64)>,
    /// The number of changes ahead of a waiting sharer, without which it is not admitted.
    pub(crate) awaited_changes: u32,
    /// The holder that the waiter knows, with the number of keys ahead.
    pub(crate) known_holder: HeldBy,
    /// The key that a candidate writes when it leads; `None` for everybody else.
    pub(crate) leader_key: Option<Vec<u8>>,
    /// What a conversion or a publication has made of the key; `None` for most.
    pub(crate) rewrite: Option<Box<Rewrite>>,
}

/// Which lease an entry is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Placement {
    /// A lease of the claim's TTL.
    Final,
    /// The short lease on which a claim with a long TTL waits.
    Queue,
    /// The entry names its final lease, but the key may still be on the short lease with this id.
    Leaving(i64),
}

/// What a conversion or a publication has made of a key. It is noted before the call is sent, whose
/// reply may be lost.
#[derive(Clone, Debug)]
pub(crate) struct Rewrite {
    /// The key's value and modification revision, as far as they are known.
    pub(crate) value: Vec<u8>,
    pub(crate) mod_revision: i64,
    /// The share that the claim has now.
    pub(crate) share: Share,
    /// The key in the other folder: an upgrade moves the claim from one to the other.
    pub(crate) other_key: Option<Vec<u8>>,
}

/// Maximum length of a short queue. A waiter with more keys ahead does not read who holds the name
/// each time it looks. If more claims of one process wait, later ones go [behind its
/// last](crate::transactions::enqueue_behind).
pub(crate) const MAX_SHORT_QUEUE: u32 = 32;

impl QueueEntry {
    /// An entry that has yet to be [put on a lease](QueueEntry::put_on).
    pub(crate) fn new(range: Vec<u8>, pooled_key: Arc<PooledKey>, claim: &Claim, placement: Placement) -> QueueEntry {
        let share = claim.share();
        // Etcd's own elections have the layout of its mutex, with the leader's value.
        let candidate = claim.value().filter(|_| share.is_exclusive() && share.space() == Space::Locks);
        let (key, value_if_free, value_if_queued) = match candidate {
            Some(value) => (candidate_key(&range, &encode_candidate(claim)), value.to_vec(), value.to_vec()),
            None => (pooled_key.key_in(&folder(share)), encode_claim(claim, false), encode_claim(claim, true)),
        };
        QueueEntry {
            range,
            key,
            folder: if share == Share::Write { Share::Lock } else { share },
            pooled_key,
            value_if_free,
            value_if_queued,
            lease_id: 0,
            ttl: Duration::ZERO,
            shared_lease: None,
            placement,
            create_revision: 0,
            token: None,
            handed_over_at: None,
            predecessor: None,
            awaited_changes: 0,
            known_holder: HeldBy::default(),
            leader_key: None,
            rewrite: None,
        }
    }

    /// The lease of a grant with this token.
    pub(crate) fn lease(&self, realm: Realm, token: u64) -> Lease {
        let token = Some(FencingToken::new(realm, token));
        // Etcd syncs every write before it replies.
        match &self.shared_lease {
            Some(lease) => Lease::on_session(lease.session.clone(), token, Retention::Complete),
            None => Lease::new(self.ttl, token, Retention::Complete),
        }
    }

    /// Forgets a key that is gone, and with it the place in the queue.
    pub(crate) fn reset(&mut self) {
        (self.create_revision, self.token, self.rewrite) = (0, None, None);
    }

    pub(crate) fn put_on(&mut self, lease_id: i64, ttl: Duration, shared_lease: Option<Arc<SharedLease>>) {
        if let Some(lease) = &shared_lease {
            lease.add_key_bytes(self.key.len());
        }
        (self.lease_id, self.ttl, self.shared_lease) = (lease_id, ttl, shared_lease);
    }

    /// True if this key is the claim's own. An operator who revokes a lock puts its key on another
    /// lease.
    pub(crate) fn owns(&self, key: &LockKey) -> bool {
        let is_as_created = || key.value == self.value_if_free || key.value == self.value_if_queued;
        key.lease_id == self.lease_id && (self.rewrite.is_some() || is_as_created())
    }

    /// The keys of which the claim has one: its own, and the one in the other folder if the reply to
    /// an upgrade may have been lost.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let other = self.rewrite.as_ref().and_then(|rewrite| rewrite.other_key.as_deref());
        std::iter::once(&self.key[..]).chain(other)
    }

    /// The entry at the key in the other folder, if it may be there.
    pub(crate) fn moved(&self) -> Option<QueueEntry> {
        let key = self.rewrite.as_ref()?.other_key.clone()?;
        let mut moved = QueueEntry { key, create_revision: 0, ..self.clone() };
        moved.rewrite.as_mut()?.other_key = None;
        Some(moved)
    }

    /// True for a reader or a holder of a permit, whose key other sharers may hold beside.
    pub(crate) fn is_sharer(&self) -> bool {
        self.folder != Share::Lock
    }

    /// The conditions that the key is still the claim's own; `None` if only its value can tell.
    pub(crate) fn is_unchanged(&self) -> Option<Vec<Compare>> {
        let created = || Compare::create_revision(self.key.clone(), CompareOp::Equal, self.create_revision);
        match (&self.rewrite, self.create_revision) {
            (None, 0) => None,
            // The entry was written once: a later change has made it another's.
            (None, revision) => Some(vec![Compare::mod_revision(self.key.clone(), CompareOp::Equal, revision)]),
            (Some(_), revision) => {
                let mut own = vec![Compare::lease(self.key.clone(), CompareOp::Equal, self.lease_id)];
                own.extend((revision != 0).then(created));
                Some(own)
            }
        }
    }

    /// The value that the key of a granted claim has now.
    pub(crate) fn value(&self) -> &[u8] {
        match &self.rewrite {
            Some(rewrite) => &rewrite.value,
            None if self.is_granted_at_once() => &self.value_if_free,
            None => &self.value_if_queued,
        }
    }

    /// The share that the claim has, or waits for. That of a lock is also that of a writer.
    pub(crate) fn share(&self) -> Share {
        self.rewrite.as_ref().map_or(self.folder, |rewrite| rewrite.share)
    }

    /// The key that the claim has if it excludes others.
    pub(crate) fn key_of_writer(&self) -> Vec<u8> {
        self.pooled_key.key_in(&folder(Share::Lock))
    }

    /// The key of a granted claim.
    pub(crate) fn granted_key(&self) -> LockKey {
        LockKey {
            key: self.key.clone(),
            create_revision: self.create_revision,
            mod_revision: self.rewrite.as_ref().map_or(self.create_revision, |rewrite| rewrite.mod_revision),
            lease_id: self.lease_id,
            value: self.value().to_vec(),
        }
    }

    /// True if the key shows the revision of the grant.
    pub(crate) fn is_granted_at_once(&self) -> bool {
        self.token == Some(self.create_revision.unsigned_abs())
    }

    /// True if this key is the claim's own, with the create revision that the claim knows.
    pub(crate) fn is_current(&self, key: &LockKey) -> bool {
        key.key == self.key && key.create_revision == self.create_revision && self.owns(key)
    }

    /// True for a waiter that had more than [`MAX_SHORT_QUEUE`] keys ahead when it last read the
    /// queue.
    pub(crate) fn is_far_back(&self) -> bool {
        let is_waiting = self.token.is_none() && self.create_revision != 0;
        is_waiting && self.known_holder.ahead.is_some_and(|ahead| ahead > MAX_SHORT_QUEUE)
    }

    /// Notes whether the key is certainly deleted, with no call in flight that could create it
    /// again.
    pub(crate) fn set_key_reusable(&self, reusable: bool) {
        self.pooled_key.set_reusable(reusable);
    }

    /// False if the session of its lease has ended.
    pub(crate) fn may_exist(&self) -> bool {
        self.shared_lease.as_ref().is_none_or(|lease| lease.session.is_valid())
    }
}
