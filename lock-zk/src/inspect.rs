//! Reads of holders and waiters: those of one name, and the list of all names.

use std::sync::Arc;

use futures_util::future::join_all;
use lock_core::{Error, ErrorKind, FencingToken, HeldBy, LockName, Result, Space};
use zookeeper_client::{Client, Error as ZkError};

use crate::entry_name::EntryName;
use crate::error::{CallError, classify};
use crate::folder::Folder;
use crate::listed_entry::{ListedEntry, read_entries};
use crate::queue::{Queue, read_queue};
use crate::store::ZkStore;

/// The most names that are read at once for a list: a page of 1,000 must not take longer than a call
/// may where the server is far away.
const MAX_CONCURRENT_READS: usize = 500;

/// The attempts to read holders whose nodes go before they are read.
const MAX_HOLDER_READS: usize = 5;

impl ZkStore {
    /// Makes a call on the read session, on which no lease depends; on a new one if that has ended.
    pub(crate) async fn read<T, F>(&self, call: impl Fn(Client) -> F + Clone + Send + 'static) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, CallError>> + Send + 'static,
    {
        self.opener.read(call).await
    }

    /// The fencing token with the number of this transaction.
    pub(crate) fn token(&self, zxid: i64) -> FencingToken {
        FencingToken::new(self.opener.realm_node().realm(), zxid.unsigned_abs())
    }

    /// The description of a holder by its node.
    pub(crate) fn held_by(&self, entry: &ListedEntry) -> HeldBy {
        let record = entry.record();
        let mut by = HeldBy::default();
        (by.holder, by.share, by.value) = (entry.holder(), entry.entry_name.share, entry.value());
        by.held_for = record.as_ref().and_then(|record| record.held_for());
        by.vacant = entry.is_vacant();
        by.info = record.map_or_else(|| entry.foreign_info(), |record| Some(record.info));
        if by.vacant {
            by.remaining = self.server_time.estimate().map(|now| entry.vacant_for(now));
        } else {
            by.token = Some(self.token(entry.token()));
        }
        by
    }

    /// The entries that hold a name, or keep it blocked.
    pub(crate) async fn holders(&self, name: &LockName, space: Space) -> Result<Vec<ListedEntry>> {
        let folder = self.layout.folder(name, space);
        for _ in 0..MAX_HOLDER_READS {
            let queue = self.current_queue(&folder).await?;
            if queue.holders().is_empty() {
                return Ok(Vec::new());
            }
            let holders = self.read_listed(&folder, queue.holders()).await?;
            if holders.iter().any(ListedEntry::is_vacant) {
                // For the time that is left of it.
                self.server_time.now().await?;
            }
            if !holders.is_empty() {
                return Ok(holders);
            }
        }
        let text = "the lock's holder changed too quickly to be read; try again";
        Err(Error::refused(ErrorKind::Unavailable, text))
    }

    /// Reads the holders of a name.
    pub(crate) async fn read_holders(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        Ok(self.holders(name, space).await?.iter().map(|holder| self.held_by(holder)).collect())
    }

    /// Reads the waiters for a name, in their order.
    pub(crate) async fn read_waiters(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        let folder = self.layout.folder(name, space);
        let queue = self.current_queue(&folder).await?;
        let held = queue.holders().len();
        let waiting: Vec<_> = (held..).map_while(|position| queue.at(position).cloned()).collect();
        let waiters = self.read_listed(&folder, &waiting).await?;
        let described = waiters.iter().map(|waiter| {
            let mut by = self.held_by(waiter);
            by.ahead = queue.position_of(&waiter.entry_name.node).and_then(|ahead| u32::try_from(ahead).ok());
            by.token = None;
            by
        });
        Ok(described.collect())
    }

    /// The queue as a quorum knows it, without the vacancies that have ended.
    pub(crate) async fn current_queue(&self, folder: &Folder) -> Result<Arc<Queue>> {
        let own = folder.clone();
        let read = move |client: Client| {
            let folder = own.clone();
            async move { read_queue(&client, &folder, true).await.map(Arc::new) }
        };
        Ok(self.without_ended_vacancies(folder, self.read(read).await?).await?)
    }

    /// Reads the nodes of these entries, without those that have just gone.
    async fn read_listed(&self, folder: &Folder, entry_names: &[EntryName]) -> Result<Vec<ListedEntry>> {
        let (own, entry_names) = (folder.clone(), entry_names.to_vec());
        let read = move |client: Client| {
            let (folder, entry_names) = (own.clone(), entry_names.clone());
            async move { read_entries(&client, &folder, &entry_names).await }
        };
        Ok(self.read(read).await?.into_iter().flatten().collect())
    }

    /// Lists held names in their order, from after this one on.
    pub(crate) async fn list_held(
        &self,
        space: Space,
        after: Option<&LockName>,
        limit: usize,
    ) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let mut names = self.list_names().await?;
        names.retain(|name| after.is_none_or(|after| name > after));
        names.sort_unstable();
        let mut listed = Vec::new();
        for chunk in names.chunks(MAX_CONCURRENT_READS) {
            let used = self.names_in_use(chunk, space).await?;
            let held = join_all(used.iter().map(|name| self.read_holders(name, space))).await;
            for (name, by) in used.into_iter().zip(held) {
                let by = by?;
                if !by.is_empty() && listed.len() < limit {
                    listed.push((name, by));
                }
            }
            if listed.len() == limit {
                break;
            }
        }
        Ok(listed)
    }

    /// Those of these names that have entries. Most names are free, and are read without a sync of their
    /// own: what a session reads after a sync is as new.
    async fn names_in_use(&self, names: &[LockName], space: Space) -> Result<Vec<LockName>> {
        let folders: Arc<[Folder]> = names.iter().map(|name| self.layout.folder(name, space)).collect();
        let read = move |client: Client| {
            let folders = folders.clone();
            async move {
                let queues = folders.iter().enumerate().map(|(at, folder)| read_queue(&client, folder, at == 0));
                join_all(queues).await.into_iter().collect::<Result<Vec<_>, _>>()
            }
        };
        let queues = self.read(read).await?;
        Ok(names.iter().zip(queues).filter(|(_, queue)| queue.at(0).is_some()).map(|(name, _)| name.clone()).collect())
    }

    /// The names of all locks that have a node, held or not.
    async fn list_names(&self) -> Result<Vec<LockName>> {
        let base = self.layout.base().to_owned();
        let list = move |client: Client| {
            let base = base.clone();
            async move {
                let to_call_error = |failure| classify("listing", failure, false);
                client.sync(&base).await.map_err(to_call_error)?;
                match client.list_children(&base).await {
                    Err(ZkError::NoNode) => Ok(Vec::new()),
                    nodes => nodes.map_err(to_call_error),
                }
            }
        };
        let nodes = self.read(list).await?;
        Ok(nodes.iter().filter_map(|node| self.layout.name_of(node)).collect())
    }
}
