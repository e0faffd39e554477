//! [`Cluster`]: etcd's leases, its leaders' countdowns, and the claim's key.

/// In ticks. The clocks are exact, since the product's margin covers their drift.
pub(super) const TTL: u8 = 3;

/// The session's first lease, and two that replace it: each after an election, or because a lease was given up.
pub(super) const MAX_LEASES: usize = 3;

/// A session's leases are numbered from zero, in the order in which their grants were sent.
pub(super) type LeaseId = u8;

/// A Raft term: the number of elections so far.
pub(super) type Term = u8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Cluster {
    pub(super) term: Term,
    leases: [Option<Countdowns>; MAX_LEASES],
    pub(super) key: Option<Key>,
}

/// The ticks until a lease can be revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Countdowns {
    leader: u8,
    /// The shortest countdown of the frozen leaders that know the lease.
    frozen: Option<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) lease: LeaseId,
    pub(super) origin: Origin,
}

/// Stands for a key's name and create revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Origin {
    /// A request has created it. It may be queued behind another holder.
    Requested,
    /// The claim's grant has seen it at the head of the queue.
    Granted,
    /// It has replaced the granted key, and has another name.
    Upgraded,
}

impl Countdowns {
    fn shortest(self) -> u8 {
        self.frozen.map_or(self.leader, |frozen| frozen.min(self.leader))
    }
}

impl Cluster {
    pub(super) fn tick(&mut self) {
        for lease in self.leases.iter_mut().flatten() {
            lease.leader = lease.leader.saturating_sub(1);
            lease.frozen = lease.frozen.map(|left| left.saturating_sub(1));
        }
    }

    /// The new leader restarts every countdown. The old one drops its own, unless it is frozen.
    pub(super) fn elect(&mut self, is_old_leader_frozen: bool) {
        self.term += 1;
        for lease in self.leases.iter_mut().flatten() {
            if is_old_leader_frozen {
                lease.frozen = Some(lease.shortest());
            }
            lease.leader = TTL;
        }
    }

    pub(super) fn grant(&mut self, id: LeaseId) {
        self.leases[usize::from(id)] = Some(Countdowns { leader: TTL, frozen: None });
    }

    /// Restarts the current leader's countdown. `None` if the lease is gone, or has expired there.
    pub(super) fn keep_alive(&mut self, id: LeaseId) -> Option<()> {
        let lease = self.leases[usize::from(id)].as_mut().filter(|lease| lease.leader > 0)?;
        lease.leader = TTL;
        Some(())
    }

    pub(super) fn has_lease(&self, id: LeaseId) -> bool {
        self.leases[usize::from(id)].is_some()
    }

    pub(super) fn is_known_to_frozen_leader(&self, id: LeaseId) -> bool {
        self.leases[usize::from(id)].is_some_and(|lease| lease.frozen.is_some())
    }

    /// True if some leader may revoke the lease.
    pub(super) fn has_expired(&self, id: LeaseId) -> bool {
        self.leases[usize::from(id)].is_some_and(|lease| lease.shortest() == 0)
    }

    pub(super) fn revoke(&mut self, id: LeaseId) {
        self.leases[usize::from(id)] = None;
        self.key.take_if(|key| key.lease == id);
    }

    /// Writes the key. `None` if etcd refuses that, because the lease is gone.
    pub(super) fn put(&mut self, key: Key) -> Option<()> {
        if !self.has_lease(key.lease) {
            return None;
        }
        self.key = Some(key);
        Some(())
    }
}
