//! [`enter_fence`]: calls the routine of `fence.sql` in a `sqlx` transaction.

use lock_core::{Result, Sequencer};
use lock_sql::{FenceFailure, FenceHolder, await_fence, fence_routine};
use sqlx::{AssertSqlSafe, MySql, Transaction};

use crate::error;

/// Fences your transaction with a lock from any store. Call it first: it fails if a later holder has entered, and
/// otherwise keeps the next one waiting until the transaction ends. It needs the routine of
/// [`FENCE_SQL`](crate::FENCE_SQL), and the `sqlx-pool` feature.
///
/// `holder` is a guard with a fencing token, or a [`Sequencer`] that another program sent.
///
/// If the call has waited five seconds for an earlier holder's transaction, it logs a warning and keeps waiting.
///
/// An implicit commit ends the protection, so use `delete from` instead of `truncate`, and no DDL or `lock tables`.
///
/// ```no_run
/// # mod leasehold { pub use {lock_core::*, lock_mysql as mysql}; }
/// async fn pay(pool: &sqlx::MySqlPool, guard: &leasehold::FencedGuard) -> Result<(), Box<dyn std::error::Error>> {
///     let mut transaction = pool.begin().await?;
///     leasehold::mysql::enter_fence(&mut transaction, guard).await?;
///     sqlx::query("update invoice set paid = true where id = 7").execute(&mut *transaction).await?;
///     Ok(transaction.commit().await?)
/// }
/// ```
///
/// # Errors
///
/// After any error, drop the transaction to roll it back.
///
/// - [`Fenced`](lock_core::ErrorKind::Fenced) if a later holder has entered, or the token is from another realm. The
///   message says which.
/// - [`Unavailable`](lock_core::ErrorKind::Unavailable) after a serialization failure, a deadlock, a lock timeout or an
///   outage. The lock may still be held, so repeat the transaction.
/// - [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the fence is not installed, and
///   [`Denied`](lock_core::ErrorKind::Denied) if a privilege is missing.
///
/// # Cancel safety
///
/// The transaction may or may not be fenced. Roll it back, or call this again.
pub async fn enter_fence(transaction: &mut Transaction<'_, MySql>, holder: impl FenceHolder) -> Result<()> {
    enter("enter_fence", transaction, holder.into()).await
}

/// Like [`enter_fence`], for the fence in this database. Pass its exact name, without quotes.
///
/// # Errors
///
/// As [`enter_fence`].
///
/// # Cancel safety
///
/// As [`enter_fence`].
pub async fn enter_fence_in(
    database: &str,
    transaction: &mut Transaction<'_, MySql>,
    holder: impl FenceHolder,
) -> Result<()> {
    enter(&fence_routine(database, "`")?, transaction, holder.into()).await
}

async fn enter(routine: &str, transaction: &mut Transaction<'_, MySql>, holder: Sequencer) -> Result<()> {
    let call = sqlx::query(AssertSqlSafe(format!("call {routine}(?, ?)")));
    let call = call.bind(holder.name().as_str()).bind(holder.to_string());
    let call = Box::pin(async move { call.execute(&mut **transaction).await.map(drop) });
    let classify = |failed| error::classify("mysql", "entering a fence", &failed);
    await_fence(&holder, call, recognize, classify).await
}

fn recognize(failed: &sqlx::Error) -> Option<FenceFailure> {
    match error::number(failed)? {
        1020 | 1205 | 1213 => Some(FenceFailure::Conflict),
        // No database is selected, or there is no such database, column, table or procedure.
        1046 | 1049 | 1054 | 1146 | 1305 => Some(FenceFailure::NotInstalled),
        // For the database, the table, a column or the procedure.
        1044 | 1142 | 1143 | 1370 => Some(FenceFailure::Denied),
        _ => None,
    }
}
