//! Passes a lock from its holder to a waiter of the same process in one step.

use lock_core::{Claim, Lease, Result};

use super::{acquire, leases, queue};
use crate::client::{Client, OpKind};
use crate::layout::keys::Key;

pub(crate) async fn pass(client: &Client, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
    let (key, holder, token, to) = (Key::of(to), from.holder(), from.token(), to.clone());
    let pass = client.run(OpKind::Write, move |tx| {
        let Some(row) = leases::find(tx, &key)? else { return Ok(None) };
        if row.lease_of(holder).is_none_or(|lease| lease.is_newer_than(token)) {
            return Ok(None);
        }
        let token = acquire::grant(tx, &key, Some(&row), &to, true)?;
        queue::leave(tx, &key, to.holder())?;
        Ok(Some(leases::granted(tx, to.ttl(), token)))
    });
    pass.await
}
