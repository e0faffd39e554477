//! Requests for locks, and waiting for them.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::Txn;
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, LossReason, Result};

use crate::backend::Backend;
use crate::call::{CallError, CallKind};
use crate::claim_state::ClaimState;
use crate::collision;
use crate::connections::CallPermit;
use crate::heartbeat::HeartbeatOutcome;
use crate::key_layout::candidate_record;
use crate::lease_grant::grant_renewable;
use crate::promotion::{QUEUE_TTL, queues_on_short_lease};
use crate::queue_entry::{Placement, QueueEntry};
use crate::queue_view::QueueView;
use crate::shared_lease::SharedLease;
use crate::transactions::{self, IfHeld};
use crate::txn_reply::TxnReply;

/// Poll interval of a waiter without a notification: the member of its watch may hang.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of entries that one request tries: one on a long lease, one on the short one, and one more if a
/// lease has ended.
const MAX_ENTRIES: usize = 3;

impl Backend {
    pub(crate) async fn request(self: &Arc<Self>, claim: &Claim) -> Result<Attempt> {
        let state = ClaimState::of(claim);
        state.set_released(false);
        let mut must_queue = false;
        for _ in 0..MAX_ENTRIES {
            let mut entry = self.ensure_entry(claim, state, must_queue).await?;
            match self.advance(claim, state, &mut entry).await {
                Ok(Some(view)) => return self.answer(claim, state, &entry, view).await,
                Ok(None) => {
                    Box::pin(self.discard(claim, state)).await?;
                    must_queue = true;
                }
                Err(failed) if failed.lease_is_gone => {
                    // The server has ended the lease with all its keys. The next entry gets a new
                    // one.
                    if let Some(lease) = &entry.shared_lease {
                        lease.session.end(LossReason::SessionEnded);
                    }
                    Box::pin(self.abandon_promotion(&entry)).await?;
                    entry.set_key_reusable(true);
                    state.clear_entry();
                }
                Err(failed) => return Err(failed.error),
            }
        }
        Err(Error::refused(ErrorKind::Unavailable, "etcd ended consecutive sessions immediately"))
    }

    /// Requests the lock with this entry, and completes a grant. `None` if the claim needs a new entry on the
    /// short lease of the queue.
    async fn advance(
        self: &Arc<Self>,
        claim: &Claim,
        state: &ClaimState,
        entry: &mut QueueEntry,
    ) -> Result<Option<QueueView>, CallError> {
        let view = match entry.placement {
            Placement::Leaving(_) => Box::pin(self.finish_promotion(state, entry)).await?,
            Placement::Queue => {
                let view = self.try_request(claim, state, entry, true).await?;
                match view.admitted(entry) {
                    // In doubt, so that the core withdraws the key.
                    Some(own) => Box::pin(self.promote(claim, state, entry, own)).await.map_err(CallError::in_doubt)?,
                    None => Some(view),
                }
            }
            Placement::Final if queues_on_short_lease(claim) => {
                let view = Box::pin(self.try_request(claim, state, entry, false)).await?;
                view.own.as_ref().is_some_and(|own| entry.owns(own)).then_some(view)
            }
            Placement::Final => Some(self.try_request(claim, state, entry, claim.queues()).await?),
        };
        let Some(mut view) = view else { return Ok(None) };
        if let Some(own) = view.newly_leading(entry) {
            view.revision = Box::pin(self.record_leader(entry, &own)).await?;
        }
        Ok(Some(view))
    }

    /// Answers a request, unless a key that is not a lock is in its way.
    async fn answer(&self, claim: &Claim, state: &ClaimState, entry: &QueueEntry, view: QueueView) -> Result<Attempt> {
        let is_granted = entry.token.is_some() || view.admitted(entry).is_some();
        let in_the_way = view.head.iter().chain(&view.predecessor).filter(|_| !is_granted);
        let checked = collision::check(&entry.range, in_the_way);
        let attempt = self.to_attempt(claim, state, entry, view);
        // The core withdraws neither of these, and a lease of the claim's own would stay for its whole TTL.
        if checked.is_err() || (!is_granted && !claim.queues() && entry.shared_lease.is_none()) {
            Box::pin(self.discard(claim, state)).await?;
        }
        checked.map(|()| attempt)
    }

