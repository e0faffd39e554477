//! Fences in the caller's own transaction: [`FenceCondition`] for this store's locks, and `enter` for any store's.
//!
//! A condition takes `for key share`, which blocks a takeover's `for update` but no renewal. A fenced permit counts
//! until its transaction ends.

#[cfg(feature = "sqlx-pool")]
mod admission;
#[cfg(feature = "sqlx-pool")]
pub(crate) mod enter;

use lock_core::Result;

use crate::config::table::Table;

/// A condition that is always true, and that sets the same keepalives for the current transaction as `fence.sql`.
///
/// A fence's row lock lasts as long as its transaction, and by default the server needs two hours to notice that a
/// client's host has died. With these settings, it closes the connection after 30 seconds of silence. The kernel of a
/// live host answers the probes, however long its program computes. `idle_in_transaction_session_timeout` would end the
/// transaction of that healthy holder too, and `tcp_user_timeout` that of one that reads a large result slowly.
///
/// The server sends no probes while a reply is unacknowledged. If the host dies in the middle of a statement, the
/// retransmission limit applies instead, which is about 15 minutes on Linux. A server on Windows ignores the count,
/// and logs that.
const SET_KEEPALIVES: &str = "set_config('tcp_keepalives_idle', '10', true) is not null \
    and set_config('tcp_keepalives_interval', '5', true) is not null \
    and set_config('tcp_keepalives_count', '4', true) is not null";

/// SQL statements that fence your own transaction, for use with any client.
///
/// Use them for data in the same database. The writing transaction first reads and locks the lease row, so
/// no conflicting lease is granted until it ends. Renewals are not blocked. Each statement also sets TCP keepalives for
/// the transaction, so that the server ends it if this host dies.
///
/// ```
/// # mod leasehold { pub use lock_postgres as postgres; }
/// let fence = leasehold::postgres::FenceCondition::of_table("public.leasehold")?;
/// let lease = r#"select 1 from "public"."leasehold" where name = $1 and token = $2 and holder = $3"#;
/// assert!(fence.check().starts_with(lease));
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
        let this_lease =
            |table: String, condition: &str| format!("{table} where {condition} and {SET_KEEPALIVES} for key share");
        let held = this_lease(table.leases(), "name = $1 and token = $2 and holder = $3");
        // A semaphore's row name has a prefix.
        let share =
            this_lease(table.shares(), "name in ($1, chr(1) || $1) and token = $2 and holder = $3 and not revoked");
        let demand =
            |row: &str| format!("select 1 / (select count(*) from (select 1 from {row}) as held)::integer as held");
        FenceCondition {
            demand: demand(&held),
            check: format!("select 1 from {held}"),
            demand_share: demand(&share),
            check_share: format!("select 1 from {share}"),
            #[cfg(feature = "sqlx-pool")]
            check_only_permit: format!(
                "select 1 from {}",
                this_lease(table.shares(), "name = chr(1) || $1 and token = $2 and holder = $3 and not revoked")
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
