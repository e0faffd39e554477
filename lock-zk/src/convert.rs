//! Conversions: a holder's node is replaced by one of another share, in its very place.

use std::sync::Arc;

use lock_core::{Claim, Holder, Lease, Result, Share};
use zookeeper_client::{Acls, Client};

use crate::claim_state::ClaimState;
use crate::entry::QueueEntry;
use crate::entry_name::{EntryName, Form};
use crate::entry_node::EntryNode;
use crate::error::{CallError, classify};
use crate::folder::Folder;
use crate::listed_entry::{find_own, read_entry};
use crate::nodes::replace_node;
use crate::queue::read_queue;
use crate::record::{claim_record, with_token};
use crate::session::ZkSession;
use crate::store::ZkStore;

/// A conversion of one claim's lease.
struct Conversion {
    claim: Claim,
    session: Arc<ZkSession>,
    folder: Folder,
    /// The time of the grant.
    since: Option<u64>,
    /// The token under which the holder has the lease.
    token: u64,
    to: Share,
    acls: Acls<'static>,
}

/// The node that a conversion has left.
enum Converted {
    /// It has the new share.
    Done(EntryNode),
    /// Others are in the way: it has the old share, and maybe another name.
    Refused(EntryNode),
    /// There is none: the claim has lost the name.
    Gone,
}

/// The attempts to read the entry behind a reader that becomes a writer, if it goes before it is
/// read.
const MAX_NEIGHBOUR_READS: usize = 5;

impl ZkStore {
    /// Converts the share of the claim's lease; `None` if others are in the way, or it does not hold
    /// the name.
    pub(crate) async fn convert_lease(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        let converted = self.convert_node(claim, token, to).await?;
        // A vacancy that has ended was in the way until somebody deletes it.
        if converted.is_none() && to.is_exclusive() && self.delete_ended_vacancies(claim).await? {
            return self.convert_node(claim, token, to).await;
        }
        Ok(converted)
    }

    async fn convert_node(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        let state = ClaimState::of(claim);
        let change = state.begin_change().await;
        let Some(entry) = state.entry().filter(QueueEntry::is_granted) else { return Ok(None) };
        let (session, folder) = (entry.session().clone(), entry.folder().clone());
        if folder.space() != to.space() {
            return Ok(None);
        }
        let (since, acls) = (entry.since(), self.acls);
        let conversion = Conversion { claim: claim.clone(), session: session.clone(), folder, since, token, to, acls };
        // Once begun it runs to its end, also if this future is dropped: a reader must not stay half
        // a writer.
        let convert = move |client: Client| async move {
            let _change = change;
            conversion.run(&client, &entry).await
        };
        match session.client().call(convert).await {
            Ok(converted) => Ok(converted.map(|node| self.lease(&session, &node))),
            Err(failed) if failed.session_is_gone => {
                session.end(&self.clock);
                Ok(None)
            }
            Err(failed) => Err(failed.into()),
        }
    }
}

impl Conversion {
    async fn run(&self, client: &Client, entry: &QueueEntry) -> Result<Option<EntryNode>, CallError> {
        let found = find_own(client, entry, self.claim.holder()).await?;
        let (Some(node), Some(own)) = (entry.node(), found) else { return Ok(None) };
        if own.share.is_exclusive() != self.to.is_exclusive() && node.token.unsigned_abs() != self.token {
            // It comes late, after another conversion.
            return Ok(None);
        }
        let state = ClaimState::of(&self.claim);
        state.update(&self.session, QueueEntry::converting);
        let converted = match self.to.is_exclusive() {
            false => self.downgrade(client, own, node.token).await?,
            true => self.upgrade(client, own, node.token).await?,
        };
        Ok(match converted {
            Converted::Done(node) => {
                state.update(&self.session, |entry| entry.converted(node.clone()));
                Some(node)
            }
            Converted::Refused(node) => {
                state.update(&self.session, |entry| entry.converted(node));
                None
            }
            Converted::Gone => None,
        })
    }

