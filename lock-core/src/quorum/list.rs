//! Reads the holders of a lock, and lists the locks, that a majority of members shows as held.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Quorum;
use crate::contract::Listing;
use crate::types::{HeldBy, LockName, Result, Space};

impl Quorum {
    pub(super) async fn read_holders(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        let answers = self.all(|store| {
            let name = name.clone();
            async move { store.inspect(&name, space).await }
        });
        let (shown, missing) = self.answered(answers.await)?;
        // If it is unknown whether a majority has it, the lock is shown as held.
        let least = self.majority().saturating_sub(missing).max(1);
        Ok(self.rules().shown(shown.into_iter().flatten(), least))
    }

    pub(super) async fn list_held(
        &self,
        space: Space,
        after: Option<&LockName>,
        limit: usize,
    ) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let mut held = Vec::new();
        let mut after = after.cloned();
        while held.len() < limit {
            let left = limit - held.len();
            let next = self.page(&mut held, space, after.as_ref(), left).await?;
            if next.is_none() {
                break;
            }
            after = next;
        }
        held.truncate(limit);
        Ok(held)
    }

    /// A quorum has neither semaphores nor run records.
    pub(super) async fn list_all_held(&self, timeout: Duration) -> Result<Listing> {
        // Each member applies the timeout to its requests.
        let answers = self.all_unless_bounded(|_| true, |store| async move { store.list_all(timeout).await });
        let (listings, missing) = self.answered(answers.await)?;
        let locks = listings.into_iter().flat_map(|listing| listing.locks);
        Ok(Listing::new(self.held_by_majority(locks, missing), Vec::new(), Ok(Vec::new())))
    }

    /// Adds the next page of every member. If any may have more, returns the name up to which all are complete.
    async fn page(
        &self,
        held: &mut Vec<(LockName, Vec<HeldBy>)>,
        space: Space,
        after: Option<&LockName>,
        size: usize,
    ) -> Result<Option<LockName>> {
        let answers = self.all_unless_bounded(
            |store| store.bounds_scans(),
            |store| {
                let after = after.cloned();
                async move { store.list(space, after.as_ref(), size).await }
            },
        );
        let (pages, missing) = self.answered(answers.await)?;
        let full = pages.iter().filter(|page| page.len() >= size);
        let horizon = full.filter_map(|page| page.last()).map(|(name, _)| name.clone()).min();
        let complete = pages.into_iter().flatten().filter(|(name, _)| horizon.as_ref().is_none_or(|last| name <= last));
        held.extend(self.held_by_majority(complete, missing));
        Ok(horizon)
    }

    /// Combines the members' listings. A lock counts as held if the `missing` members could complete a majority.
    fn held_by_majority(
        &self,
        listed: impl Iterator<Item = (LockName, Vec<HeldBy>)>,
        missing: usize,
    ) -> Vec<(LockName, Vec<HeldBy>)> {
        let mut shown: BTreeMap<LockName, Vec<HeldBy>> = BTreeMap::new();
        for (name, by) in listed {
            shown.entry(name).or_default().extend(by);
        }
        let least = self.majority().saturating_sub(missing).max(1);
        let rules = self.rules();
        let shown = shown.into_iter().map(|(name, by)| (name, rules.shown(by, least)));
        shown.filter(|(_, by)| !by.is_empty()).collect()
    }
}
