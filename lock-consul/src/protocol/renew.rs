//! Renewals, and the deletion of orphaned keys.

use std::collections::HashSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use lock_core::kit::{Heartbeat, SessionBackend, locked};
use lock_core::{Claim, Clock, Holder, RenewalOutcome, Result, Session, Share, async_trait};

use crate::client::CallKind;
use crate::client::api::unreadable;
use crate::layout::kv::{MAX_TXN_OPS, Pair};
use crate::layout::record::record_in;
use crate::protocol::Backend;
use crate::protocol::claim::{Carrier, ClaimState};
use crate::protocol::session::SharedSession;

/// The lock of one holder: its key, and who it is. Another claim on the same session may have the
/// key later.
pub(crate) type HeldLock = (String, Holder);

/// Maximum number of keys in one read, beside the mark of the realm.
const MAX_KEYS_PER_READ: usize = MAX_TXN_OPS - 1;

impl Backend {
    /// Reads these keys as they are now, if the realm is unchanged. Even without keys it asks the
    /// leader, after a majority has confirmed it. Keys that cannot be read are left out, so that a
    /// request for one such name does not cost the session its other locks.
    async fn read_in_realm(&self, keys: &[String]) -> Result<Vec<Pair>> {
        let mark = self.realm_mark();
        let read = |keys: &[String]| {
            let keys: Vec<_> = [mark.key().to_owned()].into_iter().chain(keys.iter().cloned()).collect();
            async move { self.client.read_permitted(CallKind::Heartbeat, &keys).await }
        };
        let empty: &[String] = &[];
        let chunks = keys.chunks(MAX_KEYS_PER_READ).chain(keys.is_empty().then_some(empty));
        let mut found = Vec::with_capacity(keys.len());
        for mut pairs in try_join_all(chunks.map(read)).await? {
            if pairs.first().is_none_or(|pair| pair.key != mark.key()) {
                return Err(unreadable());
            }
            if !mark.is_in(&pairs.remove(0)) {
                return Err(self.refuse(&mark));
            }
            found.extend(pairs);
        }
        Ok(found)
    }

    /// The locks among these keys that this session has.
    async fn read_locks(&self, session: &str, keys: &[String]) -> Result<Vec<(HeldLock, Pair)>> {
        let pairs = self.read_in_realm(keys).await?;
        let locks = pairs.into_iter().filter(|pair| pair.session == session).filter_map(|pair| {
            let record = record_in(&pair).filter(|record| !record.revoked)?;
            Some(((pair.key.clone(), record.holder), pair))
        });
        Ok(locks.collect())
    }

    /// Destroys the shared sessions that have no claims and no locks. Consul would keep them for two TTLs.
    pub(crate) async fn end_unused_sessions(&self) {
        let opened: Vec<_> = locked(&self.opened).iter().filter_map(Weak::upgrade).collect();
        let unused: Vec<_> = opened.into_iter().filter(|shared| shared.end_if_unused()).collect();
        let destroy = |shared: Arc<SharedSession>| async move {
            if self.read_locks(&shared.id, &shared.keys()).await.is_ok_and(|locks| locks.is_empty()) {
                self.client.destroy_session(&shared.id).await;
            }
        };
        join_all(unused.into_iter().map(destroy)).await;
    }

    fn lock_of(&self, claim: &Claim) -> HeldLock {
        (self.layout.lock_key(claim.name()), claim.holder())
    }

    fn wanted_locks(&self, shared: &SharedSession) -> HashSet<HeldLock> {
        shared.session.claims().iter().map(|claim| self.lock_of(claim)).collect()
    }
}

#[async_trait]
impl SessionBackend for Backend {
    type Handle = SharedSession;
    type Entry = HeldLock;

    fn session_ttl(&self, ttl: Duration) -> Duration {
        self.ttl_range.fit(ttl)
    }

    async fn open(&self, ttl: Duration) -> Result<Arc<SharedSession>> {
        let pending = Session::start(&self.clock);
        let id = self.open_lease_session("leasehold".to_owned(), ttl).await?;
        let session = pending.established(SharedSession::number_of(&id), ttl);
        let shared = Arc::new(SharedSession::new(session, id));
        let mut opened = locked(&self.opened);
        opened.retain(|shared| shared.strong_count() > 0);
        opened.push(Arc::downgrade(&shared));
        Ok(shared)
    }

