//! Releases a lease or withdraws a waiter, and removes the holder's mark.

use std::time::Duration;

use lock_core::{Claim, ReleaseOutcome, Result};

use super::leases::{self, Placeholder};
use super::queue;
use crate::client::{Client, Heartbeat, OpKind};
use crate::layout::keys::Key;
use crate::layout::reboot::info_with_hold;
use crate::layout::statements::Sql;

pub(crate) async fn release(client: &Client, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
    let key = Key::of(claim);
    let holder = claim.holder();
    let token = claim.token();
    if claim.queues() && matches!(token, None | Some(0)) {
        Heartbeat::of(client.inode, &key, holder).stop();
    }
    // Only a minimum hold needs a sync: a power loss ends all leases, and the name's token was synced with the grant.
    let kind = if linger.is_zero() { OpKind::UnsyncedWrite } else { OpKind::Write };
    let release = client.run(kind, move |tx| {
        let row = leases::find(tx, &key)?;
        let lease = row.as_ref().map_or(Ok(None), |row| leases::lease_of(tx, &key, row, holder))?;
        if row.and_then(|row| row.mark).is_some_and(|mark| mark.holder == holder) {
            tx.execute(Sql::DeleteMark, &key, &[])?;
        }
        let Some(lease) = lease.filter(|lease| !lease.is_newer_than(token)) else {
            queue::leave(tx, &key, holder)?;
            return Ok(ReleaseOutcome::NotHeld);
        };
        let hold = if linger.is_zero() {
            None
        } else {
            Some(Placeholder { until: tx.after(linger), info: Some(info_with_hold(lease.info.as_ref(), linger)) })
        };
        leases::end(tx, &key, &lease, lease.token, hold)?;
        Ok(ReleaseOutcome::Held)
    });
    match release.await {
        // Other processes find a different file at the path, so one of them may have had the lock meanwhile.
        Err(_) if client.shared.gone().is_some() => Ok(ReleaseOutcome::NotHeld),
        released => released,
    }
}
