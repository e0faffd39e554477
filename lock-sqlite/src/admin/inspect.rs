//! Reads and watches the holders of a name.

use lock_core::kit::has_news;
use lock_core::{HeldBy, LockName, Result, Space};
use rusqlite::params;

use crate::client::{Client, OpKind, Transaction};
use crate::error::OpResult;
use crate::layout::keys::Key;
use crate::layout::record::{LiveLease, Row};
use crate::layout::statements::Sql;
use crate::protocol::leases;

pub(crate) async fn inspect(client: &Client, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    let key = Key { space, name: name.clone() };
    client
        .run(OpKind::Read, move |tx| leases::find(tx, &key)?.map_or(Ok(Vec::new()), |row| holders(tx, &key, row)))
        .await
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
    loop {
        // Subscribe before reading, so that no later change is missed.
        let (versions, mut commits) = (client.shared.version.subscribe(), client.shared.commits.subscribe());
        let version = *versions.borrow();
        if has_news(&inspect(client, name, Space::Locks).await?, seen) {
            return Ok(());
        }
        tokio::select! {
            result = client.changed_since(version) => result?,
            // This cannot fail, because the client owns the sender.
            _ = commits.changed() => {}
        }
    }
}
