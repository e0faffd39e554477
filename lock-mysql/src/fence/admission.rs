//! [`FenceCondition::admit`]: the fence check for a `sqlx` transaction.

use lock_core::kit::note_fence_result;
use lock_core::{Error, Result, Sequencer};
use lock_sql::FenceHolder;
use sqlx::{AssertSqlSafe, MySql, Row as _, Transaction};

use crate::error;
use crate::fence::{FenceCondition, Writers};

// The numbers by which `FenceCondition::locate` names the checks.
const EXCLUSIVE_CHECK: usize = 0;
const READ_CHECK: usize = 1;
const PERMIT_CHECK: usize = 2;

impl FenceCondition {
    /// Checks inside your transaction that this holder is not stale. Call it first: no conflicting lease is
    /// granted until the transaction ends, even if the TTL expires. On an error, drop the transaction to
    /// roll it back. Requires the `sqlx-pool` feature.
    ///
    /// At REPEATABLE READ this takes the transaction's snapshot, so acquire all locks before you call it.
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
    /// [`Fenced`](lock_core::ErrorKind::Fenced) if this holder no longer holds the lock;
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) on a multi-primary cluster, or during a move;
    /// [`Unavailable`](lock_core::ErrorKind::Unavailable) and other kinds as for any store operation. Nothing was
    /// changed.
    ///
    /// # Cancel safety
    ///
    /// The transaction may or may not be fenced. Roll it back, or call this again.
    pub async fn admit(&self, transaction: &mut Transaction<'_, MySql>, holder: impl FenceHolder) -> Result<()> {
        let holder: Sequencer = holder.into();
        let admitted = self.lock_lease(transaction, &holder).await;
        note_fence_result(holder.name(), &admitted);
        admitted
    }

    async fn lock_lease(&self, transaction: &mut Transaction<'_, MySql>, holder: &Sequencer) -> Result<()> {
        lock_sql::require_one_store(holder)?;
        let name = holder.name();
        let number = holder.token().number();
        let id = holder.holder().to_string();
        let query = |sql: &str, leases: usize| {
            let query = sqlx::query(AssertSqlSafe(sql.to_owned()));
            (0..leases).fold(query, |query, _| query.bind(name.as_str()).bind(number).bind(id.as_str()))
        };
        let failure = |failed| error::classify("mysql", "checking a fencing token", &failed);
        // A sequencer does not say whether it is of a permit, and a locking read that misses would lock a gap
        // and block other names. So the right check is looked up first. An older snapshot may lack the row.
        let checks = [self.check(), self.check_read(), self.check_permit()];
        let located = query(&self.locate, checks.len()).fetch_optional(&mut **transaction).await.map_err(failure)?;
        let located = located.and_then(|row| row.try_get_unchecked::<i64, _>(0).ok());
        let lock_check = if holder.token().is_shared() { READ_CHECK } else { EXCLUSIVE_CHECK };
        // Any token can be a permit's, because that of a one-permit semaphore is exclusive.
        for index in [lock_check, PERMIT_CHECK] {
            if located.is_some_and(|located| located != index as i64) {
                continue;
            }
            let found = query(checks[index], 1).fetch_optional(&mut **transaction).await.map_err(failure)?;
            if found.is_some() {
                return Ok(());
            }
        }
        if self.writers != Writers::One {
            let probe = query(&format!("select 1 from dual where true{}", self.writers.condition()), 0);
            if probe.fetch_optional(&mut **transaction).await.map_err(failure)?.is_none() {
                return Err(Error::invalid_config(
                    "a transaction cannot be fenced on a multi-primary cluster, where row locks are local to one \
                     member; send all writes to one member, and declare failover=synchronous or with_single_writer()",
                ));
            }
        }
        Err(lock_sql::fenced(holder))
    }
}
