//! Reads and watches the holders of a name, and lists its waiters.

use std::time::Duration;

use lock_core::kit::has_news;
use lock_core::{HeldBy, LockName, Result, Space};
use rusqlite::params;

use crate::client::{Client, OpKind, Transaction, Unmet};
use crate::error::OpResult;
use crate::layout::keys::Key;
use crate::layout::record::{LiveLease, Row};
use crate::layout::statements::Sql;
use crate::protocol::{leases, queue};

pub(crate) async fn inspect(client: &Client, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    let key = Key { space, name: name.clone() };
    client.run(OpKind::Read, move |tx| find_holders(tx, &key)).await
}

pub(crate) async fn waiters(client: &Client, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    let key = Key { space, name: name.clone() };
    let waiters = client.run(OpKind::Read, move |tx| {
        let holders = find_holders(tx, &key)?.len();
        let mut waiters = queue::waiters(tx, &key, 0..=i64::MAX)?;
        for (by, ahead) in waiters.iter_mut().zip(holders..) {
            by.ahead = u32::try_from(ahead).ok();
        }
        Ok(waiters)
    });
    waiters.await
}

fn find_holders(tx: &mut Transaction<'_>, key: &Key) -> OpResult<Vec<HeldBy>> {
    leases::find(tx, key)?.map_or(Ok(Vec::new()), |row| holders(tx, key, row))
}

/// The holders of a name, in token order.
pub(super) fn holders(tx: &mut Transaction<'_>, key: &Key, row: Row) -> OpResult<Vec<HeldBy>> {
    let leases = match row.held {
        None if row.is_shared => {
            tx.query(Sql::AllSharers, key, params![tx.now()], |row| LiveLease::read_sharer(row, key.space))?
        }
        held => Vec::from_iter(held),
    };
    Ok(leases.iter().map(|lease| lease.held_by(&tx.realm, tx.now())).collect())
}

/// Waits until the holders of a lock, or their values, differ from `seen`.
pub(crate) async fn changed(client: &Client, name: &LockName, seen: &[HeldBy]) -> Result<()> {
    let seen = seen.to_vec();
    let changed = client.watch(Key { space: Space::Locks, name: name.clone() }, move |tx, key| {
        let holders = find_holders(tx, key)?;
        let valid_for = holders.iter().filter_map(|by| by.remaining).min().unwrap_or(Duration::MAX);
        Ok((!has_news(&holders, &seen)).then_some(Unmet { turns: 0, progress: 0, valid_for }))
    });
    changed.await
}
