//! The run records of jobs: one key per name, without a session.

use lock_core::{Claim, Error, LockName, Result, RunStore, StoredRuns, async_trait};

use crate::client::CallKind;
use crate::client::api::{TxnOutcome, refused};
use crate::layout::kv::KvOp;
use crate::protocol::claim::{Carrier, ClaimState};
use crate::protocol::{Backend, Refusal, refusal};

#[async_trait]
impl RunStore for Backend {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        let (mark, key) = (self.realm_mark(), self.layout.runs_key(name));
        let mut pairs = self.client.read(CallKind::Request, &[mark.key().to_owned(), key]).await?;
        if !pairs.first().is_some_and(|pair| mark.is_in(pair)) {
            return Err(self.refuse(&mark));
        }
        let Some(pair) = pairs.pop().filter(|pair| pair.exists()) else { return Ok(None) };
        let text = String::from_utf8(pair.value).map_err(|_| {
            Error::unexpected_reply(format!("the Consul key {} does not contain run records; delete it", pair.key))
        })?;
        Ok(Some(StoredRuns::new(text).with_version(pair.modify_index)))
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        const ACTION: &str = "writing a run record";
        let (mark, key) = (self.realm_mark(), self.layout.runs_key(name));
        let mut ops = vec![mark.is_unchanged()];
        if let Some(state) = holder.map(ClaimState::of) {
            let (Some(carrier), Some(held)) = (state.carrier(), state.held()) else { return Ok(false) };
            let lock = self.layout.lock_key(name);
            ops.push(KvOp::check_session(&lock, carrier.id()));
            if matches!(carrier, Carrier::Shared(_)) {
                // A later claim may hold the key on the same session.
                ops.push(KvOp::check_index(&lock, held.modify_index));
            }
        }
        ops.push(before.map_or_else(|| KvOp::check_absent(&key), |before| KvOp::check_index(&key, before.version)));
        ops.push(text.map_or_else(|| KvOp::delete(&key), |text| KvOp::set(&key, text.as_bytes(), 0)));
        // Not batched: two writes in one transaction would share an index.
        match self.client.transact(CallKind::Request, ACTION, &ops, true).await? {
            TxnOutcome::Applied(_) => Ok(true),
            TxnOutcome::Refused(errors) if errors.iter().any(|error| error.op_index == 0) => Err(self.refuse(&mark)),
            TxnOutcome::Refused(errors) if refusal(&errors) == Some(Refusal::Changed) => Ok(false),
            TxnOutcome::Refused(errors) => Err(refused(ACTION, &errors)),
        }
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        let keys = self.client.list_keys(&self.layout.runs_prefix()).await?;
        let names = keys.iter().filter_map(|key| self.layout.name_of_runs(key));
        let mut names: Vec<_> = names.filter(|name| after.is_none_or(|after| name > after)).collect();
        // Consul's order is that of the encoded names.
        names.sort();
        names.truncate(limit);
        Ok(names)
    }
}
