//! The calls that grant, read and revoke an etcd lease.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client as Etcd, LeaseGrantOptions, LeaseTimeToLiveOptions, LeaseTimeToLiveResponse};
use futures_util::future::BoxFuture;
use lock_core::Result;

use super::Client;
use super::connect::CallKind;
use crate::error::Failure;

/// In a grant, this lets etcd choose the ID.
const ANY_ID: i64 = 0;

/// Grants a lease that is never renewed, and returns its ID and TTL. etcd uses whole seconds and enforces a minimum.
///
/// If the reply is lost, the lease has no keys and simply expires.
pub(crate) async fn grant(client: &Client, ttl: Duration) -> Result<(i64, Duration)> {
    Ok(grant_with_id(client, CallKind::Request, ttl, &|| ANY_ID).await?)
}

/// Like [`grant`]. Each attempt takes another ID from `next_id`, because etcd refuses a duplicate.
pub(super) fn grant_with_id<'a>(
    client: &'a Client,
    kind: CallKind,
    ttl: Duration,
    next_id: &'a (dyn Fn() -> i64 + Sync),
) -> BoxFuture<'a, Result<(i64, Duration), Failure>> {
    Box::pin(async move {
        let wanted = i64::try_from(whole_seconds(ttl)).unwrap_or(i64::MAX);
        let grant = |etcd: Arc<Etcd>| {
            let options = LeaseGrantOptions::new().with_id(next_id());
            async move { etcd.lease_client().grant(wanted, Some(options)).await }
        };
        let granted = client.call(kind, "opening a session", grant).await?.value;
        Ok((granted.id(), Duration::from_secs(u64::try_from(granted.ttl()).unwrap_or(0))))
    })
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

/// Lists the keys of a lease for a renewal; `None` if it has ended.
pub(crate) async fn list_keys(client: &Client, lease_id: i64) -> Result<Option<Vec<Vec<u8>>>> {
    let listed = time_to_live(client, CallKind::Heartbeat, "listing a session's keys", lease_id, true).await?;
    Ok(if listed.ttl() < 0 { None } else { Some(listed.keys().to_vec()) })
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
