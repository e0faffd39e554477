//! [`FenceCondition`]: the fence in the caller's own transaction.

use lock_core::Result;

use crate::table::Table;

/// SQL statements that fence your own transaction, for use with any client.
///
/// Use them for data on the same server. The writing transaction first reads and locks the lease's token, so
/// no conflicting lease is granted until it ends. Renewals and the release are not blocked.
///
/// The parameters are the lock name, the token number, and the holder ID as [`Holder`](lock_core::Holder)
/// displays it.
///
/// ```
/// let fence = lock_mysql::FenceCondition::of_table("orders.leasehold")?;
/// assert_eq!(
///     fence.check(),
///     "select 1 from `orders`.`leasehold_fence` \
///      where name = cast(convert(? using utf8mb4) as binary) and token = ? and holder = unhex(?) lock in share mode"
/// );
/// # Ok::<(), lock_core::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FenceCondition {
    check: String,
    check_read: String,
    check_permit: String,
}

impl FenceCondition {
    /// Returns the condition for this lease table, given as `database.name`.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for an invalid table name.
    pub fn of_table(name: &str) -> Result<FenceCondition> {
        Ok(FenceCondition::of(&Table::parse(name, None)?))
    }

    pub(crate) fn of(table: &Table) -> FenceCondition {
        let check = |table_name: &str, name: &str| {
            let sql = format!(
                "select 1 from {table_name} where name = {name} and token = ? and holder = unhex(?) lock in share mode"
            );
            table.with_names(&sql)
        };
        FenceCondition {
            check: check("{tf}", "cast(convert(? using utf8mb4) as binary)"),
            check_read: check("{sf}", "cast(convert(? using utf8mb4) as binary)"),
            // A semaphore's row has its name after a mark.
            check_permit: check("{sf}", "concat(x'01', cast(convert(? using utf8mb4) as binary))"),
        }
    }

    /// The first statement of the transaction. If it returns a row, nobody else has acquired the lock since
    /// this holder, and nobody will until the transaction ends, regardless of clocks. If it returns no row,
    /// roll back.
    ///
    /// A holder that has released the lock may pass as long as nobody has acquired it since.
    pub fn check(&self) -> &str {
        &self.check
    }

    /// Like [`check`](FenceCondition::check), for a read lock: no writer is admitted until the transaction
    /// ends.
    pub fn check_read(&self) -> &str {
        &self.check_read
    }

    /// Like [`check`](FenceCondition::check), for a permit, which stays taken until the transaction ends.
    pub fn check_permit(&self) -> &str {
        &self.check_permit
    }
}
