//! [`GrpcProxy`]: makes `etcd grpc-proxy` renew a lease.
//!
//! The proxy does not forward keepalives. While any stream names a lease, the proxy renews that lease itself: within
//! half a second of the first stream, and then whenever two thirds of the TTL are left. It passes each reply to the
//! streams that are waiting at that moment.
//!
//! So a stream can miss its reply. With a TTL of 30 s, A opens a stream and is answered at 0 s. B opens one just before
//! A's closes. The proxy sees no reason to renew again, and B would wait until 10 s. A busy proxy can also drop a reply
//! that arrives before it has counted the stream's request.
//!
//! Nothing here proves a renewal. The caller asks afterwards how long the lease lasts.

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use etcd_client::{Client as Etcd, Error};

/// When a reply is overdue. It must exceed the proxy's half second, because closing a stream cancels a keepalive that
/// is not sent yet. Network latency does not count, since it delays the stream's start and end alike.
const REPLY_OVERDUE_AFTER: Duration = Duration::from_millis(750);

/// What a handle knows about its proxy's renewals.
pub(super) struct GrpcProxy {
    /// False while the proxy may be unable to renew any lease. A new lease would hide that, because it still has most
    /// of its TTL.
    can_renew: AtomicBool,
}

impl GrpcProxy {
    /// The proxy renews without the client's login, which newer servers refuse. So with a login, it must answer once.
    pub(super) fn new(has_login: bool) -> GrpcProxy {
        GrpcProxy { can_renew: AtomicBool::new(!has_login) }
    }

    /// Keeps a stream open until the proxy answers, or has evidently renewed the lease without answering.
    pub(super) async fn request_renewal(&self, etcd: &Etcd, lease_id: i64) -> Result<(), Error> {
        let mut leases = etcd.lease_client();
        let opened = tokio::select! {
            biased;
            opened = leases.keep_alive(lease_id) => opened,
            () = self.renewed_without_reply(etcd, lease_id) => return Ok(()),
        };
        match opened {
            Ok(_stream) => {
                self.can_renew.store(true, Ordering::Relaxed);
                Ok(())
            }
            // This is how the client reports a TTL of 0. A proxy may send it for a lease with less than a second left.
            Err(Error::LeaseKeepAliveError(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Completes if the reply is overdue, and the proxy's next renewal is not due. If that is due, its reply is about to
    /// arrive, unless the proxy is failing; the call must then time out.
    async fn renewed_without_reply(&self, etcd: &Etcd, lease_id: i64) {
        tokio::time::sleep(REPLY_OVERDUE_AFTER).await;
        if !self.can_renew.load(Ordering::Relaxed) {
            return pending().await;
        }
        let Ok(lease) = etcd.lease_client().time_to_live(lease_id, None).await else {
            // The stream may still be answered.
            return pending().await;
        };
        let has_two_thirds_left = lease.ttl().saturating_mul(3) > lease.granted_ttl().saturating_mul(2);
        if !has_two_thirds_left {
            pending().await
        }
    }
}
