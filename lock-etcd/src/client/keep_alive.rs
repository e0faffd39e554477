//! [`KeepAlives`]: the renewal of one etcd lease, which no stale leader can confirm.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use etcd_client::{Client as Etcd, LeaseKeepAliveResponse, LeaseKeepAliveStream, LeaseKeeper, ResponseHeader};
use futures_util::future::BoxFuture;
use lock_core::kit::locked;
use lock_core::{Clock, Effect, Error, ErrorKind, Moment, Result};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::connect::CallKind;
use super::identity::Reply;
use super::lease::time_to_live;
use super::{Client, grpc_proxy};

/// Renewals of etcd leases.
///
/// A leader that was paused while another was elected keeps answering keepalives, but its replies are meaningless. So
/// each keepalive follows a linearizable read, which a stale leader cannot answer. The renewal then counts only
/// if the keepalive's raft term is not older than the read's. In that case the replying member was the leader when the
/// read was sent, or became it later, and keeps the lease for at least a full TTL from that moment.
///
/// The replies of a `grpc-proxy` are rare, and may be older than the request. So behind a proxy each heartbeat opens a
/// stream, closes it, and then asks how long the lease lasts.
pub(super) struct KeepAlives {
    client: Arc<Client>,
    idle_streams: Arc<Semaphore>,
}

/// Maximum number of streams that stay open between heartbeats. Servers limit the streams of a connection.
const MAX_IDLE_STREAMS: usize = 16;

/// An idle keepalive stream to one member. A stream whose keepalive was interrupted is dropped, so that a late reply is
/// never mistaken for the reply to the next one.
pub(crate) struct KeepAliveStream {
    /// The connection that it belongs to.
    etcd: Weak<Etcd>,
    member: usize,
    lease_id: i64,
    keeper: LeaseKeeper,
    replies: LeaseKeepAliveStream,
    permit: Option<OwnedSemaphorePermit>,
}

/// The outcome of opening a stream, which sends one keepalive whose reply the client does not return.
enum Opened {
    /// There is no such lease.
    Gone,
    /// No reply to a second keepalive is known.
    Unconfirmed,
    /// The stream, with the reply to a second keepalive.
    Confirmed(Box<KeepAliveStream>, LeaseKeepAliveResponse),
}

impl Reply for Opened {
    fn header(&self) -> Option<&ResponseHeader> {
        match self {
            Opened::Confirmed(_, reply) => reply.header(),
            Opened::Gone | Opened::Unconfirmed => None,
        }
    }
}

impl KeepAlives {
    pub(super) fn new(client: Arc<Client>) -> KeepAlives {
        KeepAlives { client, idle_streams: Arc::new(Semaphore::new(MAX_IDLE_STREAMS)) }
    }

