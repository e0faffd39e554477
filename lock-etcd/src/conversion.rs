//! Conversions of shares, and published values.

use lock_core::{Claim, Effect, Error, ErrorKind, FencingToken, HeldBy, Lease, LockName, Result, Share, Space};

use crate::backend::Backend;
use crate::claim_state::ClaimState;
use crate::holder_record::{with_published, with_share};
use crate::key_change::KeyChange;
use crate::key_layout::candidate_record;

impl Backend {
    /// Converts the share of a claim that holds its name.
    ///
    /// A writer becomes a reader in place: a new key would stand behind the writers that wait. Other
    /// programs go on seeing a writer. A reader becomes a writer if nobody else has a key in the
    /// line, so that it passes nobody.
    pub(crate) async fn convert(&self, claim: &Claim, expected: u64, to: Share) -> Result<Option<Lease>> {
        let state = ClaimState::of(claim);
        let Some(entry) = state.entry() else { return Ok(None) };
        let Some(token) = entry.token else { return Ok(None) };
        if candidate_record(&entry.key).is_some() || to.space() == Space::Permits || claim.share().space() != to.space()
        {
            let text = "etcd can convert only read and write locks, not permits or election candidates";
            return Err(Error::new(ErrorKind::InvalidConfig, Effect::None, text));
        }
        if entry.share().is_exclusive() == to.is_exclusive() {
            return Ok(self.exists(&entry).await?.then(|| entry.lease(self.realm(), token)));
        }
        if token != expected {
            // It comes late, after another conversion.
            return Ok(None);
        }
        let key = if to.is_exclusive() { entry.key_of_writer() } else { entry.key.clone() };
        // The new key shows the revision of an upgrade; one that was changed in place does not.
        let is_shown = if to.is_exclusive() { key != entry.key } else { entry.is_granted_at_once() };
        let Some(value) = with_share(entry.value(), to, !is_shown) else { return Ok(None) };
        let change = KeyChange { key, value, share: to, if_alone: to.is_exclusive() };
        let Some(revision) = self.change_key(state, &entry, &change).await? else { return Ok(None) };
        // A downgrade keeps the token. The readers that left may have had greater ones.
        let token = if to.is_exclusive() { revision.unsigned_abs() } else { token };
        state.update(&change.key, |noted| noted.token = Some(token));
        Ok(Some(entry.lease(self.realm(), token)))
    }

    /// Replaces the value that a claim publishes, if it holds its name.
    pub(crate) async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        let state = ClaimState::of(claim);
        let Some(entry) = state.entry().filter(|entry| entry.token.is_some()) else { return Ok(false) };
        let value = match candidate_record(&entry.key) {
            Some(_) => Some(value.to_vec()),
            None => with_published(entry.value(), value),
        };
        let Some(value) = value else { return Ok(false) };
        let change = KeyChange { key: entry.key.clone(), value, share: entry.share(), if_alone: false };
        Ok(self.change_key(state, &entry, &change).await?.is_some())
    }

    /// Waits until the holders of a lock, or what they show, may differ from what was `seen`.
    pub(crate) async fn wait_for_news(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        let (revision, keys) = self.read_holder_keys(Space::Locks, name).await?;
        let holders = self.describe(name, &keys).await?;
        let shown = |by: &HeldBy| {
            let token = by.token.as_ref().map(FencingToken::number);
            (!by.vacant).then(|| (by.holder, by.value.clone(), by.info.clone(), token))
        };
        // An observer of the leader has seen one holder at most.
        let now = holders.iter().filter_map(shown).take(seen.len().max(1));
        if !now.eq(seen.iter().filter_map(shown)) {
            return Ok(());
        }
        let (range, record) = (self.layout.range(Space::Locks, name), self.layout.leader_key(name));
        tokio::select! {
            changed = self.watches.wait_for_any_change(&range, revision) => changed,
            // A leader that had to wait records its epoch a moment later.
            changed = self.watches.wait_for_any_change(&record, revision) => changed,
        }
    }
}
