//! [`ListedEntry`]: an entry of a queue, with the content of its node.

use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::{Error, Holder, HolderInfo};
use zookeeper_client::{Client, Error as ZkError, Stat};

use crate::entry::QueueEntry;
use crate::entry_name::{EntryName, Form};
use crate::error::{CallError, classify};
use crate::folder::Folder;
use crate::queue::read_queue;
use crate::record::{HolderRecord, is_revocation_request};

/// An entry of a queue, with the content of its node.
pub(crate) struct ListedEntry {
    pub(crate) path: String,
    pub(crate) entry_name: EntryName,
    pub(crate) data: Vec<u8>,
    pub(crate) stat: Stat,
}

impl ListedEntry {
    /// The record of its holder; `None` if the node has a value as it is, or another program wrote
    /// it.
    pub(crate) fn record(&self) -> Option<HolderRecord> {
        match self.entry_name.form {
            Form::Value(_) => None,
            _ => HolderRecord::decode(&self.data),
        }
    }

    /// The holder, if it is one of this store's; also if another program has overwritten its
    /// record.
    pub(crate) fn holder(&self) -> Option<Holder> {
        match self.record() {
            Some(record) => Some(record.holder),
            None if self.is_own_value() || is_revocation_request(&self.data) => self.entry_name.holder(),
            // So that an operator can break a vacancy of an unknown kind, which is in both spaces.
            None if self.entry_name.form == Form::Vacancy => self.entry_name.holder(),
            None => None,
        }
    }

    /// The value that its holder publishes. For another program those are the data of its node, as
    /// for the participants of Curator's `LeaderSelector`.
    pub(crate) fn value(&self) -> Option<Vec<u8>> {
        match self.record() {
            Some(record) => record.extra.into_value(),
            None => Some(self.data.clone()).filter(|data| !data.is_empty() || self.is_own_value()),
        }
    }

    fn is_own_value(&self) -> bool {
        matches!(self.entry_name.form, Form::Value(_))
    }

    /// Returns `true` if the node is only named like an entry. Every entry is ephemeral, except for vacancies.
    pub(crate) fn is_data(&self) -> bool {
        let is_vacancy = self.entry_name.form == Form::Vacancy && self.entry_name.holder().is_some();
        self.stat.ephemeral_owner == 0 && !is_vacancy
    }

    /// Refuses a node that [is data](ListedEntry::is_data): it must be neither waited for nor deleted.
    pub(crate) fn refuse_data(&self) -> Result<(), Error> {
        if !self.is_data() {
            return Ok(());
        }
        Err(Error::invalid_config(format!(
            "the persistent ZooKeeper node {} is not a lock, but is named like one; use another name or prefix",
            self.path
        )))
    }

    /// A description of a holder that is another program.
    pub(crate) fn foreign_info(&self) -> Option<HolderInfo> {
        let node = &self.entry_name.node;
        let text = match is_revocation_request(&self.data) {
            true => format!("asked to give it back (__REVOKE__), node {node}"),
            false if self.is_own_value() => return None,
            false if self.is_data() => format!("not a lock: persistent node {node}"),
            false => format!("another program, node {node}"),
        };
        Some(HolderInfo::new("", 0, &text))
    }

    /// The TTL of its holder's session, if this store knows it.
    pub(crate) fn session_ttl(&self) -> Option<Duration> {
        match self.entry_name.form {
            Form::Value(ttl) => Some(ttl),
            _ => self.record().map(|record| record.extra.ttl()),
        }
    }

    /// Returns `true` if nobody holds the name, and this only keeps it blocked.
    pub(crate) fn is_vacant(&self) -> bool {
        self.record().is_some_and(|record| record.revoked)
    }

    /// The time for which it still keeps the name blocked at `now`, by the servers' clock in
    /// milliseconds. It is never longer than at the beginning, also if that clock was set back.
    /// A vacancy with an unknown record never ends.
    pub(crate) fn vacant_for(&self, now: i64) -> Duration {
        let Some(time) = self.record().map(|record| record.extra.ttl()) else { return Duration::MAX };
        let passed = u64::try_from(now - self.stat.mtime).unwrap_or_default();
        time.saturating_sub(Duration::from_millis(passed))
    }

    /// The number of its token: the transaction that made its node, unless a conversion has kept an
    /// older one.
    pub(crate) fn token(&self) -> i64 {
        self.record().and_then(|record| record.extra.token()).unwrap_or(self.stat.czxid)
    }
}

/// Reads the node of an entry; `None` if it has just gone.
pub(crate) async fn read_entry(
    client: &Client,
    folder: &Folder,
    entry_name: &EntryName,
) -> Result<Option<ListedEntry>, CallError> {
    let path = folder.entry_path(entry_name);
    match client.get_data(&path).await {
        Ok((data, stat)) => Ok(Some(ListedEntry { path, entry_name: entry_name.clone(), data, stat })),
        Err(ZkError::NoNode) => Ok(None),
        Err(failure) => Err(classify("inspecting", failure, false)),
    }
}

/// Reads the nodes of these entries; `None` for those that have just gone.
pub(crate) async fn read_entries(
    client: &Client,
    folder: &Folder,
    entry_names: &[EntryName],
) -> Result<Vec<Option<ListedEntry>>, CallError> {
    try_join_all(entry_names.iter().map(|entry_name| read_entry(client, folder, entry_name))).await
}

/// The name of the claim's own node, by its record; after a call that brought no answer, by its
/// holder.
pub(crate) async fn find_own(
    client: &Client,
    entry: &QueueEntry,
    holder: Holder,
) -> Result<Option<EntryName>, CallError> {
    let folder = entry.folder();
    if let Some(node) = entry.node().filter(|_| !entry.is_in_doubt()) {
        return Ok(node.entry_name(folder.space()));
    }
    let queue = read_queue(client, folder, true).await?;
    Ok(queue.position(holder).and_then(|position| queue.at(position).cloned()))
}
