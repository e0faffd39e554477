//! Makes `etcd grpc-proxy` renew a lease.
//!
//! The proxy does not forward keepalives. While any stream names a lease, the proxy renews that lease itself: within
//! half a second of the first stream, and then whenever two thirds of the TTL are left. It passes each reply to the
//! streams that are waiting at that moment.
//!
//! So a stream can miss its reply. With a TTL of 30 s, A opens a stream and is answered at 0 s. B opens one just before
//! A's closes. The proxy sees no reason to renew again, and B would wait until 10 s. A busy proxy can also drop a reply
//! that arrives before it has counted the stream's request. With the application's client, that renewal times out
//! although etcd has renewed the lease.
//!
//! Nothing here proves a renewal. The caller asks afterwards how long the lease lasts.

use std::time::Duration;

use etcd_client::{Client as Etcd, Error};

/// How long the proxy must have had a stream before its reply is overdue. This exceeds the proxy's half second, because
/// closing a stream cancels a keepalive that is not sent yet.
const REPLY_OVERDUE_AFTER: Duration = Duration::from_millis(750);

/// Keeps a stream open until the proxy answers, or has evidently renewed the lease without answering.
pub(super) async fn request_renewal(etcd: &Etcd, lease_id: i64, has_login: bool) -> Result<(), Error> {
    let mut leases = etcd.lease_client();
    let opened = tokio::select! {
        // The stream's request must be sent first.
        biased;
        opened = leases.keep_alive(lease_id) => opened,
        // The proxy renews without the client's login, which newer servers refuse. A new lease would hide that failure,
        // because it still has most of its TTL.
        Ok(true) = is_renewed_without_reply(etcd, lease_id), if !has_login => return Ok(()),
    };
    match opened {
        Ok(_stream) => Ok(()),
        // This is how the client reports a TTL of 0. A proxy may send it for a lease with less than a second left.
        Err(Error::LeaseKeepAliveError(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Waits until the stream's reply is overdue, and returns true if the proxy's next renewal is not due. If it is due, its
/// reply is about to arrive, unless the proxy is failing.
async fn is_renewed_without_reply(etcd: &Etcd, lease_id: i64) -> Result<bool, Error> {
    // The proxy answers this call itself, which shows that it has the stream. Without it, a stalled connection could
    // use up the wait, and the stream would close as soon as it had arrived.
    etcd.cluster_client().member_list().await?;
    tokio::time::sleep(REPLY_OVERDUE_AFTER).await;
    let lease = etcd.lease_client().time_to_live(lease_id, None).await?;
    let has_over_two_thirds_left = lease.ttl().saturating_mul(3) > lease.granted_ttl().saturating_mul(2);
    Ok(has_over_two_thirds_left)
}
