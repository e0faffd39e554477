//! [`Vacancy`]: keeps a name blocked for a while after its release.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::{Claim, Holder, Result};
use zookeeper_client::{Acls, Client, CreateMode, Error as ZkError, MultiWriteError};

use crate::entry_name::EntryName;
use crate::error::{CallError, classify};
use crate::folder::Folder;
use crate::listed_entry::read_entries;
use crate::nodes::delete_node;
use crate::queue::{Queue, read_queue};
use crate::record::{claim_record, encode_vacancy};
use crate::store::ZkStore;

/// What a release leaves in the place of the holder's node, so that nobody gets the name for a while
/// although nobody holds it.
///
/// The node belongs to no session, since the process that leaves it may end at once. Its data say
/// for how long it counts; whoever sees it later deletes it. Servers that know nodes with a TTL
/// delete it by themselves.
#[derive(Clone)]
pub(crate) struct Vacancy {
    /// A holder that no claim has.
    nobody: Holder,
    data: Vec<u8>,
    time: Duration,
    acls: Acls<'static>,
    has_ttl_nodes: Arc<AtomicBool>,
}

/// The times that a node with a TTL can have.
const TIME_RANGE: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_millis(0xff_ffff_ffff);

/// The time by which the servers' clock must have been set back to be noticed.
const MIN_CLOCK_STEP_MILLIS: i64 = 60_000;

impl Vacancy {
    /// Replaces an entry by this vacancy, in one transaction; `false` if there was no such entry.
    pub(crate) async fn replace(
        &self,
        client: &Client,
        folder: &Folder,
        entry_name: &EntryName,
    ) -> Result<bool, CallError> {
        let (old, new) = (folder.entry_path(entry_name), folder.vacancy_path(&entry_name.vacancy(self.nobody)));
        let mode = CreateMode::Persistent.with_acls(self.acls);
        let replace = async |mode| {
            let mut writer = client.new_multi_writer();
            writer.add_delete(&old, None)?;
            writer.add_create(&new, &self.data, &mode)?;
            writer.commit().await
        };
        let mut replaced = match self.has_ttl_nodes.load(Ordering::Relaxed) {
            true => replace(mode.clone().with_ttl(self.time)).await,
            false => replace(mode.clone()).await,
        };
        if replaced.as_ref().is_err_and(lacks_ttl_nodes) {
            self.has_ttl_nodes.store(false, Ordering::Relaxed);
            replaced = replace(mode).await;
        }
        match replaced {
            Ok(_) => Ok(true),
            Err(MultiWriteError::OperationFailed { source: ZkError::NoNode, .. }) => Ok(false),
            Err(failure) => Err(classify("releasing", failure.into(), true)),
        }
    }
}

/// Returns `true` if the servers refused a node with a TTL. They know them only if
/// `extendedTypesEnabled` is set.
fn lacks_ttl_nodes(failure: &MultiWriteError) -> bool {
    ZkError::from(failure.clone()) == ZkError::Unimplemented
}

impl ZkStore {
    /// The vacancy that this claim leaves.
    pub(crate) fn vacancy_after(&self, claim: &Claim, time: Duration) -> Vacancy {
        let (nobody, time) = (Holder::fresh(), time.clamp(*TIME_RANGE.start(), *TIME_RANGE.end()));
        let data = encode_vacancy(nobody, Some(&claim_record(claim, time, None)), time);
        Vacancy { nobody, data, time, acls: self.acls, has_ttl_nodes: self.has_ttl_nodes.clone() }
    }

    /// This queue without the vacancies that have ended, which are deleted.
    pub(crate) async fn without_ended_vacancies(
        &self,
        folder: &Folder,
        queue: Arc<Queue>,
    ) -> Result<Arc<Queue>, CallError> {
        let is_vacant = queue.vacancies().next().is_some();
        match is_vacant {
            false => Ok(queue),
            true => Box::pin(self.end_vacancies(folder, &queue)).await.map(Arc::new),
        }
    }

    /// Deletes the vacancies of the claim's name that have ended; `true` if there were any.
    pub(crate) async fn delete_ended_vacancies(&self, claim: &Claim) -> Result<bool> {
        let folder = self.layout.folder(claim.name(), claim.share().space());
        let own = folder.clone();
        let read = move |client: Client| {
            let folder = own.clone();
            async move { read_queue(&client, &folder, true).await.map(Arc::new) }
        };
        let queue = self.read(read).await?;
        let left = self.without_ended_vacancies(&folder, queue.clone()).await?;
        Ok(left.vacancies().count() < queue.vacancies().count())
    }

    async fn end_vacancies(&self, folder: &Folder, queue: &Queue) -> Result<Queue, CallError> {
        let vacancies: Vec<_> = queue.vacancies().cloned().collect();
        let (own, listed) = (folder.clone(), vacancies.clone());
        let read = move |client: Client| {
            let (folder, vacancies) = (own.clone(), listed.clone());
            async move {
                // Another session has seen them, and the server of this one may be behind.
                let synced = client.sync(folder.path()).await;
                synced.map_err(|failure| classify("inspecting a lock", failure, false))?;
                read_entries(&client, &folder, &vacancies).await
            }
        };
        let (found, now) = (self.read(read).await?, self.server_time.now().await?);
        let (mut left, mut vacant_for) = (Vec::new(), None);
        for (entry_name, vacancy) in vacancies.iter().zip(found) {
            let Some(vacancy) = vacancy else { continue };
            if vacancy.is_data() {
                left.push(entry_name);
                continue;
            }
            let remaining = vacancy.vacant_for(now);
            if remaining.is_zero() {
                let path = vacancy.path;
                self.read(move |client| delete_node(client, path.clone(), "inspecting a lock")).await?;
                continue;
            }
            if vacancy.stat.mtime - now > MIN_CLOCK_STEP_MILLIS {
                // The clock was set back: from now on the time counts anew.
                self.read(move |client| stamp_anew(client, vacancy.path.clone(), vacancy.data.clone())).await?;
            }
            left.push(entry_name);
            vacant_for = Some(vacant_for.map_or(remaining, |first: Duration| first.min(remaining)));
        }
        Ok(queue.with_vacancies(&left, vacant_for))
    }
}

/// Writes the data of a vacancy again; it may have just gone.
async fn stamp_anew(client: Client, path: String, data: Vec<u8>) -> Result<(), CallError> {
    match client.set_data(&path, &data, None).await {
        Ok(_) | Err(ZkError::NoNode) => Ok(()),
        Err(failure) => Err(classify("inspecting a lock", failure, false)),
    }
}
