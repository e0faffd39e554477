//! [`FenceCondition::admit`]: the check in a transaction of `sqlx`.

use lock_core::{Effect, Error, ErrorKind, Result, Sequencer};
use sqlx::{AssertSqlSafe, MySql, Transaction};

use crate::error;
use crate::fence::FenceCondition;

impl FenceCondition {
    /// Admits this holder to your transaction, or refuses it as a late one. Call it first: until the
    /// transaction ends nobody is granted the lock whom this lease excludes, whatever happens to its
    /// TTL. After a refusal drop the transaction, which rolls it back. Needs the feature `sqlx-pool`.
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
    /// [`Fenced`](ErrorKind::Fenced) if this holder has the lock no more;
    /// [`Unavailable`](ErrorKind::Unavailable) and the others as for a step of the store. Nothing was
    /// changed.
    ///
    /// # Cancel safety
    ///
    /// The transaction may have the fence or not: roll it back, or call this again.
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
