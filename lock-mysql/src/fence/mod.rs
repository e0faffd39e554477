//! Fences in the caller's own transaction: [`FenceCondition`] for this store's locks, and `enter` for any store's.

#[cfg(feature = "sqlx-pool")]
mod admission;
#[cfg(feature = "sqlx-pool")]
pub(crate) mod enter;

use lock_core::Result;

use crate::config::table::Table;

/// SQL statements that fence your own transaction, for use with any client.
///
/// Use them for data on the same server. The writing transaction first reads and locks the lease's token, so
/// no conflicting lease is granted until it ends. Renewals and the release are not blocked. An implicit commit also
/// ends it, so use `delete from` instead of `truncate`, and no DDL or `lock tables`.
///
/// It needs all writers on one server, because row locks are local to one member of a cluster. On Galera and
/// in a multi-primary group the checks return no row, unless you declare a
/// [single writer](FenceCondition::with_single_writer).
///
/// The parameters are the lock name, the token number, and the holder ID as [`Holder`](lock_core::Holder)
/// displays it.
///
/// ```
/// # mod leasehold { pub use lock_mysql as mysql; }
/// let fence = leasehold::mysql::FenceCondition::of_table("orders.leasehold")?.with_single_writer();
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
    /// Finds which of the checks has the lease's row, without locking.
    pub(crate) locate: String,
    pub(crate) writers: Writers,
    table: Table,
}

/// How many servers accept writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Writers {
    One,
    Several,
    /// Each check asks the server.
    Unknown,
}

impl Writers {
    /// The end of a `where` clause that is false on a multi-primary cluster. MariaDB runs only the first of
    /// the two comments, and MySQL only the second.
    pub(crate) fn condition(self) -> &'static str {
        match self {
            Writers::One => "",
            Writers::Several => " and false /* multi-primary cluster */",
            Writers::Unknown => {
                " /*M! and not exists (select 1 from information_schema.global_variables \
                 where variable_name = 'wsrep_on' and variable_value = 'ON') */ \
                 /*!80000 and not exists (select 1 from performance_schema.global_variables \
                 where (variable_name, variable_value) \
                 in (('wsrep_on', 'ON'), ('group_replication_single_primary_mode', 'OFF'))) */"
            }
        }
    }
}

impl FenceCondition {
    /// Returns the condition for this lease table, given as `database.name`.
    ///
    /// Each check also reads the server's settings, to detect a multi-primary cluster.
    /// [`MySqlStore::fence_condition`](crate::MySqlStore::fence_condition) reads them only once.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for an invalid table name.
    pub fn of_table(name: &str) -> Result<FenceCondition> {
        Ok(FenceCondition::of(&Table::parse(name, None)?, Writers::Unknown))
    }

    /// Declares that all locks and all fenced transactions use the same server, even if it is in a cluster.
    #[must_use]
    pub fn with_single_writer(self) -> FenceCondition {
        FenceCondition::of(&self.table, Writers::One)
    }

    pub(crate) fn of(table: &Table, writers: Writers) -> FenceCondition {
        const NAME: &str = "cast(convert(? using utf8mb4) as binary)";
        let refusal = writers.condition();
        let rows = |table_name: &str, name: &str| {
            table.with_names(&format!("from {table_name} where name = {name} and token = ? and holder = unhex(?)"))
        };
        // A semaphore's row name has a prefix.
        let rows = [rows("{tf}", NAME), rows("{sf}", NAME), rows("{sf}", &format!("concat(x'01', {NAME})"))];
        let locate: Vec<_> = rows.iter().enumerate().map(|(index, rows)| format!("select {index} {rows}")).collect();
        let [check, check_read, check_permit] = rows.map(|rows| format!("select 1 {rows}{refusal} lock in share mode"));
        FenceCondition {
            check,
            check_read,
            check_permit,
            locate: locate.join(" union all "),
            writers,
            table: table.clone(),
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
