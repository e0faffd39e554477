//! Waiting for a release.

use std::time::Duration;

use lock_core::kit::sql::row_name_of;
use lock_core::{Claim, Contention, Result};
use sqlx::Row as _;
use tokio::time::timeout;

use crate::connection::ConnectionKind;
use crate::error;
use crate::row_decoder::Obstacle;
use crate::statement::Value;
use crate::store::PostgresStore;

/// The longest pause between two attempts to register on a locked row.
const MAX_PAUSE: Duration = Duration::from_millis(100);

impl PostgresStore {
    /// Waits until what is in the way is released. It pends where nobody would announce that.
    pub(crate) async fn wait_for_release(&self, claim: &Claim, held: &Contention) -> Result<()> {
        let (Some(holder), ConnectionKind::Direct) = (held.by.holder, self.database.kind()) else {
            return std::future::pending().await;
        };
        let name = row_name_of(claim);
        let mut values = vec![Value::text(&name), Value::text(holder)];
        let statement = match Obstacle::of(held) {
            Obstacle::Unannounced => return std::future::pending().await,
            Obstacle::Lease => &self.statements.register_waiter,
            Obstacle::Shares => {
                // An exclusive claim waits for all of them, one after the other; another for any.
                values.push(Value::Number(i64::from(!claim.share().is_exclusive())));
                &self.statements.shares.register_waiter
            }
        };
        let mut subscription = self.wakeups.subscribe(&name);
        self.wakeups.ensure_listening().await?;
        // Only now, so that no notification is missed from here on. If the lease ended before,
        // there will be none.
        let mut pause = Duration::from_millis(1);
        loop {
            let reply = self.database.run(statement, &values).await?;
            let flag = |column: &str| reply.rows.first().and_then(|row| row.try_get::<bool, _>(column).ok());
            if flag("announced").ok_or_else(|| error::unexpected_reply(&reply.server, statement.action))? {
                subscription.recv().await;
                return Ok(());
            }
            // A lease that is held but not announced has a locked row.
            if flag("held") != Some(true) || timeout(pause, subscription.recv()).await.is_ok() {
                return Ok(());
            }
            pause = (pause * 2).min(MAX_PAUSE);
        }
    }
}
