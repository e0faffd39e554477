//! Breaking a lock: an operator evicts a holder or a waiter.

use std::time::Duration;

use lock_core::{BreakMode, Eviction, HeldBy, LockName, Result};
use rusqlite::params;

use crate::client::{Client, OpKind};
use crate::layout::keys::Key;
use crate::layout::record::elapsed;
use crate::layout::statements::Sql;
use crate::protocol::leases::{self, Placeholder};
use crate::protocol::queue;

pub(crate) async fn break_lock(
    client: &Client,
    name: &LockName,
    seen: &HeldBy,
    how: BreakMode,
) -> Result<Option<Eviction>> {
    let Some(holder) = seen.holder else { return Ok(None) };
    let key = Key { space: seen.share.space(), name: name.clone() };
    if seen.waiting {
        let eviction = client.run(OpKind::UnsyncedWrite, move |tx| {
            let mark = leases::find(tx, &key)?.and_then(|row| row.mark);
            let Some(evicted) = queue::evict(tx, &key, holder)? else { return Ok(None) };
            if mark.is_some_and(|mark| mark.holder == holder) {
                tx.execute(Sql::DeleteMark, &key, &[])?;
            }
            Ok(Some(Eviction::new(evicted, None, Duration::ZERO)))
        });
        return eviction.await;
    }
    let eviction = client.run(OpKind::Write, move |tx| {
        let Some((row, lease)) = leases::find_held(tx, &key, holder)? else { return Ok(None) };
        // Both modes use up a token, so that a fence raised to it rejects the evicted holder.
        let token = row.next_token()?;
        if lease.is_sharer {
            tx.execute(Sql::Raise, &key, params![token])?;
        }
        let until = match how {
            BreakMode::Revoke => Some(lease.expires_at),
            BreakMode::Now => None,
        };
        leases::end(tx, &key, &lease, token, until.map(|until| Placeholder { until, info: None }))?;
        let free_in = until.map_or(Duration::ZERO, |until| elapsed(tx.now(), until));
        Ok(Some(Eviction::new(lease.held_by(&tx.realm, tx.now()), Some(leases::fencing_token(tx, token)), free_in)))
    });
    eviction.await
}
