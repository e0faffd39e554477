//! Hand-overs: a lock goes from one waiter of this process to the next in one step.

use lock_core::{Claim, HandOver, Holder, Lease, Result, Retention, async_trait};

use crate::error::OpError;
use crate::key::Key;
use crate::op::Op;
use crate::store::SqliteStore;
use crate::tables::Tables;

#[async_trait]
impl HandOver for SqliteStore {
    async fn pass(&self, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
        self.submit(Pass { key: Key::of(to), from: from.holder(), token: from.token(), to: to.clone() }).await
    }
}

/// Gives the lock of a holder to another claim.
struct Pass {
    key: Key,
    from: Holder,
    token: Option<u64>,
    to: Claim,
}

impl Op for Pass {
    type Outcome = Option<Lease>;

    fn may_read_only(&self) -> bool {
        false
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<Option<Lease>, OpError> {
        let row = tables.find(&self.key)?.filter(|row| row.is_released_by(self.from, self.token));
        let Some(row) = row else { return Ok(None) };
        let token = tables.grant(&self.key, Some(&row), &self.to)?;
        Ok(Some(Lease::new(self.to.ttl(), Some(tables.token(token)), Retention::Complete)))
    }
}
