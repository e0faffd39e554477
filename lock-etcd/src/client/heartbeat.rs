//! [`Heartbeat`]: the renewal of a [`Lineage`], whose module explains why the Raft term matters.
//!
//! 1. A linearizable read shows the current term.
//! 2. If the lease is from an earlier term, a new one replaces it, and the keys move there. That completes the
//!    heartbeat, because no leader starts its countdown before the grant was sent.
//! 3. Otherwise a keepalive renews the lease.
//! 4. A second read proves that the term has lasted until then. If not, the heartbeat returns to step 2.
//!
//! The caller must then check that a guard's key is on a renewed lease.
//!
//! In two cases a lease of an earlier term is renewed, and a frozen leader can still revoke it: the handle
//! [keeps its leases](Heartbeat::keep_leases), or etcd has no space for a move. Raising etcd's quota takes a restart,
//! which would otherwise end every lock.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::{Client as Etcd, ResponseHeader};
use futures_util::future::BoxFuture;
use lock_core::{Clock, Effect, Error, ErrorKind, Moment, Result};

use super::Client;
use super::connect::CallKind;
use super::keep_alive::{KeepAliveStream, KeepAlives};
use super::key_mover::KeyMover;
use super::lineage::Lineage;
use crate::layout::keys::Keys;

/// The maximum number of terms in which one heartbeat tries to renew.
const MAX_TERMS: usize = 3;

/// Renews the leases of one handle.
pub(crate) struct Heartbeat {
    pub(crate) mover: KeyMover,
    client: Arc<Client>,
    keep_alives: KeepAlives,
    /// The key that is read; it need not exist.
    key: Vec<u8>,
    keeps_leases: AtomicBool,
}

/// A confirmed renewal.
pub(crate) struct Renewed {
    pub(crate) since: Moment,
    pub(crate) ttl: Duration,
    /// The lease that was renewed. Any lease that replaces it lasts at least as long.
    pub(crate) lease_id: i64,
    /// The earlier leases that were renewed too, because etcd had no space to move their keys.
    pub(crate) unmoved: Vec<i64>,
}

/// What a heartbeat renews.
struct Target {
    lease_id: i64,
    /// The only term in which the renewal counts; `None` if the lease could not be replaced.
    term: Option<u64>,
    /// The lease's TTL, if this heartbeat has granted it and moved the keys. It then needs no keepalive.
    fresh_ttl: Option<Duration>,
    unmoved: Vec<i64>,
}

impl Heartbeat {
    pub(crate) fn new(client: Arc<Client>, keys: &Keys) -> Heartbeat {
        Heartbeat {
            mover: KeyMover::new(client.clone(), keys),
            keep_alives: KeepAlives::new(client.clone()),
            key: keys.tombstone_prefix().into_bytes(),
            keeps_leases: AtomicBool::new(false),
            client,
        }
    }

    /// From now on, no lease of this handle is replaced, so that its keys keep their mod revisions.
    pub(crate) fn keep_leases(&self) {
        self.keeps_leases.store(true, Ordering::Release);
    }

    /// Sends one heartbeat, with the keepalive stream in `slot`. Returns `None` if the current lease is gone.
    pub(crate) fn send<'a>(
        &'a self,
        clock: &'a Clock,
        lineage: &'a Lineage,
        slot: &'a Mutex<Option<KeepAliveStream>>,
    ) -> BoxFuture<'a, Result<Option<Renewed>>> {
        Box::pin(async move {
            let since = clock.now();
            let mut read = self.read("reading before a renewal").await?;
            for _ in 0..MAX_TERMS {
                let target = self.follow_term(lineage, read.raft_term()).await?;
                if let Some(ttl) = target.fresh_ttl {
                    self.client.keep_alive.extend(ttl);
                    return Ok(Some(Renewed { since, ttl, lease_id: target.lease_id, unmoved: Vec::new() }));
                }
                let Some(ttl) = self.keep_alives.send(clock, since, &read, target.lease_id, slot).await? else {
                    if lineage.current() == target.lease_id {
                        return Ok(None);
                    }
                    // A concurrent renewal has replaced the lease, so its end says nothing about the keys.
                    continue;
                };
                let mut renewed = Renewed { since, ttl, lease_id: target.lease_id, unmoved: Vec::new() };
                for lease_id in target.unmoved {
                    if let Some(ttl) = self.keep_alives.send(clock, since, &read, lease_id, &Mutex::default()).await? {
                        renewed.ttl = renewed.ttl.min(ttl);
                        renewed.unmoved.push(lease_id);
                    }
                }
                let Some(term) = target.term else { return Ok(Some(renewed)) };
                // The keepalive's own header is no proof: a follower fills it in before it forwards the request.
                read = self.read("reading after a renewal").await?;
                if read.raft_term() <= term {
                    return Ok(Some(renewed));
                }
            }
            Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, "etcd kept electing leaders during a renewal"))
        })
    }

    /// Moves the keys to a lease of this term, as far as that is possible.
    async fn follow_term(&self, lineage: &Lineage, term: u64) -> Result<Target> {
        let mut keeps_lease = self.keeps_leases.load(Ordering::Acquire);
        let mut granted = None;
        if !keeps_lease && lineage.leases().term < term {
            match lineage.grant(&self.client, CallKind::Heartbeat).await {
                Ok(lease) => granted = Some(lease),
                Err(failed) if failed.is_out_of_space => keeps_lease = true,
                Err(failed) => return Err(failed.error),
            }
        }
        if keeps_lease {
            // The keys could otherwise move to a lease that was granted before this renewal, and so ends sooner.
            lineage.reject_pending_grants();
        }
        let leases = lineage.leases();
        let term = if keeps_lease { None } else { Some(leases.term) };
        let mut target = Target { lease_id: leases.current, term, fresh_ttl: None, unmoved: Vec::new() };
        if leases.earlier.is_empty() {
            return Ok(target);
        }
        match self.mover.move_all(lineage, &leases).await {
            Ok(()) => {
                // A concurrent renewal's lease may have been granted before this one began.
                if let Some((lease_id, ttl)) = granted
                    && lease_id == leases.current
                {
                    target.fresh_ttl = Some(ttl);
                }
            }
            Err(failed) if failed.is_out_of_space => target.unmoved = leases.earlier,
            // The keepalive reports that.
            Err(failed) if failed.lease_is_gone => {}
            Err(failed) => return Err(failed.error),
        }
        Ok(target)
    }

    /// The header of a linearizable read.
    async fn read(&self, action: &str) -> Result<ResponseHeader> {
        let read = |etcd: Arc<Etcd>| async move { etcd.kv_client().get(&self.key[..], None).await };
        let mut reply = self.client.call(CallKind::Heartbeat, action, read).await?.value;
        reply.take_header().ok_or_else(|| Error::unexpected_reply("an etcd read response has no header"))
    }
}