    /// Sends one keepalive on the stream in `slot`, or on a new stream that is then stored there. `read` is the reply
    /// to a read that was sent after `since`. Returns how long the lease is valid from then, or `None` if it is gone.
    pub(super) fn send<'a>(
        &'a self,
        clock: &'a Clock,
        since: Moment,
        read: &'a ResponseHeader,
        lease_id: i64,
        slot: &'a Mutex<Option<KeepAliveStream>>,
    ) -> BoxFuture<'a, Result<Option<Duration>>> {
        Box::pin(async move {
            let ttl = match self.keep_alive(lease_id, slot).await? {
                Opened::Gone => None,
                Opened::Unconfirmed => self.lasts(clock, since, lease_id, read).await?,
                Opened::Confirmed(_, reply) if reply.ttl() <= 0 => None,
                Opened::Confirmed(mut stream, reply) => {
                    check_term(reply.header(), read)?;
                    // Keep the stream for the next heartbeat only if it has or gets a permit; otherwise drop it. If
                    // every lease kept one, idle streams could use up the connection's limit and block renewals.
                    stream.permit = stream.permit.take().or_else(|| self.idle_streams.clone().try_acquire_owned().ok());
                    *locked(slot) = stream.permit.is_some().then_some(*stream);
                    Some(Duration::from_secs(reply.ttl().unsigned_abs()))
                }
            };
            if let Some(ttl) = ttl {
                self.client.keep_alive.extend(ttl);
            }
            Ok(ttl)
        })
    }

    /// Returns a lower bound of the lease's lifetime, counted from `since`, or `None` if there is no such lease.
    ///
    /// A member fills in the reply's header after reading the lease, and may have learned of a new term in between. So
    /// a reply counts only if its member has already reported the current term. A proxy may pick a different member for
    /// each call, so the loop ends when a member repeats.
    async fn lasts(
        &self,
        clock: &Clock,
        since: Moment,
        lease_id: i64,
        read: &ResponseHeader,
    ) -> Result<Option<Duration>> {
        let mut current_members = HashSet::from([read.member_id()]);
        loop {
            let elapsed = clock.now().since(since);
            let reply =
                time_to_live(&self.client, CallKind::Heartbeat, "confirming a renewal", lease_id, false).await?;
            check_term(reply.header(), read)?;
            if !current_members.insert(reply.header().map_or(0, ResponseHeader::member_id)) {
                // A later leader restarts the countdown, so no more than the granted TTL is certain.
                let granted = Duration::from_secs(reply.granted_ttl().unsigned_abs());
                let lasts = |left| Duration::from_secs(left).saturating_add(elapsed).min(granted);
                return Ok(u64::try_from(reply.ttl()).ok().map(lasts));
            }
        }
    }

    async fn keep_alive(&self, lease_id: i64, slot: &Mutex<Option<KeepAliveStream>>) -> Result<Opened> {
        let stream = locked(slot).take();
        let is_usable = |stream: &KeepAliveStream| {
            let preferred = self.client.preferred();
            let connection = self.client.members[preferred].heartbeat_connection();
            stream.member == preferred && connection.etcd().map(Arc::as_ptr) == Some(stream.etcd.as_ptr())
        };
        if let Some(mut stream) = stream.filter(|stream| stream.lease_id == lease_id && is_usable(stream)) {
            let reply = tokio::time::timeout(self.client.timeout, stream.keep_alive()).await;
            if let Ok(Ok(reply)) = reply {
                self.client.identity.check(&self.client.endpoints[stream.member], &reply, 0)?;
                return Ok(Opened::Confirmed(Box::new(stream), reply));
            }
        }
        let open = |etcd| self.open_stream(etcd, lease_id);
        let mut opened = self.client.call(CallKind::Heartbeat, "renewing", open).await?;
        if let Opened::Confirmed(stream, _) = &mut opened.value {
            stream.member = opened.member;
        }
        Ok(opened.value)
    }

    async fn open_stream(&self, etcd: Arc<Etcd>, lease_id: i64) -> Result<Opened, etcd_client::Error> {
        if self.client.is_proxied() {
            let may_have_login = self.client.is_borrowed || self.client.sends_login();
            grpc_proxy::request_renewal(&etcd, lease_id, may_have_login).await?;
            return Ok(Opened::Unconfirmed);
        }
        let (keeper, replies) = match etcd.lease_client().keep_alive(lease_id).await {
            // This is how the client reports a TTL of 0.
            Err(etcd_client::Error::LeaseKeepAliveError(_)) => return Ok(Opened::Gone),
            opened => opened?,
        };
        let mut stream = KeepAliveStream {
            etcd: Arc::downgrade(&etcd),
            member: usize::MAX,
            lease_id,
            keeper,
            replies,
            permit: None,
        };
        // A proxy that forwards the real member list can be recognized only by not answering.
        match tokio::time::timeout(self.client.timeout / 2, stream.keep_alive()).await {
            Ok(reply) => Ok(Opened::Confirmed(Box::new(stream), reply?)),
            Err(_) => Ok(Opened::Unconfirmed),
        }
    }
}

/// Fails if the reply has an older raft term than the preceding read.
fn check_term(reply: Option<&ResponseHeader>, read: &ResponseHeader) -> Result<()> {
    let term = reply.map_or(0, ResponseHeader::raft_term);
    let current = read.raft_term();
    if term < current {
        let text = format!("a stale etcd leader (term {term}, now {current}) responded to a renewal");
        return Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text));
    }
    Ok(())
}

impl KeepAliveStream {
    async fn keep_alive(&mut self) -> Result<LeaseKeepAliveResponse, etcd_client::Error> {
        self.keeper.keep_alive().await?;
        let reply = self.replies.message().await?;
        reply.ok_or_else(|| etcd_client::Error::Internal("the keepalive stream ended".into()))
    }
}
