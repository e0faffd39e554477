//! etcd leases: grants, revocations, and renewals that no stale leader can confirm.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use etcd_client::{
    Client as Etcd, LeaseKeepAliveResponse, LeaseKeepAliveStream, LeaseKeeper, LeaseTimeToLiveOptions,
    LeaseTimeToLiveResponse, ResponseHeader,
};
use futures_util::future::BoxFuture;
use lock_core::kit::locked;
use lock_core::{Clock, Effect, Error, ErrorKind, Moment, Result};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Client;
use super::connect::CallKind;
use super::identity::Reply;

/// Grants an etcd lease, and returns its ID and TTL. etcd uses whole seconds and enforces a minimum TTL.
///
/// If the reply is lost, the lease has no keys and simply expires.
pub(crate) fn grant(client: &Client, ttl: Duration) -> BoxFuture<'_, Result<(i64, Duration)>> {
    Box::pin(async move {
        let wanted = i64::try_from(whole_seconds(ttl)).unwrap_or(i64::MAX);
        let grant = |etcd: Arc<Etcd>| async move { etcd.lease_client().grant(wanted, None).await };
        let granted = client.call(CallKind::Request, "opening a session", grant).await?.value;
        Ok((granted.id(), Duration::from_secs(u64::try_from(granted.ttl()).unwrap_or(0))))
    })
}

/// Behind a proxy, a renewal is confirmed by the lease's remaining time, which etcd rounds down to whole seconds.
/// A TTL below this one cannot spare that second.
const MIN_PROXIED_TTL: Duration = Duration::from_secs(5);

/// Grants a lease for a claim. Behind a proxy, a short one gets an extra second that the returned TTL omits. So does
/// one whose renewals must confirm the whole TTL.
pub(crate) async fn grant_renewable(client: &Client, ttl: Duration, needs_whole: bool) -> Result<(i64, Duration)> {
    // One second if the condition holds, and otherwise zero. Behind a proxy, a lease of 2 s that was just renewed reads
    // as 1 s, so without the margin each renewal would confirm only half of it.
    let margin = Duration::from_secs(u64::from(client.is_proxied() && (needs_whole || ttl < MIN_PROXIED_TTL)));
    let (lease_id, granted) = grant(client, ttl + margin).await?;
    Ok((lease_id, granted.saturating_sub(margin)))
}

/// A TTL in whole seconds, rounded up.
pub(crate) fn whole_seconds(ttl: Duration) -> u64 {
    ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0)
}

/// Revokes a lease that is no longer used. If this fails, the lease expires.
pub(crate) fn revoke(client: &Client, lease_id: i64) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let revoke = |etcd: Arc<Etcd>| async move { etcd.lease_client().revoke(lease_id).await };
        if let Err(failed) = client.call(CallKind::Release, "revoking a lease", revoke).await {
            tracing::debug!(error = %failed.error, "could not revoke an unused lease; it will expire");
        }
    })
}

/// Reads a lease. etcd rounds the remaining time down, and reports -1 for a missing lease.
pub(crate) fn time_to_live<'a>(
    client: &'a Client,
    kind: CallKind,
    action: &'a str,
    lease_id: i64,
    with_keys: bool,
) -> BoxFuture<'a, Result<LeaseTimeToLiveResponse>> {
    Box::pin(async move {
        let options = || with_keys.then(|| LeaseTimeToLiveOptions::new().with_keys());
        let read = |etcd: Arc<Etcd>| async move { etcd.lease_client().time_to_live(lease_id, options()).await };
        Ok(client.call(kind, action, read).await?.value)
    })
}

/// Renewals of etcd leases.
///
/// A leader that was paused while another was elected keeps answering keepalives, but its replies are meaningless. So
/// each heartbeat is a linearizable read, which a stale leader cannot answer, followed by a keepalive. It counts only
/// if the keepalive's raft term is not older than the read's. In that case the replying member was the leader when the
/// read was sent, or became it later, and keeps the lease for at least a full TTL from that moment.
///
/// A `grpc-proxy` does not forward keepalives. It starts renewing the lease itself when a stream opens, and
/// answers with the replies to those renewals, which are rare and may be older than the request. So behind a
/// proxy each heartbeat opens a stream, closes it, and then asks how long the lease lasts.
pub(crate) struct Heartbeat {
    client: Arc<Client>,
    /// The key that is read; it need not exist.
    key: Vec<u8>,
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

impl Heartbeat {
    pub(crate) fn new(client: Arc<Client>, key: Vec<u8>) -> Heartbeat {
        Heartbeat { client, key, idle_streams: Arc::new(Semaphore::new(MAX_IDLE_STREAMS)) }
    }

    /// Sends one heartbeat on the stream in `slot`, or on a new stream that is then stored there. Returns from when and
    /// for how long the lease is valid, or `None` if it is gone.
    pub(crate) fn send<'a>(
        &'a self,
        clock: &'a Clock,
        lease_id: i64,
        slot: &'a Mutex<Option<KeepAliveStream>>,
    ) -> BoxFuture<'a, Result<Option<(Moment, Duration)>>> {
        Box::pin(async move {
            let since = clock.now();
            let read = self.read().await?;
            let ttl = match self.keep_alive(lease_id, slot).await? {
                Opened::Gone => None,
                Opened::Unconfirmed => self.lasts(clock, since, lease_id, &read).await?,
                Opened::Confirmed(_, reply) if reply.ttl() <= 0 => None,
                Opened::Confirmed(mut stream, reply) => {
                    check_term(reply.header(), &read)?;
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
            Ok(ttl.map(|ttl| (since, ttl)))
        })
    }

    /// The header of a linearizable read.
    async fn read(&self) -> Result<ResponseHeader> {
        let read = |etcd: Arc<Etcd>| async move { etcd.kv_client().get(&self.key[..], None).await };
        let mut reply = self.client.call(CallKind::Heartbeat, "reading before a renewal", read).await?.value;
        reply.take_header().ok_or_else(|| Error::unexpected_reply("an etcd read response has no header"))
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
        if let Some(mut stream) = stream.filter(is_usable) {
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
        let (keeper, replies) = match etcd.lease_client().keep_alive(lease_id).await {
            // This is how the client reports a TTL of 0. A proxy may send it for a lease with less than a second left.
            Err(etcd_client::Error::LeaseKeepAliveError(_)) if !self.client.is_proxied() => return Ok(Opened::Gone),
            Err(etcd_client::Error::LeaseKeepAliveError(_)) => return Ok(Opened::Unconfirmed),
            opened => opened?,
        };
        if self.client.is_proxied() {
            return Ok(Opened::Unconfirmed);
        }
        let mut stream =
            KeepAliveStream { etcd: Arc::downgrade(&etcd), member: usize::MAX, keeper, replies, permit: None };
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractional_seconds_are_rounded_up() {
        assert_eq!(whole_seconds(Duration::from_secs(3)), 3);
        assert_eq!(whole_seconds(Duration::from_millis(2_001)), 3);
        assert_eq!(whole_seconds(Duration::from_millis(1)), 1);
    }
}