    fn granted_entry(&self, shared: &Arc<SharedSession>, claim: &Claim) -> Option<HeldLock> {
        let state = ClaimState::of(claim);
        let is_on_it = matches!(state.carrier(), Some(Carrier::Shared(carrier)) if Arc::ptr_eq(&carrier, shared));
        (is_on_it && state.held().is_some()).then(|| self.lock_of(claim))
    }

    /// Renews the session, and *then* reads its keys from a leader that a majority has confirmed.
    ///
    /// A leader that was paused while another was elected may answer a renewal that means nothing,
    /// before it notices a moment later that it leads nobody. One such answer is harmless: a new leader
    /// keeps every session for twice its TTL from its election on. The holder's last true renewal was
    /// before the pause, and so before the election. If it still believes in its lease, then less than
    /// one TTL has passed since, and the false renewal adds no more than another.
    async fn heartbeat(
        &self,
        shared: &Arc<SharedSession>,
        clock: &Clock,
        granted: Vec<(Claim, HeldLock)>,
    ) -> Result<Heartbeat<HeldLock>> {
        let since = clock.now();
        if !self.client.renew_session(&shared.id).await? {
            return Ok(Heartbeat::Gone);
        }
        let locks = self.read_locks(&shared.id, &shared.keys()).await?;
        let entries = Arc::new(locks.into_iter().map(|(lock, _)| lock).collect());
        Ok(Heartbeat::Alive { since, ttl: shared.session.ttl(), granted: Arc::new(granted), entries })
    }

    /// A loss is final, so each missing key is read again.
    async fn confirm_lost(&self, shared: &Arc<SharedSession>, missing: Vec<(Claim, &HeldLock)>) -> Result<Vec<Claim>> {
        let missing: Vec<_> = missing.into_iter().filter(|(claim, _)| !ClaimState::of(claim).is_released()).collect();
        let keys: Vec<_> = missing.iter().map(|(_, (key, _))| key.clone()).collect();
        let found = self.read_locks(&shared.id, &keys).await?;
        let found: HashSet<_> = found.iter().map(|(lock, _)| lock).collect();
        Ok(missing.into_iter().filter(|(_, lock)| !found.contains(lock)).map(|(claim, _)| claim).collect())
    }

    async fn renew_single(&self, clock: &Clock, claim: &Claim) -> Result<RenewalOutcome> {
        let state = ClaimState::of(claim);
        let (Some(own), Some(_)) = (state.own_session(), state.held()) else { return Ok(RenewalOutcome::NotHeld) };
        let key = match claim.share() {
            Share::Permit(_) => self.layout.permit_key(claim.name(), &own.id),
            _ => self.layout.lock_key(claim.name()),
        };
        let since = clock.now();
        if !self.client.renew_session(&own.id).await? {
            return Ok(RenewalOutcome::NotHeld);
        }
        let found = self.read_in_realm(&[key]).await?;
        Ok(match found.iter().any(|pair| pair.session == own.id) {
            true => RenewalOutcome::HeldSince(since, own.ttl),
            false => RenewalOutcome::NotHeld,
        })
    }

    async fn delete_orphans(&self, shared: &Arc<SharedSession>, locks: &HashSet<HeldLock>) -> Result<()> {
        let wanted = self.wanted_locks(shared);
        let orphans: Vec<_> = locks.difference(&wanted).map(|(key, _)| key.clone()).collect();
        if !orphans.is_empty() {
            let found = self.read_locks(&shared.id, &orphans).await?;
            // Listed again: a claim may have taken the key since.
            let wanted = self.wanted_locks(shared);
            let orphans = found.iter().filter(|(lock, _)| !wanted.contains(lock));
            try_join_all(orphans.map(|(_, pair)| self.delete_lock(&pair.key, pair.modify_index))).await?;
        }
        let additions = shared.additions();
        let wanted: HashSet<_> = self.wanted_locks(shared).into_iter().map(|(key, _)| key).collect();
        let listed: HashSet<_> = locks.iter().map(|(key, _)| key.as_str()).collect();
        shared.retain_keys(additions, |key| wanted.contains(key) || listed.contains(key));
        Ok(())
    }
}
