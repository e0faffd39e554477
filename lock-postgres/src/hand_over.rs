//! Hand-overs: a lock goes from one waiter of this process to the next in one step.

use lock_core::{Claim, HandOver, Lease, Result, async_trait};

use crate::description::Description;
use crate::error;
use crate::row::{to_micros, token_limit};
use crate::statement::Value;
use crate::store::PostgresStore;

#[async_trait]
impl HandOver for PostgresStore {
    async fn pass(&self, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
        let statement = &self.statements.hand_over;
        let values = [
            Value::text(to.name()),
            Value::text(from.holder()),
            Value::text(to.holder()),
            Value::Number(to_micros(to.ttl())),
            Value::Text(Description::of(to)),
            Value::Number(token_limit(from)),
        ];
        let reply = self.database.run(statement, &values).await?;
        let Some(row) = reply.rows.first() else { return Ok(None) };
        let observed = self.decoder.decode(&reply, row);
        let observed = observed.ok_or_else(|| error::unexpected_reply(&reply.server, statement.action))?;
        Ok(Some(self.decoder.lease(to, &observed)))
    }
}
