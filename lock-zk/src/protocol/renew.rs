//! Renewing: a heartbeat, followed by a check of the session's nodes.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::erased::join_all;
use lock_core::kit::{Heartbeat, SessionBackend, SessionHandle, locked};
use lock_core::{Claim, Clock, Holder, RenewalOutcome, Result, async_trait};

use super::Context;
use super::claim::QueueEntry;
use super::queue::read_queue;
use super::session::{Renewed, ZkSession};
use crate::client::nodes::{delete_node, node_exists};
use crate::error::{CallResult, Reply as _, unless_session_gone};
use crate::layout::entry_name::{EntryName, Form, holder_of};
use crate::layout::record::claim_record;

const MAX_GRANT_TIMES_PER_RENEWAL: usize = 16;

#[async_trait]
impl SessionBackend for Context {
    type Handle = ZkSession;
    /// The path of a node.
    type Entry = String;

    fn session_ttl(&self, ttl: Duration) -> Duration {
        ttl.max(self.min_ttl())
    }

    async fn open(&self, ttl: Duration) -> Result<Arc<ZkSession>> {
        self.open_session(ttl, false).await
    }

    /// Closing the session that reads share would interrupt their calls and watches.
    fn needs_session(&self, session: &ZkSession) -> bool {
        self.client.reads_on(&session.client)
    }

    fn granted_entry(&self, session: &Arc<ZkSession>, claim: &Claim) -> Option<String> {
        granted_path(session, claim)
    }

    async fn heartbeat(
        &self,
        session: &Arc<ZkSession>,
        clock: &Clock,
        _granted: Vec<(Claim, String)>,
    ) -> Result<Heartbeat<String>> {
        let renew = || confirm_and_list(session.clone(), clock.clone(), self.layout.base().to_owned());
        let Some(Renewed { since, granted, entries }) = session.renewal.run(renew).await? else {
            session.end();
            return Ok(Heartbeat::Gone);
        };
        Ok(Heartbeat::Alive { since, ttl: session.ttl, granted, entries })
    }

    /// A claim's node may have been replaced since it was listed, or may be being replaced now.
    async fn confirm_lost(&self, session: &Arc<ZkSession>, missing: Vec<(Claim, &String)>) -> Result<Vec<Claim>> {
        let mut lost = Vec::new();
        for (claim, path) in missing {
            if let Some(current) = granted_path(session, &claim)
                && current != *path
            {
                // The node was replaced, and the next renewal checks the new one.
                continue;
            }
            if !has_converted_node(session, &claim).await? {
                lost.push(claim);
            }
        }
        Ok(lost)
    }

    async fn renew_single(&self, clock: &Clock, claim: &Claim) -> Result<RenewalOutcome> {
        let Some(entry) = QueueEntry::of(claim) else { return Ok(RenewalOutcome::NotHeld) };
        let Some(path) = entry.node_path() else { return Ok(RenewalOutcome::NotHeld) };
        let session = &entry.session;
        let Some(since) = session.heartbeat.confirm(clock, None).await? else { return Ok(RenewalOutcome::NotHeld) };
        // This follows the heartbeat on the same session, so it sees at least what that saw.
        let exists = node_exists(session.client.unlimited()?, path, "renewing").await?;
        if !exists && !has_converted_node(session, claim).await? {
            return Ok(RenewalOutcome::NotHeld);
        }
        session.extend(since);
        Ok(RenewalOutcome::HeldSince(since, session.ttl))
    }

