//! Lists held names in name order, with their holders.

use lock_core::{HeldBy, LockName, Result, Space};

use super::inspect::holders;
use crate::client::{Client, OpKind};
use crate::error::{OpResult, corrupt};
use crate::layout::keys::{Key, space_number};
use crate::layout::record::Row;
use crate::layout::statements::Sql;

type Page = Vec<(LockName, Vec<HeldBy>)>;

pub(crate) async fn list(client: &Client, space: Space, after: Option<&LockName>, limit: usize) -> Result<Page> {
    let after = after.map_or("", LockName::as_str).to_owned();
    let limit = i64::try_from(limit).unwrap_or(i64::MAX);
    let list = client.run(OpKind::Read, move |tx| {
        let now = tx.now();
        let rows = tx.statement(Sql::List)?.query_and_then((&after, space_number(space), now, limit), |row| {
            let name = LockName::new(row.get::<_, String>(0)?).map_err(|_| corrupt("an invalid lock name"))?;
            Ok((Key { space, name }, Row::read(row, 1, space, now)?))
        })?;
        let rows = rows.collect::<OpResult<Vec<_>>>()?;
        rows.into_iter().map(|(key, row)| holders(tx, &key, row).map(|holders| (key.name, holders))).collect()
    });
    list.await
}
