//! [`enter_fence`]: calls the routine of `fence.sql` in a `sqlx` transaction.

use lock_core::{Result, Sequencer};
use lock_sql::{FenceFailure, FenceHolder, await_fence, fence_routine};
use sqlx::{AssertSqlSafe, Postgres, Transaction};

use crate::error;
use crate::fence::SET_KEEPALIVES;

/// Fences your transaction with a lock from any store. Call it first: it fails if a later holder has entered, and
/// otherwise keeps the next one waiting until the transaction ends. It needs the routine of
/// [`FENCE_SQL`](crate::FENCE_SQL), and the `sqlx-pool` feature.
///
/// `holder` is a guard with a fencing token, or a [`Sequencer`] that another program sent.
///
/// If the call has waited five seconds for an earlier holder's transaction, it logs a warning and keeps waiting.
/// It sets TCP keepalives for the transaction, so the server ends that about 30 seconds after this host has died. To
/// end the transaction of a holder that is only paused, set `idle_in_transaction_session_timeout`.
///
/// ```no_run
/// # mod leasehold { pub use {lock_core::*, lock_postgres as postgres}; }
/// async fn pay(pool: &sqlx::PgPool, guard: &leasehold::FencedGuard) -> Result<(), Box<dyn std::error::Error>> {
///     let mut transaction = pool.begin().await?;
///     leasehold::postgres::enter_fence(&mut transaction, guard).await?;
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
pub async fn enter_fence(transaction: &mut Transaction<'_, Postgres>, holder: impl FenceHolder) -> Result<()> {
    enter("enter_fence", transaction, holder.into()).await
}

/// Like [`enter_fence`], for the fence in this schema. Pass its exact name, without quotes.
///
/// # Errors
///
/// As [`enter_fence`].
///
/// # Cancel safety
///
/// As [`enter_fence`].
pub async fn enter_fence_in(
    schema: &str,
    transaction: &mut Transaction<'_, Postgres>,
    holder: impl FenceHolder,
) -> Result<()> {
    enter(&fence_routine(schema, "\"")?, transaction, holder.into()).await
}

async fn enter(routine: &str, transaction: &mut Transaction<'_, Postgres>, holder: Sequencer) -> Result<()> {
    // The installed routine may be an older one that sets no keepalives. The server evaluates the columns in order.
    let call = sqlx::query(AssertSqlSafe(format!("select {SET_KEEPALIVES}, {routine}($1, $2)")));
    let call = call.bind(holder.name().as_str()).bind(holder.to_string());
    let call = Box::pin(async move { call.execute(&mut **transaction).await.map(drop) });
    let classify = |failed| error::classify("postgres", "entering a fence", &failed);
    await_fence(&holder, call, recognize, classify).await
}

fn recognize(failed: &sqlx::Error) -> Option<FenceFailure> {
    match error::sqlstate(failed)?.as_str() {
        "40001" | "40P01" | "55P03" => Some(FenceFailure::Conflict),
        // No such schema, function, table or column.
        "3F000" | "42883" | "42P01" | "42703" => Some(FenceFailure::NotInstalled),
        "42501" => Some(FenceFailure::Denied),
        _ => None,
    }
}
