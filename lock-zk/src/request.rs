//! Requests for a lock: by the entry that a claim has, or by a new one.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, HeldBy, Lease, Moment, Result, Retention, Share};
use zookeeper_client::Client;

use crate::claim_state::ClaimState;
use crate::enter::LockNode;
use crate::entry::QueueEntry;
use crate::entry_name::Form;
use crate::entry_node::EntryNode;
use crate::error::{CallError, with_unknown_effect};
use crate::folder::Folder;
use crate::heartbeat::HeartbeatOutcome;
use crate::listed_entry::{ListedEntry, read_entry};
use crate::nodes::{delete_node, node_exists};
use crate::overflow::is_overflowed;
use crate::queue::{Queue, read_existing_queue};
use crate::session::ZkSession;
use crate::store::ZkStore;
use crate::wait::RETRY_INTERVAL;

/// The state of a lock, as a read shows it.
enum Contended {
    Held(Box<Contention>),
    Free(LockNode),
}

impl ZkStore {
    /// Requests the claim's lock. If the session of its entry has ended, the request is made again
    /// on a new one.
    pub(crate) async fn request_lock(&self, claim: &Claim) -> Result<Attempt> {
        let state = ClaimState::of(claim);
        let _only_request = state.request.lock().await;
        match self.try_request(claim, state).await {
            Err(failed) if failed.session_is_gone => {
                // The nodes of the old session go with it, and must not block their own holder
                // until then.
                if let Some(entry) = state.entry() {
                    entry.session().end(&self.clock);
                    if entry.is_in_doubt() || entry.node().is_some() {
                        Box::pin(self.withdraw(claim, &entry)).await?;
                    }
                    state.take_entry();
                }
                Ok(Box::pin(self.try_request(claim, state)).await?)
            }
            attempt => Ok(attempt?),
        }
    }

    async fn try_request(&self, claim: &Claim, state: &ClaimState) -> Result<Attempt, CallError> {
        let sent = self.clock.now();
        let mut attempt = self.resume_or_enter(claim, state, sent).await?;
        if matches!(attempt, Attempt::Granted(_)) && state.was_renewed_since(sent) {
            // That renewal extends the lease without having checked its node, which may have been broken since
            // the queue was read. Later renewals check it.
            attempt = Box::pin(self.resume_or_enter(claim, state, sent)).await.map_err(with_unknown_effect)?;
        }
        if matches!(attempt, Attempt::Held(_))
            && let Some(entry) = self.long_waiting_entry(claim, state)
        {
            return Box::pin(self.enter_with_placeholder(claim, state, &entry)).await;
        }
        Ok(attempt)
    }

    async fn resume_or_enter(&self, claim: &Claim, state: &ClaimState, sent: Moment) -> Result<Attempt, CallError> {
        if let Some(entry) = state.entry() {
            if entry.session().is_valid(&self.clock) && entry.session().may_be_alive() {
                if entry.is_abandoned() {
                    return Box::pin(self.enter_with_placeholder(claim, state, &entry)).await;
                }
                // Boxed, here and elsewhere, so that the future of a request for a free lock stays
                // small.
                Box::pin(self.keep_session(claim, entry.session(), sent)).await?;
                if let Some(attempt) = Box::pin(self.resume_entry(claim, state, &entry)).await? {
                    return Ok(attempt);
                }
            } else {
                // Its session is over here, yet its node may exist for a while.
                Box::pin(self.withdraw(claim, &entry)).await?;
                state.take_entry();
            }
        }
        let lock_node = match claim.queues() {
            // Most locks are used repeatedly.
            true => LockNode::Expected,
            false => match Box::pin(self.read_contention(claim)).await? {
                Contended::Held(held) => return Ok(Attempt::Held(*held)),
                Contended::Free(lock_node) => lock_node,
            },
        };
        let entry = match state.entry() {
            Some(entry) => entry,
            None => {
                let entry = self.new_entry(claim).await?;
                state.begin(claim, entry.clone());
                entry
            }
        };
        self.enter(claim, state, &entry, lock_node).await
    }

    /// A new entry on a session for the claim's TTL. Nothing is written yet.
    pub(crate) async fn new_entry(&self, claim: &Claim) -> Result<QueueEntry> {
        let folder = self.layout.folder(claim.name(), claim.share().space());
        if !claim.is_fixed() {
            return self.shared_entry(claim, &folder).await;
        }
        let session = Box::pin(self.factory.open_single(claim.ttl())).await?;
        Ok(QueueEntry::new(folder, session).expect("BUG: a new session has room"))
    }

    /// A new entry on the shared session for claims with the TTL and lock delay of this one.
    pub(crate) async fn shared_entry(&self, like: &Claim, folder: &Folder) -> Result<QueueEntry> {
        loop {
            // All claims that waited for a session get it at once, and may fill it. The rest open the next one.
            if let Some(entry) = QueueEntry::new(folder.clone(), self.sessions.for_claim(&self.factory, like).await?) {
                return Ok(entry);
            }
        }
    }

