//! The run records of jobs.

use std::sync::Arc;

use lock_core::{Claim, LockName, Result, RunStore, StoredRuns, async_trait};
use redis::Value as Answer;

use crate::connection::Connection;
use crate::error;
use crate::script::Script;
use crate::script_call::ScriptCall;
use crate::store::RedisStore;
use crate::value::owner;

#[async_trait]
impl RunStore for RedisStore {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        let call = ScriptCall::new(Script::ReadRuns, &[self.keys.runs(name)], &[]);
        let slot = self.keys.lock_slot(name);
        let (answer, connection) = self.connections()?.router.run(slot, call).await?;
        let text: Option<String> = redis::from_redis_value(answer)
            .map_err(|_| error::unexpected_reply(&connection.endpoint.to_string(), Script::ReadRuns.action()))?;
        // After a write with an unknown outcome, the core takes the text that it reads as proof of success.
        if text.is_some() {
            self.acknowledge_runs(slot, &connection).await?;
        }
        Ok(text.map(StoredRuns::new))
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        let argument = |text: Option<&str>| text.map(|text| format!("={text}")).unwrap_or_default();
        let arguments =
            [argument(before.map(|before| &*before.text)), argument(text), holder.map(owner).unwrap_or_default()];
        // A migrating slot refuses a call that names an absent key.
        let keys = &[self.keys.runs(name), self.keys.lock(name)][..if holder.is_some() { 2 } else { 1 }];
        let (slot, call) = (self.keys.lock_slot(name), ScriptCall::new(Script::ReplaceRuns, keys, &arguments));
        let (answer, connection) = self.connections()?.router.run(slot, call).await?;
        match answer {
            Answer::Int(0) => Ok(false),
            Answer::Int(1) => self.acknowledge_runs(slot, &connection).await.map(|()| true),
            _ => Err(error::unexpected_reply(&connection.endpoint.to_string(), Script::ReplaceRuns.action())),
        }
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        self.scan_names(&self.keys.all_runs(), |key| self.keys.job(key), after, limit).await
    }
}

impl RedisStore {
    async fn acknowledge_runs(&self, slot: u16, connection: &Arc<Connection>) -> Result<()> {
        let connections = self.connections()?;
        self.acknowledge_change(connections.acknowledgement.as_ref(), "a run record", slot, connection).await
    }
}