    /// Withdraws an entry that the claim does not continue with.
    async fn discard(&self, claim: &Claim, state: &ClaimState) -> Result<()> {
        let Some(entry) = state.entry() else { return Ok(()) };
        if entry.create_revision != 0 || claim.is_in_doubt() || state.is_in_doubt() {
            self.withdraw_entry(claim, &entry, self.tombstone_of(claim, &entry).as_deref()).await?;
        } else {
            // A key that was broken stays on another lease.
            entry.set_key_reusable(claim.token().is_none());
            if entry.shared_lease.is_none() {
                self.revoke(entry.lease_id).await;
            }
        }
        self.members.identity().unregister_claim(claim);
        state.clear_entry();
        Ok(())
    }

    /// Waits until the lock may have become free for this claim.
    pub(crate) async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        let state = ClaimState::of(claim);
        let Some(entry) = state.entry() else { return Ok(()) };
        let seen = i64::try_from(held.version).unwrap_or(i64::MAX);
        if entry.is_sharer() {
            return self.watches.wait_for_changes(&entry, seen).await;
        }
        let next = self.watches.wait_for_deletion(&entry, seen).await?;
        state.update(&entry.key, |noted| noted.predecessor = None);
        if let Some(next) = next.filter(|next| entry.is_current(&next.head)) {
            // One transaction has read that the key exists and is the head, as the claim's own
            // reading would.
            state.update(&entry.key, |noted| {
                noted.handed_over_at = Some(next.revision).filter(|_| noted.create_revision == entry.create_revision)
            });
        }
        Ok(())
    }

    /// The claim's entry. If it has none, or its session has ended, a new one.
    async fn ensure_entry(self: &Arc<Self>, claim: &Claim, state: &ClaimState, must_queue: bool) -> Result<QueueEntry> {
        if let Some(entry) = state.entry() {
            if entry.may_exist() {
                // Boxed, here and below, so that the future of a request for a free lock stays
                // small.
                return Box::pin(self.resume_entry(claim, state, entry)).await;
            }
            // The session has ended here, but its key may still exist.
            Box::pin(self.withdraw_entry(claim, &entry, None)).await?;
        }
        self.new_entry(claim, state, must_queue).await
    }

    async fn new_entry(self: &Arc<Self>, claim: &Claim, state: &ClaimState, must_queue: bool) -> Result<QueueEntry> {
        let range = self.layout.range(claim.share().space(), claim.name());
        // A lock without waiters is likely to be free, and is then acquired on the final lease in one step.
        let (placement, (lease_id, ttl, shared_lease)) = match queues_on_short_lease(claim)
            && (must_queue || self.watches.is_watched(&range))
        {
            true => (Placement::Queue, Box::pin(self.lease_for(&Claim::new(claim.name().clone(), QUEUE_TTL))).await?),
            false => (Placement::Final, self.lease_for(claim).await?),
        };
        let pooled_key = self.key_pool.take(&range);
        let mut entry = QueueEntry::new(range, pooled_key, claim, placement);
        entry.put_on(lease_id, ttl, shared_lease);
        entry.leader_key = candidate_record(&entry.key).map(|_| self.layout.leader_key(claim.name()));
        state.set_entry(claim, &entry);
        Ok(entry)
    }

    /// An etcd lease of the claim's TTL: its id, its TTL, and its session unless it is the claim's own.
    pub(crate) async fn lease_for(
        self: &Arc<Self>,
        claim: &Claim,
    ) -> Result<(i64, Duration, Option<Arc<SharedLease>>)> {
        if claim.is_fixed() {
            let (lease_id, ttl) = Box::pin(grant_renewable(&self.members, claim.ttl())).await?;
            self.members.identity().register_claim(claim);
            return Ok((lease_id, ttl, None));
        }
        let lease = self.sessions.for_claim(self, claim).await?;
        Ok((lease.id, lease.session.ttl(), Some(lease)))
    }

    /// The entry that the claim had before. A lease of its own is renewed, as the contract asks.
    async fn resume_entry(
        self: &Arc<Self>,
        claim: &Claim,
        state: &ClaimState,
        mut entry: QueueEntry,
    ) -> Result<QueueEntry> {
        if let Some(lease) = &entry.shared_lease {
            lease.session.carry(claim);
            return Ok(entry);
        }
        match self.heartbeat.send(&self.clock, entry.lease_id, &Mutex::default()).await? {
            HeartbeatOutcome::Alive { ttl, .. } => {
                entry.ttl = entry.ttl.min(ttl);
                Ok(entry)
            }
            HeartbeatOutcome::Gone => {
                self.abandon_promotion(&entry).await?;
                self.new_entry(claim, state, false).await
            }
        }
    }

    /// Reads the queue, and creates the entry first if the claim wants it and it does not exist.
    async fn try_request(
        &self,
        claim: &Claim,
        state: &ClaimState,
        entry: &mut QueueEntry,
        queues: bool,
    ) -> Result<QueueView, CallError> {
        if let Some(revision) = entry.handed_over_at.take() {
            state.update(&entry.key, |noted| noted.handed_over_at = None);
            return Ok(QueueView::of_head(entry, revision));
        }
        // The permit comes first: the right transaction depends on the queue at the time when it is
        // sent.
        let permit = self.members.acquire_permit(CallKind::Request, "acquiring a lock").await.map_err(CallError::of)?;
        if entry.create_revision != 0 {
            let view = match entry.is_sharer() {
                true => Box::pin(self.read_line_ahead(&permit, entry)).await?.into(),
                false => Box::pin(self.read_place(&permit, entry)).await?,
            };
            if view.own.as_ref().is_some_and(|own| own.create_revision == entry.create_revision) {
                return Ok(view);
            }
            // The key is gone, and with it the position in the queue.
            entry.reset();
            state.update(&entry.key, QueueEntry::reset);
        }
        if entry.is_sharer() {
            return Box::pin(self.enter_as_sharer(&permit, claim, state, entry, queues)).await.map(QueueView::from);
        }
        if queues {
            self.acquire_or_enqueue(&permit, claim, state, entry).await
        } else {
            Box::pin(self.acquire(claim, state, entry, IfHeld::Read)).await
        }
    }

    async fn acquire_or_enqueue(
        &self,
        permit: &CallPermit,
        claim: &Claim,
        state: &ClaimState,
        entry: &mut QueueEntry,
    ) -> Result<QueueView, CallError> {
        if !state.is_in_doubt()
            && let Some(view) = Box::pin(self.enqueue_behind(permit, claim, state, entry)).await?
        {
            return Ok(view);
        }
        // A lock without waiters is likely to be free: the cheaper transaction goes first. Not
        // after a lost reply, which may have created the entry.
        if !state.is_in_doubt() && !self.watches.is_watched(&entry.range) {
            let view = self.acquire(claim, state, entry, IfHeld::DoNothing).await?;
            if view.own.is_some() {
                return Ok(view);
            }
        }
        Box::pin(self.acquire(claim, state, entry, IfHeld::Enqueue)).await
    }

    /// Creates the entry behind the last one of this process, if many of them wait.
    async fn enqueue_behind(
        &self,
        permit: &CallPermit,
        claim: &Claim,
        state: &ClaimState,
        entry: &mut QueueEntry,
    ) -> Result<Option<QueueView>, CallError> {
        let Some((predecessor, create_revision, known_holder)) = self.watches.last_of_long_queue(&entry.range) else {
            return Ok(None);
        };
        let tombstone = self.layout.tombstone(entry.lease_id, claim.holder());
        let txn = transactions::enqueue_behind(entry, &predecessor, &tombstone);
        let reply = self.transact_request(state, entry, txn).await?;
        let Some(view) = QueueView::parse_enqueued(entry, create_revision, &reply) else { return Ok(None) };
        (entry.create_revision, entry.known_holder) = (view.revision, known_holder);
        state.update(&entry.key, |noted| noted.create_revision = view.revision);
        if view.predecessor.is_some() { Ok(Some(view)) } else { self.read_place(permit, entry).await.map(Some) }
    }

    async fn acquire(
        &self,
        claim: &Claim,
        state: &ClaimState,
        entry: &QueueEntry,
        if_held: IfHeld,
    ) -> Result<QueueView, CallError> {
        let tombstone = self.layout.tombstone(entry.lease_id, claim.holder());
        let txn = transactions::acquire(entry, if_held, &tombstone);
        let reply = self.transact_request(state, entry, txn).await?;
        QueueView::parse(entry, &reply).map_err(CallError::of)
    }

    /// Runs a transaction that may create the claim's entry.
    pub(crate) async fn transact_request(
        &self,
        state: &ClaimState,
        entry: &QueueEntry,
        txn: Txn,
    ) -> Result<TxnReply, CallError> {
        let result = self.transact_together("acquiring a lock", entry, Some(self.realm_mark()), txn).await;
        match &result {
            Ok(reply) => state.note_in_doubt(reply.in_doubt),
            Err(failed) => state.note_in_doubt(failed.error.may_have_taken_effect()),
        }
        result
    }

    /// Turns the view into the claim's lease, or into the contention that it waits on.
    fn to_attempt(&self, claim: &Claim, state: &ClaimState, entry: &QueueEntry, view: QueueView) -> Attempt {
        let own = view.own.as_ref().filter(|own| entry.owns(own));
        // Who was admitted once remains so, whatever the line looks like by now.
        let was_granted = entry.token.is_some() && own.is_some_and(|own| own.create_revision == entry.create_revision);
        let is_granted = was_granted || own.is_some_and(|own| view.is_granted(own));
        let in_the_way = view.predecessor.as_ref().filter(|_| own.is_some()).or(view.head.as_ref());
        let mut token = None;
        state.update(&entry.key, |noted| {
            noted.create_revision = own.map_or(0, |own| own.create_revision);
            noted.predecessor = in_the_way.filter(|_| !is_granted).map(|key| (key.key.clone(), key.create_revision));
            noted.awaited_changes = view.awaited_changes;
            noted.token = noted.token.filter(|_| own.is_some());
            if is_granted {
                token = Some(*noted.token.get_or_insert(view.revision.unsigned_abs()));
            }
        });
        // A writer that has become a reader is exclusive again only by an upgrade.
        if let Some(token) = token.filter(|_| entry.share().is_exclusive() || !claim.share().is_exclusive()) {
            return Attempt::Granted(entry.lease(self.realm(), token));
        }
        let session = entry.shared_lease.as_ref().map(|lease| lease.session.clone());
        // A read of the neighbours does not contain the head.
        let mut by = view.head.as_ref().map_or_else(|| entry.known_holder.clone(), |head| self.held_by(head));
        by.ahead = view.ahead.or(entry.known_holder.ahead);
        state.update(&entry.key, |noted| noted.known_holder = by.clone());
        // An entry without a session is renewed by the next request.
        let poll_interval = if session.is_some() { POLL_INTERVAL.min(entry.ttl) } else { entry.ttl / 3 };
        let contention = Contention::new(by, poll_interval).with_version(view.revision.unsigned_abs());
        Attempt::Held(match session {
            Some(session) if claim.queues() => contention.on_session(session),
            _ => contention,
        })
    }
}