    /// Keeps the session of an entry from before. That of a fixed lease is extended, counted from
    /// `sent` or later, as the contract asks.
    async fn keep_session(&self, claim: &Claim, session: &ZkSession, sent: Moment) -> Result<(), CallError> {
        if let Some(core_session) = session.core_session() {
            core_session.carry(claim);
            return Ok(());
        }
        match session.heartbeat(&self.clock, Some(sent)).await? {
            HeartbeatOutcome::AliveSince(since) => session.extend(self.clock.valid_until(since, session.ttl)),
            HeartbeatOutcome::Gone => {
                let error = Error::refused(ErrorKind::Unavailable, "the session of a fixed lease has ended");
                return Err(CallError { error, session_is_gone: true });
            }
        }
        Ok(())
    }

    /// Reads the queue for a claim that enters it only if it is admitted at once; writes nothing to
    /// it.
    async fn read_contention(&self, claim: &Claim) -> Result<Contended, CallError> {
        let (folder, share) = (self.layout.folder(claim.name(), claim.share().space()), claim.share());
        let own = folder.clone();
        let read = move |client: Client| {
            let folder = own.clone();
            async move {
                let Some(queue) = read_existing_queue(&client, &folder, true).await? else { return Ok(None) };
                let first = match queue.first().filter(|_| !queue.has_room(share)) {
                    Some(first) => read_entry(&client, &folder, first).await?,
                    None => None,
                };
                Ok(Some((Arc::new(queue), first)))
            }
        };
        let Some((queue, first)) = self.read(read).await? else { return Ok(Contended::Free(LockNode::Missing)) };
        let queue = self.without_ended_vacancies(&folder, queue).await?;
        if queue.has_room(share) {
            return Ok(Contended::Free(LockNode::Expected));
        }
        let first = first.filter(|first| queue.first() == Some(&first.entry_name));
        Ok(Contended::Held(Box::new(Contention::new(self.obstacle(first)?, RETRY_INTERVAL.min(claim.ttl())))))
    }

    /// Describes the first entry of a queue, which keeps a claim out; it may have just gone.
    pub(crate) fn obstacle(&self, first: Option<ListedEntry>) -> Result<HeldBy> {
        let Some(first) = first else { return Ok(HeldBy::default()) };
        first.refuse_data()?;
        Ok(self.held_by(&first))
    }

    /// Reads the queue for a claim that has, or may have, an entry; `None` if it has none.
    ///
    /// An entry that is admitted is granted: a quorum made its node on this session, no other node ever has
    /// that name, and every server that serves the session knows all that came before it. A server
    /// may be late, and not know yet that an operator has deleted the node meanwhile; then it is as
    /// if the deletion came after the grant, and the next renewal notices it. Only the
    /// leader knows if a node was made at all.
    async fn resume_entry(
        &self,
        claim: &Claim,
        state: &ClaimState,
        entry: &QueueEntry,
    ) -> Result<Option<Attempt>, CallError> {
        let session = entry.session();
        let known = entry.node().filter(|_| !entry.is_in_doubt());
        if let Some(node) = known.filter(|_| entry.is_passed_on()) {
            // An operator may have deleted it.
            let path = entry.folder().node_path(&node.name);
            let look = session.client().call(|client| node_exists(client, path, "inspecting a lock"));
            return Ok(match Box::pin(look).await? {
                true => Some(self.admit(claim, state, entry, node).await?),
                false => {
                    state.update(session, QueueEntry::lost);
                    None
                }
            });
        }
        let queue = session.queue_reader.read(session.client(), entry.folder(), known.is_none()).await?;
        let queue = self.without_ended_vacancies(entry.folder(), queue).await?;
        let found = match known {
            Some(node) => queue.position_of(&node.name).map(|position| (position, node.clone())),
            None => self.find_entry(claim, entry, &queue).await?,
        };
        let Some((position, node)) = found else {
            // Requests of one session are served in their order: an older one cannot make a node
            // any more.
            state.update(session, QueueEntry::lost);
            return Ok(None);
        };
        state.update(session, |entry| entry.created(node.clone()));
        if !entry.is_granted() && queue.at(position).is_some_and(|own| is_overflowed(own.sequence.into())) {
            return self.leave_overflowed(state, entry, &node).await;
        }
        let mut entry = entry.clone();
        entry.created(node);
        Ok(Some(self.answer(claim, state, &entry, &queue, position).await?))
    }