    /// Makes a writer a reader. It keeps its token: a writer that waits behind it has a greater one,
    /// and the transaction of now is greater still.
    async fn downgrade(&self, client: &Client, own: EntryName, token: i64) -> Result<Converted, CallError> {
        if own.share == self.to {
            return Ok(Converted::Done(EntryNode { name: own.node, token }));
        }
        let reader = self.replace(client, &own, self.to, Form::Held, Some(token)).await?;
        Ok(reader.map_or(Converted::Gone, |reader| Converted::Done(EntryNode { name: reader.node, token })))
    }

    /// Makes a reader a writer, if it is alone. There is no transaction with the condition that
    /// nobody else is there. So the reader's node becomes that of a writer first, from when on
    /// nobody new is admitted, and goes back if somebody was there before.
    async fn upgrade(&self, client: &Client, own: EntryName, token: i64) -> Result<Converted, CallError> {
        let writer = match (own.share.is_exclusive(), own.form) {
            // Without an older token: that of the new node is greater than those of all readers.
            (false, _) => {
                let attempt = Form::Upgrade(Holder::fresh().as_u128() as u32);
                self.replace(client, &own, self.to, attempt, None).await?
            }
            // An earlier attempt brought no answer.
            (true, Form::Upgrade(_)) => Some(own),
            (true, _) => return Ok(Converted::Done(EntryNode { name: own.node, token })),
        };
        let Some(writer) = writer else { return Ok(Converted::Gone) };
        if let Some(token) = self.token_if_alone(client, &writer).await? {
            return Ok(Converted::Done(EntryNode { name: writer.node, token }));
        }
        let reader = self.replace(client, &writer, Share::Read, Form::Held, Some(token)).await?;
        Ok(reader.map_or(Converted::Gone, |reader| Converted::Refused(EntryNode { name: reader.node, token })))
    }

    /// The token of a reader that has become a writer; `None` if it was not alone in the queue.
    ///
    /// Who came after it did has seen a writer, and waits. Who came before may hold the name, or
    /// waits with a token that is smaller than this writer's: it must be served first.
    async fn token_if_alone(&self, client: &Client, writer: &EntryName) -> Result<Option<i64>, CallError> {
        for _ in 0..MAX_NEIGHBOUR_READS {
            let queue = read_queue(client, &self.folder, false).await?;
            if queue.position_of(&writer.node) != Some(0) {
                return Ok(None);
            }
            let Some(own) = read_entry(client, &self.folder, writer).await? else { return Ok(None) };
            let Some(next) = queue.at(1) else { return Ok(Some(own.stat.czxid)) };
            // Those behind it came in the order of their transactions, unless they are in the place of
            // a holder.
            if matches!(next.form, Form::Upgrade(_) | Form::Held | Form::Vacancy) {
                return Ok(None);
            }
            if let Some(next) = read_entry(client, &self.folder, next).await? {
                return Ok(Some(own.stat.czxid).filter(|czxid| next.stat.czxid > *czxid));
            }
        }
        Ok(None)
    }

    /// Replaces a node by one of another share with the same number, in one transaction: nobody gets
    /// in between. `None` if the node was gone.
    async fn replace(
        &self,
        client: &Client,
        old: &EntryName,
        to: Share,
        form: Form,
        token: Option<i64>,
    ) -> Result<Option<EntryName>, CallError> {
        let (old, new) = (self.folder.entry_path(old), old.converted(self.claim.holder(), to, form));
        let data = with_token(claim_record(&self.claim, self.session.ttl, self.since), token).encode();
        let replaced = replace_node(client, &old, &self.folder.node_path(&new), &data, self.acls).await;
        if !replaced.map_err(|failure| classify("converting a lease", failure, true))? {
            return Ok(None);
        }
        self.session.forget_holder(&old);
        Ok(EntryName::parse(new, self.folder.space()))
    }
}
