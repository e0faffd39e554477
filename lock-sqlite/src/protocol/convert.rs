//! Changes the mode or the token of a held lease.

use lock_core::{Claim, Error, ErrorKind, Lease, RaiseOutcome, Result, Share};
use rusqlite::params;

use super::leases;
use crate::client::{Client, OpKind};
use crate::layout::keys::Key;
use crate::layout::record::{Row, bytes_of};
use crate::layout::statements::Sql;

/// Downgrades a writer, which keeps its token, or upgrades the only reader, which gets a new one.
pub(crate) async fn convert(client: &Client, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
    // A greater token was never granted.
    let token = i64::try_from(token).unwrap_or(i64::MAX);
    let key = Key::of(claim);
    let holder = claim.holder();
    let ttl = claim.ttl();
    let conversion = client.run(OpKind::Write, move |tx| {
        let held = leases::find_held(tx, &key, holder)?;
        if to.space() != key.space {
            return Ok(None);
        }
        let Some((row, lease)) = held else { return Ok(None) };
        let token = if lease.is_sharer != to.is_exclusive() {
            // The lease already has the requested mode.
            leases::extend(tx, &key, holder, ttl, lease.is_sharer)?;
            lease.token
        } else if lease.token != token {
            // The request arrived late, after another conversion.
            return Ok(None);
        } else if !lease.is_sharer {
            tx.execute(Sql::DeleteEndedSharers, &key, params![tx.now()])?;
            tx.execute(Sql::Downgrade, &key, params![tx.after(ttl), Share::Read.limit()])?;
            tx.execute(Sql::ShareName, &key, params![token])?;
            token
        } else if leases::sharer(tx, Sql::FirstOtherSharer, &key, holder)?.is_some() {
            return Ok(None);
        } else {
            let token = row.next_token()?;
            let flags = Row::exclusive_flags(Some(&row), holder, Share::Write);
            tx.execute(Sql::Upgrade, &key, params![bytes_of(holder), token, tx.after(ttl), flags])?;
            tx.execute(Sql::DeleteSharer, &key, params![bytes_of(holder)])?;
            leases::clear_sharers(tx, &key, &row, holder)?;
            token
        };
        Ok(Some(leases::granted(tx, ttl, token)))
    });
    conversion.await
}

/// Raises the token of the claim's lease to `number`.
pub(crate) async fn raise(client: &Client, claim: &Claim, number: u64) -> Result<RaiseOutcome> {
    let number = i64::try_from(number).ok().filter(|number| *number < i64::MAX).ok_or_else(|| {
        let text = format!("{}: token {number} is too large for a lock file", client.path.display());
        Error::refused(ErrorKind::Protocol, text)
    })?;
    let key = Key::of(claim);
    let holder = claim.holder();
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
