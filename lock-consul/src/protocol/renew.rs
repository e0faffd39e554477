//! Renewals, and the deletion of orphaned keys.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use lock_core::kit::{Heartbeat, SessionBackend, erased::join_all, erased::try_join_all, locked};
use lock_core::{Claim, Clock, Holder, RenewalOutcome, Result, Session, async_trait};

use super::Context;
use super::claim::{Carrier, holding, state};
use super::session::SharedSession;
use crate::client::CallKind;
use crate::error::unreadable;
use crate::layout::kv::{MAX_TXN_OPS, Pair};
use crate::layout::record::{holder_in, session_number};

/// A key and its holder. Another claim on the same session may have the key later.
type HeldLock = (String, Holder);

/// Reads these keys if the realm is unchanged, from a leader that a majority has confirmed.
/// Unreadable keys are omitted, so that a request for one such name does not cost the session its other locks.
async fn read_in_realm(cx: &Context, keys: &[String]) -> Result<Vec<Pair>> {
    let mark = cx.mark();
    let read = |keys: &[String]| {
        let keys = [std::slice::from_ref(&mark.key), keys].concat();
        async move { cx.client.read_permitted(CallKind::Heartbeat, &keys).await }
    };
    // Each transaction also reads the realm's key.
    let mut chunks: Vec<_> = keys.chunks(MAX_TXN_OPS - 1).collect();
    if chunks.is_empty() {
        // Even without keys, one read must confirm the leader and the realm.
        chunks.push(&[]);
    }
    let mut found = Vec::with_capacity(keys.len());
    for mut pairs in try_join_all(chunks.into_iter().map(read)).await? {
        if pairs.first().is_none_or(|pair| pair.key != mark.key) {
            return Err(unreadable());
        }
        if !mark.is_in(&pairs.remove(0)) {
            return Err(cx.lose_realm(&mark));
        }
        found.extend(pairs);
    }
    Ok(found)
}

/// Returns the session's locks among these keys, with their modify indexes.
async fn read_locks(cx: &Context, session: &str, keys: &[String]) -> Result<HashMap<HeldLock, u64>> {
    let mut locks = HashMap::new();
    for pair in read_in_realm(cx, keys).await? {
        if pair.session == session
            && let Some(holder) = holder_in(&pair)
        {
            locks.insert((pair.key, holder), pair.modify_index);
        }
    }
    Ok(locks)
}

/// Destroys the shared sessions that have no claims and no locks. Consul would keep them for two TTLs.
pub(crate) async fn close(cx: &Context) {
    let opened: Vec<_> = locked(&cx.opened).iter().filter_map(Weak::upgrade).collect();
    let destroy = |shared: Arc<SharedSession>| async move {
        if shared.end_if_unused() {
            destroy_unless_locked(cx, &shared).await;
        }
    };
    join_all(opened.into_iter().map(destroy)).await;
}

/// Destroys a session that has ended in this process. One that still has a lock is left to expire.
async fn destroy_unless_locked(cx: &Context, shared: &SharedSession) {
    let Ok(locks) = read_locks(cx, &shared.id, &shared.keys()).await else { return };
    if locks.is_empty() {
        cx.client.destroy_session(&shared.id).await;
    }
}

fn wanted_locks(cx: &Context, shared: &SharedSession) -> HashSet<HeldLock> {
    shared.session.claims().iter().map(|claim| (cx.keys.lock_key(claim.name()), claim.holder())).collect()
}

#[async_trait]
impl SessionBackend for Context {
    type Handle = SharedSession;
    type Entry = HeldLock;

    fn session_ttl(&self, ttl: Duration) -> Duration {
        self.ttl_range.fit(ttl)
    }