    async fn delete_orphans(&self, session: &Arc<ZkSession>, nodes: &HashSet<String>) -> Result<()> {
        let holders: HashSet<Holder> = session.session().claims().iter().map(Claim::holder).collect();
        // A claim that moves to another session leaves this one before its node does, so that node looks like an orphan.
        // The claims were listed first: a move that starts after this check has its holder in the list.
        let is_moving_a_node = session.moves.try_write().is_err();
        if is_moving_a_node {
            return Ok(());
        }
        let mut deletions = Vec::new();
        for path in nodes {
            // Only queue entries can be orphans, and not the heartbeat node.
            let Some(name) = self.layout.entry_node(path) else { continue };
            let Some(holder) = holder_of(name) else { continue };
            if holders.contains(&holder) {
                continue;
            }
            let path = path.clone();
            deletions.push(session.client.call(|client| delete_node(client, path, "deleting an orphaned node")));
        }
        for deleted in join_all(deletions).await {
            deleted?;
        }
        Ok(())
    }
}

/// Returns the path of the node with which the claim holds its lock on this session.
fn granted_path(session: &Arc<ZkSession>, claim: &Claim) -> Option<String> {
    let entry = QueueEntry::of(claim)?;
    if !entry.granted {
        // A waiter has no lease to lose.
        return None;
    }
    if !Arc::ptr_eq(&entry.session, session) {
        // The claim has moved, so this session's nodes say nothing about it.
        return None;
    }
    entry.node_path()
}

/// Returns `true` if the claim can be converted, which renames its node, and has a node of any name.
async fn has_converted_node(session: &ZkSession, claim: &Claim) -> CallResult<bool> {
    if !claim.may_be_shared() {
        return Ok(false);
    }
    let Some(entry) = QueueEntry::of(claim) else { return Ok(false) };
    let queue = read_queue(&session.client.unlimited()?, &entry.dir, false).await?;
    Ok(queue.position(claim.holder()).is_some())
}

/// Sends a heartbeat and lists the session's nodes. Returns `None` if the session has ended.
async fn confirm_and_list(session: Arc<ZkSession>, clock: Clock, base: String) -> Result<Option<Renewed>> {
    let Some(since) = session.heartbeat.confirm(&clock, None).await? else { return Ok(None) };
    // The claims are listed after the heartbeat, and after this note. A grant that is missing from the list therefore
    // reads its queue after the heartbeat too, when even a lagging server has every break before `since`.
    *locked(&session.listed_at) = Some(clock.now());
    let mut granted = Vec::new();
    for claim in session.session().claims() {
        if let Some(path) = granted_path(&session, &claim) {
            granted.push((claim, path));
        }
    }
    // No `sync` is needed: a server applies a write before it answers, and never serves a session older data
    // than that has seen.
    let list = async { session.client.unlimited()?.list_ephemerals(&base).await.reading("listing a session's nodes") };
    let Some(nodes) = unless_session_gone(list.await)? else { return Ok(None) };
    write_grant_times(&session, &granted);
    Ok(Some(Renewed { since, granted: Arc::new(granted), entries: Arc::new(nodes.into_iter().collect()) }))
}

/// Adds the time of the grant to some records that were written before it. It is only for display, so nobody
/// waits for the replies. A node that was written since its creation is left alone.
fn write_grant_times(session: &ZkSession, granted: &[(Claim, String)]) {
    let Ok(client) = session.client.unlimited() else { return };
    let mut written = 0;
    for (claim, path) in granted {
        let Some(entry) = QueueEntry::of(claim) else { continue };
        if !needs_grant_time(claim, &entry) {
            continue;
        }
        drop(client.set_data(path, &claim_record(claim, session.ttl, entry.since, None).encode(), Some(0)));
        entry.update(claim, |entry| entry.lacks_since = false);
        written += 1;
        if written == MAX_GRANT_TIMES_PER_RENEWAL {
            return;
        }
    }
}

fn needs_grant_time(claim: &Claim, entry: &QueueEntry) -> bool {
    if !entry.lacks_since || entry.since.is_none() {
        return false;
    }
    // A node with a value has no record.
    if claim.value().is_some() {
        return false;
    }
    let Some(node) = &entry.node else { return false };
    let Some(name) = EntryName::parse(node.name.clone(), entry.dir.space) else { return false };
    // A replacement has the time already, and a token that must not be overwritten.
    name.form != Form::Held
}
