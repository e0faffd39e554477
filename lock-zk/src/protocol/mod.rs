//! The locking protocol: one file per step, and the [`Context`] that the steps share.

pub(crate) mod acquire;
mod claim;
mod cleaner;
pub(crate) mod convert;
mod last_entries;
pub(crate) mod leftovers;
pub(crate) mod publish;
pub(crate) mod queue;
pub(crate) mod realm;
pub(crate) mod release;
mod renew;
pub(crate) mod runs;
mod session;
mod uncontended;
pub(crate) mod vacancy;
pub(crate) mod wait;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::kit::Sessions;
use lock_core::{Claim, Clock, Error, FencingToken, HeldBy, Lease, Result, Retention};
use zookeeper_client::Acls;

use self::claim::QueueEntry;
use self::leftovers::Leftovers;
use self::realm::RealmNode;
use self::session::ZkSession;
use crate::client::Client;
use crate::client::connect::OpenedSession;
use crate::client::heartbeat::MIN_TICKS;
use crate::client::server_time::ServerTime;
use crate::layout::keys::Layout;
use crate::layout::record::{HolderRecord, ListedEntry};

pub(crate) struct Context {
    pub(crate) client: Arc<Client>,
    pub(crate) clock: Clock,
    pub(crate) layout: Layout,
    pub(crate) realm: Arc<RealmNode>,
    /// The ACL of every new node.
    pub(crate) acls: Acls<'static>,
    pub(crate) tick: Duration,
    pub(crate) sessions: Sessions<Context>,
    pub(crate) server_time: ServerTime,
    /// Set once the servers have refused a node with a TTL.
    pub(crate) lacks_ttl_nodes: Arc<AtomicBool>,
    /// The greatest transaction id that any session has seen.
    pub(crate) latest_zxid: Arc<AtomicI64>,
    pub(crate) leftovers: Arc<Leftovers>,
}

impl Context {
    /// The shortest TTL that a lease gets.
    pub(crate) fn min_ttl(&self) -> Duration {
        self.tick * MIN_TICKS
    }

    /// Returns the servers' time in milliseconds.
    pub(crate) fn server_now(&self) -> BoxFuture<'_, Result<i64>> {
        Box::pin(async move {
            self.server_time.now(&self.client, &self.clock, self.layout.sessions_path(), self.acls).await
        })
    }

    pub(crate) fn token(&self, zxid: i64) -> FencingToken {
        FencingToken::new(self.realm.realm(), zxid.unsigned_abs())
    }

    /// Describes the owner of a node.
    pub(crate) fn held_by(&self, entry: &ListedEntry) -> HeldBy {
        let record = entry.record.as_ref();
        let mut by = HeldBy::default();
        by.holder = entry.holder();
        by.share = entry.entry_name.share;
        by.value = entry.value();
        by.held_for = record.and_then(HolderRecord::held_for);
        by.vacant = entry.is_vacant();
        by.info = record.map_or_else(|| entry.foreign_info(), |record| Some(record.info.clone()));
        if by.vacant {
            by.remaining = self.server_time.estimate(&self.clock).map(|now| entry.vacant_for(now));
        } else {
            by.token = Some(self.token(entry.token()));
        }
        by
    }

    /// Describes an entry to a claim that it blocks. The entry may have just been deleted.
    fn obstacle(&self, entry: Option<ListedEntry>, is_waiter: bool) -> Result<HeldBy> {
        entry.as_ref().map(ListedEntry::refuse_data).transpose()?;
        let mut by = entry.map(|entry| self.held_by(&entry)).unwrap_or_default();
        by.waiting = is_waiter;
        if is_waiter {
            by.token = None;
        }
        Ok(by)
    }

    fn lease(&self, session: &ZkSession, token: i64) -> Lease {
        let token = Some(self.token(token));
        let is_durable = self.client.config().durable != Some(false);
        let retention = if is_durable { Retention::Complete } else { Retention::Since(Duration::ZERO) };
        match &session.shared {
            Some(shared) => Lease::on_session(shared.clone(), token, retention),
            None => Lease::new(session.ttl, token, retention),
        }
    }

    /// Returns a new entry on a session for the claim's TTL. Nothing is written yet.
    fn new_entry<'a>(self: &'a Arc<Self>, claim: &'a Claim) -> BoxFuture<'a, Result<QueueEntry>> {
        Box::pin(async move {
            let dir = self.layout.dir(claim.name(), claim.share().space());
            loop {
                let session = if claim.is_fixed() {
                    self.open_session(claim.ttl().max(self.min_ttl()), true).await?
                } else {
                    self.sessions.for_claim(self, claim).await?
                };
                // All claims that waited for a session get it at once, and may fill it. The rest open the next one.
                if let Some(entry) = QueueEntry::new(dir.clone(), session) {
                    return Ok(entry);
                }
            }
        })
    }

    /// Opens a session for renewed leases, or for one fixed lease.
    fn open_session(&self, ttl: Duration, is_fixed: bool) -> BoxFuture<'_, Result<Arc<ZkSession>>> {
        Box::pin(async move {
            let clock = self.clock.clone();
            let parent = self.layout.sessions_path();
            let latest_zxid = self.latest_zxid.clone();
            let tick = self.tick;
            let min_ttl = self.min_ttl();
            let acls = self.acls;
            let establish = move |opened: OpenedSession| async move {
                if opened.ttl < min_ttl {
                    let text = format!(
                        "ZooKeeper granted a session timeout of {:?}, but a lease needs {min_ttl:?} (four ticks); \
                         raise maxSessionTimeout, or correct tick= in the URL",
                        opened.ttl
                    );
                    return Err(Error::invalid_config(text).into());
                }
                let is_granted = |claim: &Claim| QueueEntry::of(claim).is_some_and(|entry| entry.granted);
                let session = ZkSession::start(opened, is_fixed, &clock, &parent, tick, is_granted)?;
                // A new transaction follows all that were seen before it was sent, unless the data was rolled back.
                let before = latest_zxid.load(Ordering::Acquire);
                let created = session.heartbeat.create_node(&clock, &parent, acls).await?;
                if created <= before {
                    session.end();
                    return Err(realm::stale_data().into());
                }
                latest_zxid.fetch_max(created, Ordering::AcqRel);
                let client = session.client.clone();
                Ok((session, client))
            };
            self.client.open_for_leases(ttl, is_fixed, establish).await
        })
    }
}

#[cfg(test)]
mod tests;
