//! [`FenceCondition::admit`]: the check in a transaction of `sqlx`.

use lock_core::{Effect, Error, ErrorKind, Result, Sequencer};
use sqlx::{AssertSqlSafe, MySql, Transaction};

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
    /// # async fn pay(pool: &sqlx::MySqlPool, store: &lock_mysql::MySqlStore, guard: &lock_core::FencedGuard)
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
    /// [`Fenced`](ErrorKind::Fenced) if this holder no longer holds the lock;
    /// [`Unavailable`](ErrorKind::Unavailable) and other kinds as for any store operation. Nothing was
    /// changed.
    ///
    /// # Cancel safety
    ///
    /// The transaction may or may not be fenced. Roll it back, or call this again.
    pub async fn admit(&self, transaction: &mut Transaction<'_, MySql>, holder: impl Into<Sequencer>) -> Result<()> {
        let holder = holder.into();
        let (name, number) = (holder.name(), holder.token().number());
        // A sequencer does not say whether it is of a reader or of a permit, whose tokens are both shared.
        let checks = match holder.token().is_shared() {
            true => vec![self.check_read(), self.check_permit()],
            false => vec![self.check()],
        };
        for sql in checks {
            let check = sqlx::query(AssertSqlSafe(sql.to_owned()));
            let check = check.bind(name.as_str()).bind(number).bind(holder.holder().to_string());
            let found = check.fetch_optional(&mut **transaction).await;
            if found.map_err(|failed| error::classify("mysql", "checking a fencing token", &failed))?.is_some() {
                return Ok(());
            }
        }
        let text = format!("\"{name}\" is no longer held with token {number}; roll back the transaction");
        Err(Error::new(ErrorKind::Fenced, Effect::None, text))
    }
}
