//! The operations of operators: [`Inspect`], [`List`], [`BreakLock`] and [`NewRealm`].

use std::time::Duration;

use lock_core::{BreakMode, Eviction, HeldBy, Holder, LockName, Realm, Space};

use crate::error::OpError;
use crate::key::Key;
use crate::op::Op;
use crate::tables::Tables;

/// Reads the holders of a name.
pub(crate) struct Inspect(pub(crate) Key);

impl Op for Inspect {
    type Outcome = Vec<HeldBy>;

    fn may_write(&self) -> bool {
        false
    }

    fn read_only(&mut self, tables: &mut Tables<'_>) -> Result<Option<Vec<HeldBy>>, OpError> {
        self.apply(tables).map(Some)
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<Vec<HeldBy>, OpError> {
        match tables.find(&self.0)? {
            Some(row) => tables.holders(&self.0, &row),
            None => Ok(Vec::new()),
        }
    }
}

/// Lists held names with their holders.
pub(crate) struct List {
    pub(crate) space: Space,
    pub(crate) after: Option<LockName>,
    pub(crate) limit: usize,
}

impl Op for List {
    type Outcome = Vec<(LockName, Vec<HeldBy>)>;

    fn may_write(&self) -> bool {
        false
    }

    fn read_only(&mut self, tables: &mut Tables<'_>) -> Result<Option<Self::Outcome>, OpError> {
        self.apply(tables).map(Some)
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<Self::Outcome, OpError> {
        let after = self.after.as_ref().map_or("", LockName::as_str);
        tables.list(self.space, after, i64::try_from(self.limit).unwrap_or(i64::MAX))
    }
}

/// Ends the lease of the holder that was seen.
pub(crate) struct BreakLock {
    pub(crate) key: Key,
    pub(crate) holder: Holder,
    pub(crate) how: BreakMode,
}

impl Op for BreakLock {
    type Outcome = Option<Eviction>;

    fn may_read_only(&self) -> bool {
        false
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<Option<Eviction>, OpError> {
        let (key, holder) = (&self.key, self.holder);
        let Some(row) = tables.find(key)? else { return Ok(None) };
        let sharer = if row.is_shared { tables.find_sharer(key, holder)? } else { None };
        let Some(held) = sharer.as_ref().or(row.held.as_ref().filter(|held| held.holder == holder)) else {
            return Ok(None);
        };
        // A token is used up either way, so that a fence that is raised to it refuses the evicted
        // holder.
        let token = row.next_token()?;
        match (self.how, sharer.is_some()) {
            (BreakMode::Revoke, false) => tables.vacate(key, token, held.expires_at)?,
            (BreakMode::Now, false) => tables.free(key, token)?,
            (BreakMode::Revoke, true) => {
                tables.raise(key, token)?;
                tables.vacate_sharer(key, held, token, held.expires_at)?;
            }
            (BreakMode::Now, true) => {
                tables.raise(key, token)?;
                tables.remove_sharer(key, holder)?;
            }
        }
        let free_in = match self.how {
            BreakMode::Revoke => held.remaining(tables.now()),
            BreakMode::Now => Duration::ZERO,
        };
        Ok(Some(Eviction::new(tables.held_by(held), Some(tables.token(token)), free_in)))
    }
}

/// Begins a new realm.
pub(crate) struct NewRealm;

impl Op for NewRealm {
    type Outcome = Realm;

    fn may_read_only(&self) -> bool {
        false
    }

    fn apply(&mut self, tables: &mut Tables<'_>) -> Result<Realm, OpError> {
        tables.start_realm()
    }
}
