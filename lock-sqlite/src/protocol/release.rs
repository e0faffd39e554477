//! Releases a lease or withdraws a waiter, and removes the holder's mark.

use std::time::Duration;

use lock_core::{Claim, ReleaseOutcome, Result};

use super::{leases, queue};
use crate::client::{Client, Heartbeat, OpKind};
use crate::layout::keys::Key;
use crate::layout::statements::Sql;

/// Needs no sync: a power loss ends all leases, and the name's token was synced with the grant.
pub(crate) async fn release(client: &Client, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
    let key = Key::of(claim);
    let holder = claim.holder();
    let token = claim.token();
    if claim.queues() && matches!(token, None | Some(0)) {
        Heartbeat::of(client.inode, &key, holder).stop();
    }
    let release = client.run(OpKind::UnsyncedWrite, move |tx| {
        let row = leases::find(tx, &key)?;
        let lease = row.as_ref().map_or(Ok(None), |row| leases::lease_of(tx, &key, row, holder))?;
        if row.and_then(|row| row.mark).is_some_and(|mark| mark.holder == holder) {
            tx.execute(Sql::DeleteMark, &key, &[])?;
        }
        let Some(lease) = lease.filter(|lease| !lease.is_newer_than(token)) else {
            queue::leave(tx, &key, holder)?;
            return Ok(ReleaseOutcome::NotHeld);
        };
        leases::end(tx, &key, &lease, lease.token, (!linger.is_zero()).then(|| tx.after(linger)))?;
        Ok(ReleaseOutcome::Held)
    });
    match release.await {
        // Other processes find a different file at the path, so one of them may have had the lock meanwhile.
        Err(_) if client.shared.gone().is_some() => Ok(ReleaseOutcome::NotHeld),
        released => released,
    }
}
