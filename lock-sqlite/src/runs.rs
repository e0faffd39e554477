//! The operations on run records.

use lock_core::{Claim, Holder, LockName, Result, RunStore, Space, StoredRuns, async_trait};

use crate::error::OpError;
use crate::key::Key;
use crate::op::Op;
use crate::store::SqliteStore;
use crate::tables::Tables;

#[async_trait]
impl RunStore for SqliteStore {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        let name = name.clone();
        Ok(self.submit(Read(move |tables: &Tables<'_>| tables.runs(&name))).await?.map(StoredRuns::new))
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        self.submit(Replace {
            key: Key { space: Space::Locks, name: name.clone() },
            holder: holder.map(Claim::holder),
            before: before.map(|before| before.text.clone()),
            text: text.map(str::to_owned),
        })
        .await
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        let after = after.cloned();
        self.submit(Read(move |tables: &Tables<'_>| tables.names_with_runs(after.as_ref(), limit))).await
    }
}

struct Read<F>(F);

impl<T: Send + 'static, F: Fn(&Tables<'_>) -> Result<T, OpError> + Send + 'static> Op for Read<F> {
    type Outcome = T;

    fn may_write(&self) -> bool {
        false
    }

    fn read_only(&mut self, tables: &mut Tables<'_>) -> Result<Option<T>, OpError> {
        self.apply(tables).map(Some)
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<T, OpError> {
        (self.0)(tables)
    }
}

struct Replace {
    key: Key,
    holder: Option<Holder>,
    before: Option<String>,
    text: Option<String>,
}

impl Op for Replace {
    type Outcome = bool;

    fn may_read_only(&self) -> bool {
        false
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<bool, OpError> {
        let holds = match self.holder {
            Some(holder) => tables.find(&self.key)?.is_some_and(|row| row.is_held_by(holder)),
            None => true,
        };
        if !holds || tables.runs(&self.key.name)? != self.before {
            return Ok(false);
        }
        tables.set_runs(&self.key.name, self.text.as_deref()).map(|()| true)
    }
}
