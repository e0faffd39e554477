//! Fences in the caller's own transaction: [`FenceCondition`] for this store's locks, and `enter` for any store's.

#[cfg(feature = "sqlx-pool")]
mod admission;
#[cfg(feature = "sqlx-pool")]
pub(crate) mod enter;

use lock_core::Result;

use crate::config::table::Table;

/// SQL statements that fence your own transaction, for use with any client.
///
/// Use them for data in the same database. The writing transaction first reads and locks the lease row, so
/// no conflicting lease is granted until it ends. Renewals are not blocked.
///
/// ```
/// # mod leasehold { pub use lock_postgres as postgres; }
/// let fence = leasehold::postgres::FenceCondition::of_table("public.leasehold")?;
/// assert_eq!(
///     fence.check(),
///     "select 1 from \"public\".\"leasehold\" where name = $1 and token = $2 and holder = $3 for key share"
/// );
/// # Ok::<(), lock_core::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FenceCondition {
    check: String,
    demand: String,
    check_share: String,
    demand_share: String,
    #[cfg(feature = "sqlx-pool")]
    pub(crate) check_only_permit: String,
}

impl FenceCondition {
    /// Returns the condition for this lease table.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for an invalid table name.
    pub fn of_table(name: &str) -> Result<FenceCondition> {
        Ok(FenceCondition::of(&Table::parse(name)?))
    }

    pub(crate) fn of(table: &Table) -> FenceCondition {
        let held = format!("{} where name = $1 and token = $2 and holder = $3 for key share", table.leases());
        // A semaphore's row name has a prefix.
        let share = format!(
            "{} where name in ($1, chr(1) || $1) and token = $2 and holder = $3 and not revoked for key share",
            table.shares()
        );
        let demand =
            |row: &str| format!("select 1 / (select count(*) from (select 1 from {row}) as held)::integer as held");
        FenceCondition {
            demand: demand(&held),
            check: format!("select 1 from {held}"),
            demand_share: demand(&share),
            check_share: format!("select 1 from {share}"),
            #[cfg(feature = "sqlx-pool")]
            check_only_permit: format!(
                "select 1 from {} where name = chr(1) || $1 and token = $2 and holder = $3 and not revoked \
                 for key share",
                table.shares()
            ),
        }
    }

    /// The first statement of the transaction: `$1` is the lock name, `$2` the token number (a `bigint`) and
    /// `$3` the holder ID as text. If it returns a row, this holder keeps the lock until the transaction
    /// ends, regardless of clocks. If it returns no row, roll back.
    ///
    /// It compares token *and* holder: after a release, or after an operator broke the lock, the
    /// row may still have the token.
    pub fn check(&self) -> &str {
        &self.check
    }

    /// Like [`check`](FenceCondition::check), but fails (SQLSTATE 22012, division by zero) instead of
    /// returning no row, so the transaction cannot commit even if the caller ignores the result.
    pub fn demand(&self) -> &str {
        &self.demand
    }

    /// Like [`check`](FenceCondition::check), for a read lock or permit: no conflicting lease is granted
    /// until the transaction ends.
    pub fn check_share(&self) -> &str {
        &self.check_share
    }

    /// As [`demand`](FenceCondition::demand), for the token of a reader or a permit.
    pub fn demand_share(&self) -> &str {
        &self.demand_share
    }
}
