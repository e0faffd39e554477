//! Renewals, and the deletion of orphaned keys.

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::TryFutureExt as _;
use lock_core::internal::erased::try_join_all;
use lock_core::kit::{Heartbeat, SessionBackend, locked};
use lock_core::{Claim, Clock, RenewalOutcome, Result, Session, async_trait};

use super::claim::{ClaimState, Entry, SharedLease};
use crate::client::Client;
use crate::client::connect::CallKind;
use crate::client::session::{self, grant_renewable, time_to_live, whole_seconds};
use crate::client::txn::{delete, modified_at, txn};
use crate::layout::keys::{Keys, LockKey};

/// Opens and renews the sessions of one handle.
pub(crate) struct Renewer {
    client: Arc<Client>,
    clock: Clock,
    tombstones: Vec<u8>,
    pub(super) heartbeat: session::Heartbeat,
}

impl Renewer {
    pub(super) fn new(client: Arc<Client>, keys: &Keys, clock: &Clock) -> Renewer {
        let tombstones = keys.tombstone_prefix().into_bytes();
        let heartbeat = session::Heartbeat::new(client.clone(), tombstones.clone());
        Renewer { client, clock: clock.clone(), tombstones, heartbeat }
    }

    /// Returns `true` if the claim's key exists and it still owns it. If an upgrade may have moved the key, both
    /// locations are read atomically.
    pub(super) async fn exists(&self, entry: &Entry) -> Result<bool> {
        let found = self.client.read_keys(CallKind::Heartbeat, &Vec::from_iter(entry.keys())).await?;
        Ok(found.into_iter().flatten().any(|key| entry.owns(&key)))
    }
}

#[async_trait]
impl SessionBackend for Renewer {
    type Handle = SharedLease;
    /// A key.
    type Entry = Vec<u8>;

    fn session_ttl(&self, ttl: Duration) -> Duration {
        Duration::from_secs(whole_seconds(ttl))
    }

    async fn open(&self, ttl: Duration) -> Result<Arc<SharedLease>> {
        let pending = Session::start(&self.clock);
        let (id, granted) = grant_renewable(&self.client, ttl, false).await?;
        let session = pending.established(id as u64, granted);
        self.client.identity.register_session(&session);
        Ok(Arc::new(SharedLease {
            session,
            id,
            stream: Mutex::default(),
            key_bytes: Default::default(),
            departing: Mutex::default(),
            renewals: Default::default(),
        }))
    }

    /// Revoked locks and minimum holds are on other leases. The tombstones may go, because etcd refuses a late request
    /// whose lease has ended.
    fn needs_session(&self, _: &SharedLease) -> bool {
        false
    }

    async fn close_idle(&self, lease: Arc<SharedLease>) {
        session::revoke(&self.client, lease.id).await;
    }

    fn granted_entry(&self, lease: &Arc<SharedLease>, claim: &Claim) -> Option<Vec<u8>> {
        entry_on(lease, claim).filter(|entry| entry.token.is_some()).map(|entry| entry.key)
    }

    async fn heartbeat(
        &self,
        lease: &Arc<SharedLease>,
        clock: &Clock,
        _granted: Vec<(Claim, Vec<u8>)>,
    ) -> Result<Heartbeat<Vec<u8>>> {
        // The claims are listed again, in this order: a concurrent grant is then either listed, or finds this renewal
        // in flight and reads its key after `since`.
        let since = clock.now();
        let _in_flight = lease.renewals.begin(&self.client.identity);
        let with_key = |claim: Claim| self.granted_entry(lease, &claim).map(|key| (claim, key));
        let granted: Vec<_> = lease.session.claims().into_iter().filter_map(with_key).collect();
        let Some((_, ttl)) = self.heartbeat.send(clock, lease.id, &lease.stream).await? else {
            return Ok(Heartbeat::Gone);
        };
        let listed =
            time_to_live(&self.client, CallKind::Heartbeat, "listing a session's keys", lease.id, true).await?;
        if listed.ttl() < 0 {
            return Ok(Heartbeat::Gone);
        }
        lease.key_bytes.store(listed.keys().iter().map(Vec::len).sum(), Ordering::Relaxed);
        let entries = Arc::new(listed.keys().iter().cloned().collect());
        Ok(Heartbeat::Alive { since, ttl, granted: Arc::new(granted), entries })
    }

    /// The list comes from a leader that may lag a little, so each missing key is read again.
    async fn confirm_lost(&self, _: &Arc<SharedLease>, missing: Vec<(Claim, &Vec<u8>)>) -> Result<Vec<Claim>> {
        let mut moved = Vec::new();
        let mut in_place = Vec::new();
        for (claim, key) in missing {
            if ClaimState::of(&claim).is_released() {
                continue;
            }
            if may_be_moved(&claim, key) {
                moved.push(claim);
            } else {
                in_place.push((claim, key));
            }
        }

        let mut lost = Vec::new();
        let keys: Vec<_> = in_place.iter().map(|(_, key)| key.as_slice()).collect();
        let found = self.client.read_keys(CallKind::Heartbeat, &keys).await?;
        for ((claim, _), key) in in_place.into_iter().zip(found) {
            if !still_owns(&claim, key) {
                lost.push(claim);
            }
        }
        // Each of these needs its own read, which sees both of its possible keys at one revision.
        for claim in moved {
            let entry = ClaimState::of(&claim).entry();
            let is_held = match entry {
                Some(entry) => self.exists(&entry).await?,
                None => false,
            };
            if !is_held {
                lost.push(claim);
            }
        }
        Ok(lost)
    }

