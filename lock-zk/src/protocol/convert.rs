//! Upgrades and downgrades: the holder's node is replaced by one of another share with the same number.

use lock_core::{Claim, Holder, Lease, Result, Share};
use zookeeper_client::{Acls, Client as ZkClient, CreateMode};

use super::claim::{ClaimState, EntryNode, QueueEntry};
use super::queue::{read_entry, read_queue};
use super::{Context, vacancy};
use crate::client::nodes::replace_node;
use crate::error::{CallResult, Reply as _, unless_session_gone};
use crate::layout::entry_name::{EntryName, Form};
use crate::layout::record::claim_record;

/// The maximum number of attempts to read the entry behind an upgrading reader, which may disappear meanwhile.
const MAX_NEIGHBOUR_READS: usize = 5;

/// Converts the claim's lease. Returns `None` if other entries block that, or the claim does not hold the name.
pub(crate) async fn convert(cx: &Context, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
    let converted = try_convert(cx, claim, token, to).await?;
    if converted.is_none() && to.is_exclusive() {
        // An expired vacancy blocks the upgrade until it is deleted.
        let dir = cx.layout.dir(claim.name(), claim.share().space());
        let current = vacancy::current_queue(cx, &dir).await?;
        if current.had_ended_vacancies {
            return try_convert(cx, claim, token, to).await;
        }
    }
    Ok(converted)
}

async fn try_convert(cx: &Context, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
    let change = ClaimState::of(claim).begin_change().await;
    let is_convertible = |entry: &QueueEntry| entry.granted && entry.dir.space == to.space();
    let Some(entry) = QueueEntry::of(claim).filter(is_convertible) else { return Ok(None) };
    let session = entry.session.clone();
    let claim = claim.clone();
    let acls = cx.acls;
    // Once begun, it completes even if this future is dropped: a reader must not remain half a writer.
    let convert = move |client| async move {
        let _change = change;
        Conversion { client, claim, entry, to, acls }.run(token).await
    };
    let Some(converted) = unless_session_gone(session.client.call(convert).await)? else {
        session.end();
        return Ok(None);
    };
    Ok(converted.map(|token| cx.lease(&session, token)))
}

struct Conversion {
    client: ZkClient,
    claim: Claim,
    entry: QueueEntry,
    to: Share,
    acls: Acls<'static>,
}

impl Conversion {
    /// Converts the lease that has the token `expected`, and returns its new token.
    async fn run(&self, expected: u64) -> CallResult<Option<i64>> {
        let found = self.entry.find_node(&self.client, self.claim.holder()).await?;
        let (Some(&EntryNode { token, .. }), Some(own)) = (self.entry.node.as_ref(), found) else { return Ok(None) };
        if own.share.is_exclusive() != self.to.is_exclusive() && token.unsigned_abs() != expected {
            // The request is late, and another conversion has followed it.
            return Ok(None);
        }
        self.entry.update(&self.claim, |entry| entry.in_doubt = true);
        if self.to.is_exclusive() {
            return self.upgrade(own, token).await;
        }
        // A downgrade keeps its token, because a new one would exceed that of a writer waiting behind it.
        let reader =
            if own.share == self.to { Some(own) } else { self.replace(&own, self.to, Form::Held, Some(token)).await? };
        Ok(reader.map(|reader| self.finish(reader, token)))
    }

    /// Makes a reader a writer if it is alone. No transaction can check that, so the node first becomes a
    /// writer's, which admits no new reader, and is reverted if an earlier entry exists.
    async fn upgrade(&self, own: EntryName, token: i64) -> CallResult<Option<i64>> {
        let writer = match (own.share.is_exclusive(), own.form) {
            // The new node's `czxid` exceeds the tokens of all readers.
            (false, _) => self.replace(&own, self.to, Form::Upgrade(Holder::fresh().as_u128() as u32), None).await?,
            // An earlier attempt went unanswered.
            (true, Form::Upgrade(_)) => Some(own),
            (true, _) => return Ok(Some(self.finish(own, token))),
        };
        let Some(writer) = writer else { return Ok(None) };
        if let Some(token) = self.token_if_alone(&writer).await? {
            return Ok(Some(self.finish(writer, token)));
        }
        if let Some(reader) = self.replace(&writer, Share::Read, Form::Held, Some(token)).await? {
            self.finish(reader, token);
        }
        Ok(None)
    }

    /// Records the resulting node, whose record has the time of the grant, and returns its token.
    fn finish(&self, name: EntryName, token: i64) -> i64 {
        self.entry.update(&self.claim, |entry| {
            entry.created(&EntryNode { name: name.node, token });
            entry.sole = None;
            entry.lacks_since = false;
        });
        token
    }

    /// Returns the new writer's token, or `None` if it was not alone.
    ///
    /// Later arrivals have seen a writer, and wait. An earlier one may hold the name, or waits with a smaller
    /// token and must be served first.
    async fn token_if_alone(&self, writer: &EntryName) -> CallResult<Option<i64>> {
        let client = &self.client;
        let dir = &self.entry.dir;
        for _ in 0..MAX_NEIGHBOUR_READS {
            let queue = read_queue(client, dir, false).await?;
            if queue.position_of(&writer.node) != Some(0) {
                return Ok(None);
            }
            let Some(own) = read_entry(client, dir, writer).await? else { return Ok(None) };
            let Some(next) = queue.entries.get(1) else { return Ok(Some(own.stat.czxid)) };
            // Entries are in the order of their transactions, unless they have replaced a holder.
            if matches!(next.form, Form::Upgrade(_) | Form::Held | Form::Vacancy) {
                return Ok(None);
            }
            if let Some(next) = read_entry(client, dir, next).await? {
                return Ok(Some(own.stat.czxid).filter(|czxid| next.stat.czxid > *czxid));
            }
        }
        Ok(None)
    }

    /// Atomically replaces a node with one of another share. Returns `None` if the node was gone.
    async fn replace(
        &self,
        old: &EntryName,
        to: Share,
        form: Form,
        token: Option<i64>,
    ) -> CallResult<Option<EntryName>> {
        let QueueEntry { dir, session, since, .. } = &self.entry;
        let new = old.converted(self.claim.holder(), to, form);
        let old = dir.entry_path(old);
        let data = claim_record(&self.claim, session.ttl, *since, token).encode();
        let mode = CreateMode::Ephemeral.with_acls(self.acls);
        if !replace_node(&self.client, &old, &dir.node_path(&new), &data, &mode).await.writing("converting a lease")? {
            return Ok(None);
        }
        Ok(EntryName::parse(new, dir.space))
    }
}
