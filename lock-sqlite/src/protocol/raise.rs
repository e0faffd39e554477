//! Raises the token of a lease.

use lock_core::{Claim, Error, ErrorKind, RaiseOutcome, Result};
use rusqlite::params;

use super::leases;
use crate::client::{Client, OpKind};
use crate::layout::keys::Key;
use crate::layout::record::bytes_of;
use crate::layout::statements::Sql;

pub(crate) async fn raise(client: &Client, claim: &Claim, number: u64) -> Result<RaiseOutcome> {
    let number = i64::try_from(number).ok().filter(|number| *number < i64::MAX).ok_or_else(|| {
        let text = format!("{}: token {number} is too large for a lock file", client.path.display());
        Error::refused(ErrorKind::Protocol, text)
    })?;
    let (key, holder) = (Key::of(claim), claim.holder());
    let raise = client.run(OpKind::Write, move |tx| {
        // The lease's own token is compared, because other sharers raise the name's last token too.
        let held = leases::find_held(tx, &key, holder)?.filter(|(_, lease)| lease.token <= number);
        let Some((row, lease)) = held else { return Ok(RaiseOutcome::Refused) };
        if lease.is_sharer {
            tx.execute(Sql::RaiseSharer, &key, params![bytes_of(holder), number])?;
        }
        if row.token < number {
            tx.execute(Sql::Raise, &key, params![number])?;
        }
        Ok(RaiseOutcome::Raised)
    });
    raise.await
}
