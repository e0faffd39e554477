//! [`FenceCondition::admit`]: the fence check for a `sqlx` transaction.

use lock_core::kit::note_fence_result;
use lock_core::{Result, Sequencer};
use lock_sql::FenceHolder;
use sqlx::{AssertSqlSafe, Postgres, Transaction};

use crate::error;
use crate::fence::FenceCondition;

impl FenceCondition {
    /// Checks inside your transaction that this holder is not stale. Call it first: no conflicting lease is
    /// granted until the transaction ends, even if the TTL expires. On an error, drop the transaction to
    /// roll it back. Requires the `sqlx-pool` feature.
    ///
    /// `holder` is a guard with a fencing token, or a [`Sequencer`] that another program sent.
    ///
    /// ```no_run
    /// # async fn pay(pool: &sqlx::PgPool, store: &lock_postgres::PostgresStore, guard: &lock_core::FencedGuard)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let mut transaction = pool.begin().await?;
    /// store.fence_condition().admit(&mut transaction, guard).await?;
    /// sqlx::query("update invoice set paid = true where id = 7").execute(&mut *transaction).await?;
    /// transaction.commit().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Fenced`](lock_core::ErrorKind::Fenced) if this holder no longer holds the lock;
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) during a move between stores;
    /// [`Unavailable`](lock_core::ErrorKind::Unavailable) and other kinds as for any store operation. Nothing was
    /// changed.
    ///
    /// # Cancel safety
    ///
    /// The transaction may or may not be fenced. Roll it back, or call this again.
    pub async fn admit(&self, transaction: &mut Transaction<'_, Postgres>, holder: impl FenceHolder) -> Result<()> {
        let holder: Sequencer = holder.into();
        let admitted = self.lock_lease(transaction, &holder).await;
        note_fence_result(holder.name(), &admitted);
        admitted
    }

    async fn lock_lease(&self, transaction: &mut Transaction<'_, Postgres>, holder: &Sequencer) -> Result<()> {
        const ACTION: &str = "checking a fencing token";
        lock_sql::require_one_store(holder)?;
        let check = |sql: &str| {
            sqlx::query(AssertSqlSafe(sql.to_owned()))
                .bind(holder.name().as_str())
                // No stored token exceeds a `bigint`.
                .bind(i64::try_from(holder.token().number()).unwrap_or(i64::MAX))
                .bind(holder.holder().to_string())
        };
        let is_shared = holder.token().is_shared();
        let sql = if is_shared { self.check_share() } else { self.check() };
        let mut found = check(sql).fetch_optional(&mut **transaction).await;
        // The permit of a one-permit semaphore has an exclusive token, but is stored as a share.
        if !is_shared && matches!(found, Ok(None)) {
            found = check(&self.check_only_permit).fetch_optional(&mut **transaction).await;
            // A role that cannot use the shares table holds no permit.
            if found.as_ref().is_err_and(|failed| matches!(error::sqlstate(failed).as_deref(), Some("42501" | "42P01")))
            {
                found = Ok(None);
            }
        }
        match found {
            Ok(Some(_)) => Ok(()),
            // The lock changed hands after the first statement of a transaction with a snapshot.
            Err(failed) if !error::is_serialization_conflict(&failed) => {
                Err(error::classify("postgres", ACTION, &failed))
            }
            Ok(None) | Err(_) => Err(lock_sql::fenced(holder)),
        }
    }
}
