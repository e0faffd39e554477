//! The run records of jobs: one key per name, without a lease.

use etcd_client::{Compare, CompareOp, GetOptions, Txn, TxnOp, TxnOpResponse};
use lock_core::{Claim, Error, LockName, Result, RunStore, Space, StoredRuns, async_trait};

use crate::backend::Backend;
use crate::call::CallKind;
use crate::claim_state::ClaimState;
use crate::key_layout::range_end;
use crate::lock_key::LockKey;
use crate::store::EtcdStore;

#[async_trait]
impl RunStore for EtcdStore {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        let key = self.backend.layout.runs_key(name);
        let Some(found) = self.backend.read_in_realm(key, GetOptions::new()).await?.pop() else { return Ok(None) };
        let text = String::from_utf8(found.value).map_err(|_| {
            let key = String::from_utf8_lossy(&found.key);
            Error::unexpected_reply(format!("the etcd key {key:?} is not a run record; delete it"))
        })?;
        Ok(Some(StoredRuns::new(text).with_version(found.mod_revision.unsigned_abs())))
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        let Some(mut conditions) = holder.map_or(Some(Vec::new()), |claim| holds(claim, name)) else {
            return Ok(false);
        };
        let key = self.backend.layout.runs_key(name);
        // A missing key has revision zero, and no revision is ever repeated.
        let revision = before.map_or(0, |before| before.version.cast_signed());
        conditions.push(Compare::mod_revision(key.clone(), CompareOp::Equal, revision));
        let write = match text {
            Some(text) => TxnOp::put(key, text, None),
            None => TxnOp::delete(key, None),
        };
        let txn = Txn::new().when(conditions).and_then([write]);
        Ok(self.backend.transact_in_realm("writing run records", txn).await?.response.succeeded())
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        let prefix = self.backend.layout.runs_prefix();
        let (mut last, mut names) = (after.map_or(prefix.clone(), |name| self.backend.layout.runs_key(name)), vec![]);
        while names.len() < limit {
            let count = i64::from(u16::try_from(limit - names.len()).unwrap_or(u16::MAX));
            let page = GetOptions::new().with_range(range_end(&prefix)).with_keys_only().with_limit(count);
            let page = self.backend.read_in_realm([&last[..], &[0]].concat(), page).await?;
            let name_of = |key: &LockKey| LockName::new(str::from_utf8(key.key.strip_prefix(&prefix[..])?).ok()?).ok();
            names.extend(page.iter().filter_map(name_of));
            let Some(key) = page.last() else { break };
            last.clone_from(&key.key);
        }
        Ok(names)
    }
}

/// The conditions that the claim still holds `name` exclusively; `None` if it is known not to.
///
/// A key that has reached the head of its queue stays there for as long as it is the claim's own.
fn holds(claim: &Claim, name: &LockName) -> Option<Vec<Compare>> {
    let entry = ClaimState::of(claim).entry().filter(|entry| entry.token.is_some() && entry.share().is_exclusive())?;
    entry.is_unchanged().filter(|_| claim.name() == name && claim.share().space() == Space::Locks)
}

impl Backend {
    /// Reads linearizably, and fails in another realm.
    async fn read_in_realm(&self, key: Vec<u8>, options: GetOptions) -> Result<Vec<LockKey>> {
        let action = "reading run records";
        let permit = self.members.acquire_permit(CallKind::Request, action).await?;
        let reply = self.execute_in_realm(&permit, action, vec![TxnOp::get(key, Some(options))]).await?;
        match reply.response.op_responses().first() {
            Some(TxnOpResponse::Get(read)) => Ok(read.kvs().iter().map(LockKey::of).collect()),
            _ => Err(Error::unexpected_reply("an etcd transaction returned unexpected results")),
        }
    }
}
