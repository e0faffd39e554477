//! Waiting with a long TTL.
//!
//! The node of a waiter that dies stays in the queue, and then holds the lock, until its session ends. So a
//! claim with a long TTL waits with a placeholder on a short session, and moves its node when it is admitted.

use std::time::Duration;

use lock_core::kit::unix_seconds;
use lock_core::{Attempt, Claim, Error, ErrorKind, Session};

use crate::claim_state::ClaimState;
use crate::enter::LockNode;
use crate::entry::QueueEntry;
use crate::entry_name::Form;
use crate::entry_node::EntryNode;
use crate::error::{CallError, classify, with_unknown_effect};
use crate::nodes::{delete_node, replace_node};
use crate::record::{claim_record, with_token};
use crate::store::ZkStore;

/// The longest session on which a claim waits. Up to it, a placeholder is not worth its extra requests.
const MAX_WAITING_TTL: Duration = Duration::from_secs(120);

/// The TTL of the session that carries placeholders.
const PLACEHOLDER_TTL: Duration = Duration::from_secs(10);

impl ZkStore {
    /// Returns the claim's entry if it waits on a session that is too long for that.
    pub(crate) fn long_waiting_entry(&self, claim: &Claim, state: &ClaimState) -> Option<QueueEntry> {
        let longest = MAX_WAITING_TTL.max(self.factory.min_ttl());
        let is_long = |entry: &QueueEntry| entry.session().ttl > longest && !entry.is_placeholder();
        state.entry().filter(|entry| claim.queues() && !entry.is_granted() && is_long(entry))
    }

    /// Deletes the entry that was just made, and enters the queue again with a placeholder.
    pub(crate) async fn enter_with_placeholder(
        &self,
        claim: &Claim,
        state: &ClaimState,
        entry: &QueueEntry,
    ) -> Result<Attempt, CallError> {
        let (session, folder) = (entry.session(), entry.folder());
        // The deletion may outlive this call, so a retry must not be granted that node.
        state.update(session, QueueEntry::abandon);
        entry.end().begin();
        if let Some(path) = entry.node_path() {
            let deleted = session.client().call(|client| delete_node(client, path, "acquiring a lock")).await;
            deleted.map_err(with_unknown_effect)?;
        }
        state.update(session, QueueEntry::deleted);
        session.last_entries.end(folder.path(), entry.end(), false);
        let placeholder = self.shared_entry(&Claim::new(claim.name().clone(), PLACEHOLDER_TTL), folder).await?;
        let placeholder = placeholder.into_placeholder();
        state.begin(claim, placeholder.clone());
        if session.core_session().is_none() {
            session.end(&self.clock);
        }
        self.enter(claim, state, &placeholder, LockNode::Expected).await
    }

    /// Replaces an admitted placeholder by a node on a session of the claim's TTL, with the same place and
    /// token. After an interruption, the next request finds whichever node exists by its holder.
    pub(crate) async fn replace_placeholder(
        &self,
        claim: &Claim,
        state: &ClaimState,
        placeholder: &QueueEntry,
        node: &EntryNode,
    ) -> Result<(QueueEntry, EntryNode), CallError> {
        let (short, folder, token) = (placeholder.session(), placeholder.folder(), node.token);
        let old = node.entry_name(folder.space()).ok_or_else(|| Error::unexpected_reply("invalid node name"))?;
        let mut entry = self.new_entry(claim).await?;
        let session = entry.session().clone();

        let _is_no_orphan = short.moves.read().await;
        entry.creating();
        state.begin(claim, entry.clone());
        if session.core_session().is_none() {
            // Takes the claim off the short session, whose end would be reported as the loss of this lease.
            Session::start(&self.clock).established(0, session.ttl).carry(claim);
        }
        placeholder.end().begin();
        short.last_entries.end(folder.path(), placeholder.end(), false);

        let name = old.converted(claim.holder(), claim.share(), Form::Held);
        let (old, new, acls) = (folder.entry_path(&old), folder.node_path(&name), self.acls);
        let data = with_token(claim_record(claim, session.ttl, unix_seconds()), Some(token)).encode();
        let replace = move |client| async move {
            let replaced = replace_node(&client, &old, &new, &data, acls).await;
            replaced.map_err(|failure| classify("acquiring a lock", failure, true))
        };
        let was_there = session.client().call(replace).await?;
        placeholder.reservation().set_may_have_node(false);
        if !was_there {
            state.update(&session, QueueEntry::lost);
            let text = format!("the queue entry for \"{}\" was deleted; try again", claim.name());
            return Err(Error::refused(ErrorKind::Unavailable, text).into());
        }
        let node = EntryNode { name, token };
        state.update(&session, |entry| entry.created(node.clone()));
        Ok((entry, node))
    }
}