    async fn open(&self, ttl: Duration) -> Result<Arc<SharedSession>> {
        let pending = Session::start(&self.clock);
        let id = self.open_lease_session("leasehold".to_owned(), ttl).await?;
        let shared = Arc::new(SharedSession::new(pending.established(session_number(&id), ttl), id));
        let mut opened = locked(&self.opened);
        opened.retain(|shared| shared.strong_count() > 0);
        opened.push(Arc::downgrade(&shared));
        Ok(shared)
    }

    fn needs_session(&self, _: &SharedSession) -> bool {
        false
    }

    async fn close_idle(&self, shared: Arc<SharedSession>) {
        destroy_unless_locked(self, &shared).await;
    }

    fn granted_entry(&self, shared: &Arc<SharedSession>, claim: &Claim) -> Option<HeldLock> {
        let is_on_it = holding(claim).is_some_and(|(carrier, _)| carrier.id() == shared.id);
        is_on_it.then(|| (self.keys.lock_key(claim.name()), claim.holder()))
    }

    /// Renews the session, and *then* reads its keys from a leader that a majority has confirmed.
    ///
    /// A deposed leader may confirm one renewal before it notices. That is harmless, because a new leader keeps
    /// every session for two TTLs from its election. The last real renewal was before the election, so a lease that
    /// is still valid has used less than one TTL of that time, and the false renewal adds at most another.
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
        let entries = Arc::new(read_locks(self, &shared.id, &shared.keys()).await?.into_keys().collect());
        Ok(Heartbeat::Alive { since, ttl: shared.session.ttl(), granted: Arc::new(granted), entries })
    }

    /// A loss is final, so each missing key is read again.
    async fn confirm_lost(&self, shared: &Arc<SharedSession>, missing: Vec<(Claim, &HeldLock)>) -> Result<Vec<Claim>> {
        let missing: Vec<_> = missing.into_iter().filter(|(claim, _)| !state(claim).is_released).collect();
        let keys: Vec<_> = missing.iter().map(|(_, (key, _))| key.clone()).collect();
        let found = read_locks(self, &shared.id, &keys).await?;
        Ok(missing.into_iter().filter(|(_, lock)| !found.contains_key(*lock)).map(|(claim, _)| claim).collect())
    }

    async fn renew_single(&self, clock: &Clock, claim: &Claim) -> Result<RenewalOutcome> {
        let Some((Carrier::Dedicated(id), _)) = holding(claim) else { return Ok(RenewalOutcome::NotHeld) };
        let key = self.keys.holder_key(claim.name(), claim.share().space(), &id);
        // Validity starts before the renewal is sent, because the server's timer restarts at some later moment.
        let since = clock.now();
        if !self.client.renew_session(&id).await? {
            return Ok(RenewalOutcome::NotHeld);
        }
        // The read follows the renewal for the same reason as in `heartbeat`.
        let pairs = read_in_realm(self, &[key]).await?;
        if !pairs.iter().any(|pair| pair.session == id) {
            return Ok(RenewalOutcome::NotHeld);
        }
        Ok(RenewalOutcome::HeldSince(since, self.session_ttl(claim.ttl())))
    }

    async fn delete_orphans(&self, shared: &Arc<SharedSession>, locks: &HashSet<HeldLock>) -> Result<()> {
        let orphans: Vec<_> = locks.difference(&wanted_locks(self, shared)).map(|(key, _)| key.clone()).collect();
        if !orphans.is_empty() {
            let mut found = read_locks(self, &shared.id, &orphans).await?;
            // Listed again, because a claim may have taken the key since.
            let wanted = wanted_locks(self, shared);
            found.retain(|lock, _| !wanted.contains(lock));
            try_join_all(found.iter().map(|((key, _), index)| self.delete(key, *index))).await?;
        }
        let additions = shared.additions();
        let wanted = wanted_locks(self, shared);
        let kept: HashSet<_> = wanted.iter().chain(locks).map(|(key, _)| key.as_str()).collect();
        shared.retain_keys(additions, |key| kept.contains(key));
        Ok(())
    }
}
