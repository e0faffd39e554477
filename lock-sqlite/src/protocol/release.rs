//! Releases a lease, and removes the holder's mark.

use std::time::Duration;

use lock_core::{Claim, ReleaseOutcome, Result};

use super::leases;
use crate::client::{Client, OpKind};
use crate::layout::keys::Key;
use crate::layout::statements::Sql;

/// Needs no sync: a power loss ends all leases, and the name's token was synced with the grant.
pub(crate) async fn release(client: &Client, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
    let (key, holder, token) = (Key::of(claim), claim.holder(), claim.token());
    let release = client.run(OpKind::UnsyncedWrite, move |tx| {
        let Some(row) = leases::find(tx, &key)? else { return Ok(ReleaseOutcome::NotHeld) };
        let lease = leases::lease_of(tx, &key, &row, holder)?.filter(|lease| !lease.is_newer_than(token));
        if row.mark.is_some_and(|mark| mark.holder == holder) {
            tx.wakes_waiters = true;
            tx.execute(Sql::DeleteMark, &key, &[])?;
        }
        let Some(lease) = lease else { return Ok(ReleaseOutcome::NotHeld) };
        leases::end(tx, &key, &lease, lease.token, (!linger.is_zero()).then(|| tx.after(linger)))?;
        Ok(ReleaseOutcome::Held)
    });
    release.await
}