    /// Finds the claim's node by its holder, and its position in the queue.
    async fn find_entry(
        &self,
        claim: &Claim,
        entry: &QueueEntry,
        queue: &Queue,
    ) -> Result<Option<(usize, EntryNode)>, CallError> {
        let Some(position) = queue.position(claim.holder()) else { return Ok(None) };
        let Some(entry_name) = queue.at(position) else { return Ok(None) };
        let (client, folder, found) = (entry.session().client(), entry.folder().clone(), entry_name.clone());
        let read = move |client: Client| async move { read_entry(&client, &folder, &found).await };
        match client.call(read).await? {
            Some(found) if found.stat.ephemeral_owner == entry.session().id => {
                let node = EntryNode { name: entry_name.node.clone(), token: found.token() };
                Ok(Some((position, node)))
            }
            // It is of an older session of this claim, with which it ends, and must not be taken
            // for a lease.
            Some(found) => {
                client.call(|client| delete_node(client, found.path, "acquiring a lock")).await?;
                Ok(None)
            }
            None => Ok(None),
        }
    }

    /// The answer to a claim whose entry is at this position of its queue. What it was granted once
    /// it keeps, also while an older reader tries to become a writer.
    pub(crate) async fn answer(
        &self,
        claim: &Claim,
        state: &ClaimState,
        entry: &QueueEntry,
        queue: &Queue,
        position: usize,
    ) -> Result<Attempt, CallError> {
        let is_downgraded =
            claim.share().is_exclusive() && queue.at(position).is_some_and(|own| own.share == Share::Read);
        match entry.node().filter(|_| !is_downgraded && (entry.is_granted() || queue.is_admitted(position))) {
            Some(node) => self.admit(claim, state, entry, node).await,
            None => self.contention(claim, state, entry, queue, position).await,
        }
    }

    async fn admit(
        &self,
        claim: &Claim,
        state: &ClaimState,
        entry: &QueueEntry,
        node: &EntryNode,
    ) -> Result<Attempt, CallError> {
        if !entry.is_placeholder() {
            return Ok(self.grant(claim, state, entry, node));
        }
        let (entry, node) = Box::pin(self.replace_placeholder(claim, state, entry, node)).await?;
        Ok(self.grant(claim, state, &entry, &node))
    }

    fn grant(&self, claim: &Claim, state: &ClaimState, entry: &QueueEntry, node: &EntryNode) -> Attempt {
        let session = entry.session();
        state.update(session, |entry| entry.grant(claim.queues()));
        self.factory.record_zxid(node.token);
        let mut by = HeldBy::holder(claim.holder());
        (by.info, by.token) = (Some(claim.info().clone()), Some(self.token(node.token)));
        (by.share, by.value) = (claim.share(), claim.value().map(|value| value.to_vec()));
        session.last_entries.set_holder(entry.folder().path(), &by);
        session.remember_holder(entry.folder().node_path(&node.name), by);
        Attempt::Granted(self.lease(session, node))
    }

    /// The lease of this node's holder.
    pub(crate) fn lease(&self, session: &ZkSession, node: &EntryNode) -> Lease {
        let token = Some(self.token(node.token));
        let is_durable = self.ensemble.durable != Some(false);
        let retention = if is_durable { Retention::Complete } else { Retention::Since(Duration::ZERO) };
        match session.core_session() {
            Some(core_session) => Lease::on_session(core_session.clone(), token, retention),
            None => Lease::new(session.ttl, token, retention),
        }
    }

    async fn contention(
        &self,
        claim: &Claim,
        state: &ClaimState,
        entry: &QueueEntry,
        queue: &Queue,
        position: usize,
    ) -> Result<Attempt, CallError> {
        let session = entry.session();
        let (folder, predecessor) = (entry.folder(), queue.predecessor(position));
        state.update(session, |entry| entry.wait_for(predecessor.map(|entry_name| folder.entry_path(entry_name))));
        let mut by = HeldBy::default();
        if let Some(first) = queue.first() {
            by = match session.known_holder(&folder.entry_path(first)) {
                Some(by) => by,
                None => {
                    let (folder, first) = (folder.clone(), first.clone());
                    let read = move |client: Client| async move { read_entry(&client, &folder, &first).await };
                    self.obstacle(Box::pin(session.client().call(read)).await?)?
                }
            };
        }
        session.last_entries.set_holder(folder.path(), &by);
        by.ahead = claim.queues().then(|| u32::try_from(position).unwrap_or(u32::MAX));
        // An entry without a shared session is kept by asking again.
        let has_core_session = session.core_session().is_some();
        let mut retry_after = if has_core_session { RETRY_INTERVAL.min(session.ttl) } else { session.ttl / 3 };
        if predecessor.is_some_and(|entry_name| entry_name.form == Form::Vacancy) {
            // Nobody deletes a vacancy when it ends, unless it is looked at.
            retry_after = queue.vacant_for().unwrap_or_default().min(retry_after);
        }
        let contention = Contention::new(by, retry_after).with_version(queue.entries_before(position) as u64);
        Ok(Attempt::Held(match session.core_session() {
            Some(core_session) if claim.queues() => contention.on_session(core_session.clone()),
            _ => contention,
        }))
    }
}