    async fn renew_single(&self, clock: &Clock, claim: &Claim) -> Result<RenewalOutcome> {
        let Some(entry) = ClaimState::of(claim).entry() else { return Ok(RenewalOutcome::NotHeld) };
        let Some((since, ttl)) = self.heartbeat.send(clock, entry.lease.id, &Mutex::default()).await? else {
            return Ok(RenewalOutcome::NotHeld);
        };
        // The lease can outlive its key, as after a break.
        if !self.exists(&entry).await? {
            return Ok(RenewalOutcome::NotHeld);
        }
        Ok(RenewalOutcome::HeldSince(since, ttl))
    }

    /// Keys are reused, so the claims are listed again after the keys are read. A key that is claimed by then is kept,
    /// and a claim that takes one later recreates it.
    async fn delete_orphans(&self, lease: &Arc<SharedLease>, keys: &HashSet<Vec<u8>>) -> Result<()> {
        let claimed = claimed_keys(lease);
        let is_orphan = |key: &&Vec<u8>| !claimed.contains(*key) && !key.starts_with(&self.tombstones);
        let orphans: Vec<_> = keys.iter().filter(is_orphan).map(|key| &key[..]).collect();
        let found = self.client.read_keys(CallKind::Release, &orphans).await?;
        let claimed = claimed_keys(lease);
        let mut deletions = Vec::new();
        for key in found.into_iter().flatten() {
            if key.lease_id != lease.id || claimed.contains(&key.key) {
                continue;
            }
            let if_unchanged = txn([modified_at(&key.key, key.mod_revision)], [delete(&key.key)], []);
            deletions.push(self.client.execute(CallKind::Release, "deleting an orphaned key", if_unchanged).err_into());
        }
        try_join_all(deletions).await?;
        Ok(())
    }
}

/// Returns `true` if the key that was read exists, and is the claim's.
fn still_owns(claim: &Claim, found: Option<LockKey>) -> bool {
    let Some(key) = found else { return false };
    let Some(entry) = ClaimState::of(claim).entry() else { return false };
    entry.key == key.key && entry.owns(&key)
}

/// The claim's entry, if it is on this lease.
fn entry_on(lease: &SharedLease, claim: &Claim) -> Option<Entry> {
    ClaimState::of(claim).entry().filter(|entry| entry.lease.id == lease.id)
}

/// Returns `true` if an upgrade has, or may have, moved the claim from this key to another.
fn may_be_moved(claim: &Claim, key: &[u8]) -> bool {
    let Some(entry) = ClaimState::of(claim).entry() else { return false };
    entry.keys().count() > 1 && entry.keys().any(|own| own == key)
}

/// The keys that claims of this session own.
fn claimed_keys(lease: &SharedLease) -> HashSet<Vec<u8>> {
    let mut claimed = HashSet::new();
    for entry in lease.session.claims().iter().filter_map(|claim| entry_on(lease, claim)) {
        claimed.extend(entry.keys().map(<[u8]>::to_vec));
        claimed.extend(entry.leader_key);
    }
    // Read last: a key is departing before its claim leaves the session.
    claimed.extend(locked(&lease.departing).iter().cloned());
    claimed
}

#[cfg(test)]
mod tests {
    use lock_core::{BreakMode, LockName, LockStore, Space};
    use lock_testkit::{Etcd, WAIT_TIMEOUT};

    use super::*;
    use crate::config::EtcdConfig;
    use crate::store::EtcdStore;

    #[tokio::test]
    async fn renewal_finds_the_loss_of_a_claim_that_was_just_granted_again() {
        let etcd = Etcd::start(1);
        let clock = Clock::system();
        let mut config = EtcdConfig::new(etcd.endpoints());
        config.response_timeout = WAIT_TIMEOUT;
        let store = EtcdStore::connect(config, &clock).await.unwrap();
        let claim = Claim::new(LockName::new("job").unwrap(), WAIT_TIMEOUT);
        store.request(&claim).await.unwrap();
        store.release(&claim, Duration::ZERO).await.unwrap();
        store.request(&claim).await.unwrap();
        let seen = store.inspect(claim.name(), Space::Locks).await.unwrap().remove(0);
        store.break_lock(claim.name(), &seen, BreakMode::Revoke).await.unwrap().unwrap();

        // The caller has listed the session's claims before the second grant.
        let lease = ClaimState::of(&claim).entry().unwrap().lease.shared.unwrap();
        let heartbeat = store.cx.renewer.heartbeat(&lease, &clock, Vec::new()).await.unwrap();
        let Heartbeat::Alive { granted, .. } = heartbeat else { panic!("the session has ended") };
        let checked = granted.iter().map(|(claim, key)| (claim.clone(), key)).collect();
        let lost = store.cx.renewer.confirm_lost(&lease, checked).await.unwrap();
        assert_eq!(lost.len(), 1, "the renewal would extend a revoked lock");
    }
}
