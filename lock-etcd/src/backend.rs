//! [`Backend`]: the state of one handle, and the calls that every operation uses.

use std::sync::{Arc, Mutex};

use etcd_client::{Client, Txn, TxnOp, TxnResponse};
use futures_util::future::{join, try_join_all};
use lock_core::kit::Sessions;
use lock_core::kit::locked;
use lock_core::runtime::PerRuntime;
use lock_core::{Clock, Error, Fact, Guarantees, HeldBy, Moment, Realm, Result};

use crate::call::{CallError, CallKind, CallReply};
use crate::config::EtcdConfig;
use crate::connections::CallPermit;
use crate::facts::{self, ClusterFacts};
use crate::heartbeat::Heartbeat;
use crate::holder_record;
use crate::key_layout::KeyLayout;
use crate::key_pool::KeyPool;
use crate::lock_key::LockKey;
use crate::members::Members;
use crate::queue_entry::QueueEntry;
use crate::realm_mark::RealmMark;
use crate::txn_reply::TxnReply;
use crate::txn_sender::TxnSender;
use crate::watches::Watches;

/// The state of one handle. The operations of the contract are methods in files of their own.
pub(crate) struct Backend {
    pub(crate) members: Arc<Members>,
    txn_senders: PerRuntime<TxnSender>,
    pub(crate) layout: KeyLayout,
    pub(crate) clock: Clock,
    /// The realm of the data. Only an operator begins another.
    realm_mark: Mutex<Arc<RealmMark>>,
    /// The facts at the time of connecting, and the guarantees that follow from them.
    pub(crate) facts: Vec<Fact>,
    pub(crate) guarantees: Guarantees,
    /// The operator's declaration.
    pub(crate) durable: Option<bool>,
    pub(crate) sessions: Sessions<Backend>,
    pub(crate) heartbeat: Heartbeat,
    pub(crate) watches: Watches,
    pub(crate) key_pool: Arc<KeyPool>,
    pub(crate) last_etcdctl_check: Mutex<Option<Moment>>,
}

/// Maximum number of keys in one read: by default, etcd takes transactions of up to 128 operations.
const MAX_KEYS_PER_READ: usize = 64;

/// The number of keys in one read if etcd takes fewer. The two keys of an upgrade must be read together.
const MIN_KEYS_PER_READ: usize = 2;

impl Backend {
    /// Connects, lists the members, and reads the realm's mark.
    pub(crate) async fn connect(members: Members, config: &EtcdConfig, clock: &Clock) -> Result<Backend> {
        let (members, layout) = (Arc::new(members), KeyLayout::new(&config.prefix));
        let (realm_mark, voters) = join(RealmMark::load_or_create(&members, &layout), members.count_voters()).await;
        let realm_mark = Mutex::new(Arc::new(realm_mark?));
        members.check_one_cluster(members.preferred()).await?;
        let facts = ClusterFacts::new(voters, [facts::sync(None, config.durable)]);
        let of_sender = members.clone();
        Ok(Backend {
            txn_senders: PerRuntime::new(move || TxnSender::new(of_sender.clone())),
            clock: clock.clone(),
            realm_mark,
            guarantees: facts.guarantees(),
            facts: facts.facts,
            durable: config.durable,
            sessions: Sessions::new(),
            heartbeat: Heartbeat::new(members.clone(), layout.tombstone_prefix().into_bytes()),
            watches: Watches::new(members.clone()),
            key_pool: KeyPool::new(),
            last_etcdctl_check: Mutex::default(),
            members,
            layout,
        })
    }

    pub(crate) fn realm_mark(&self) -> Arc<RealmMark> {
        locked(&self.realm_mark).clone()
    }

    pub(crate) fn realm(&self) -> Realm {
        self.realm_mark().realm.clone()
    }

    /// Begins a new realm, in which this handle goes on.
    pub(crate) async fn begin_realm(&self) -> Result<Realm> {
        let mark = self.realm_mark().begin_realm(&self.members).await?;
        let realm = mark.realm.clone();
        *locked(&self.realm_mark) = Arc::new(mark);
        Ok(realm)
    }

    /// Runs a transaction that is safe to repeat.
    pub(crate) async fn transact(
        &self,
        kind: CallKind,
        action: &str,
        txn: Txn,
    ) -> Result<CallReply<TxnResponse>, CallError> {
        let permit = self.members.acquire_permit(kind, action).await.map_err(CallError::of)?;
        self.members.transact(&permit, action, || txn.clone()).await
    }

    /// Runs a transaction on the keys of one name, together with those of other names; with a `mark`,
    /// only in its realm.
    pub(crate) async fn transact_together(
        &self,
        action: &str,
        entry: &QueueEntry,
        mark: Option<Arc<RealmMark>>,
        txn: Txn,
    ) -> Result<TxnReply, CallError> {
        self.txn_senders.get().map_err(CallError::of)?.send(action, &entry.range, mark, txn).await
    }

    /// Runs a transaction that is safe to repeat, in the realm of this handle only.
    pub(crate) async fn transact_in_realm(&self, action: &str, txn: Txn) -> Result<TxnReply, CallError> {
        let permit = self.members.acquire_permit(CallKind::Request, action).await.map_err(CallError::of)?;
        self.execute_in_realm(&permit, action, vec![TxnOp::txn(txn)]).await?.into_nested()
    }

    /// Executes operations that are safe to repeat, in the realm of this handle only.
    pub(crate) async fn execute_in_realm(
        &self,
        permit: &CallPermit,
        action: &str,
        ops: Vec<TxnOp>,
    ) -> Result<TxnReply, CallError> {
        let mark = self.realm_mark();
        let txn = mark.guard(ops);
        let reply = self.members.transact(permit, action, || txn.clone()).await?;
        mark.check(&self.members, &reply.value).map_err(CallError::of)?;
        Ok(reply.into())
    }

    /// Reads these keys; the results are in the order of `keys`.
    pub(crate) async fn read_keys<'a>(
        &self,
        kind: CallKind,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> Result<Vec<Option<LockKey>>> {
        let keys: Vec<_> = keys.collect();
        let read = |keys: &[&[u8]]| {
            let get = keys.iter().map(|key| TxnOp::get(*key, None)).collect::<Vec<_>>();
            async move {
                let reply = self.transact(kind, "reading keys", Txn::new().and_then(get)).await?.value;
                Ok::<_, Error>(LockKey::firsts(&reply))
            }
        };
        let found = match try_join_all(keys.chunks(MAX_KEYS_PER_READ).map(read)).await {
            Err(error) if !error.is_retryable() && keys.len() > MIN_KEYS_PER_READ => {
                try_join_all(keys.chunks(MIN_KEYS_PER_READ).map(read)).await?
            }
            found => found?,
        };
        let found = found.concat();
        if found.len() != keys.len() {
            return Err(Error::unexpected_reply("an etcd transaction returned unexpected results"));
        }
        Ok(found)
    }

    /// Revokes an etcd lease that is no longer used. If this fails, the lease ends by itself.
    pub(crate) async fn revoke(&self, lease_id: i64) {
        let revoke = |client: Arc<Client>| async move { client.lease_client().revoke(lease_id).await };
        if let Err(failed) = self.members.call(CallKind::Release, "revoking a lease", revoke).await {
            tracing::debug!(error = %failed.error, "could not revoke an unused lease; it will expire");
        }
    }

    /// The holder of a lock whose queue has this head.
    pub(crate) fn held_by(&self, head: &LockKey) -> HeldBy {
        holder_record::held_by(head, &self.realm())
    }
}
