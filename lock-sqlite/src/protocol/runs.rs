//! The run records of jobs. The first job creates their table.

use lock_core::{Claim, LockName, Result, Space, StoredRuns};
use rusqlite::{Connection, OptionalExtension as _};

use super::leases;
use crate::client::{Client, OpKind};
use crate::layout::keys::Key;
use crate::layout::schema::has_column;

const CREATE: &str = "create table if not exists runs (name text primary key, records text not null) strict";

fn records(db: &Connection, name: &LockName) -> rusqlite::Result<Option<String>> {
    if !has_column(db, "runs", "*")? {
        return Ok(None);
    }
    db.query_row("select records from runs where name = ?1", [name.as_str()], |row| row.get(0)).optional()
}

pub(crate) async fn read(client: &Client, name: &LockName) -> Result<Option<StoredRuns>> {
    let name = name.clone();
    client.run(OpKind::Read, move |tx| Ok(records(tx.db, &name)?.map(StoredRuns::new))).await
}

pub(crate) async fn replace(
    client: &Client,
    name: &LockName,
    holder: Option<&Claim>,
    before: Option<&StoredRuns>,
    text: Option<&str>,
) -> Result<bool> {
    let key = Key { space: Space::Locks, name: name.clone() };
    let holder = holder.map(Claim::holder);
    let before = before.map(|before| before.text.clone());
    let text = text.map(str::to_owned);
    let replace = client.run(OpKind::Write, move |tx| {
        let holds = match holder {
            Some(holder) => leases::find(tx, &key)?.is_some_and(|row| row.lease_of(holder).is_some()),
            None => true,
        };
        if !holds || records(tx.db, &key.name)? != before {
            return Ok(false);
        }
        tx.db.execute_batch(CREATE)?;
        match &text {
            Some(text) => tx.db.execute("replace into runs values (?1, ?2)", [key.name.as_str(), text])?,
            None => tx.db.execute("delete from runs where name = ?1", [key.name.as_str()])?,
        };
        Ok(true)
    });
    replace.await
}

pub(crate) async fn list(client: &Client, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
    let after = after.map_or("", LockName::as_str).to_owned();
    let limit = i64::try_from(limit).unwrap_or(i64::MAX);
    let list = client.run(OpKind::Read, move |tx| {
        if !has_column(tx.db, "runs", "*")? {
            return Ok(Vec::new());
        }
        let mut select = tx.db.prepare("select name from runs where name > ?1 order by name limit ?2")?;
        select.query_and_then((&after, limit), |row| Ok(LockName::new(row.get::<_, String>(0)?)?))?.collect()
    });
    list.await
}
