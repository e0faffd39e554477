//! Reads the holders of a lock, and lists the locks, that a majority of members shows as held.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Answered, Quorum};
use crate::contract::Listing;
use crate::types::{HeldBy, LockName, Result, Space};

impl Quorum {
    pub(super) async fn read_holders(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        let answers = self.all(|store| {
            let name = name.clone();
            async move { store.inspect(&name, space).await }
        });
        let Answered { answers: shown, missing } = self.answered(answers.await)?;
        let least = self.least_reports(missing);
        Ok(self.rules().shown(shown.into_iter().flatten(), least))
    }

    /// The number of members that must report a holder. If it is unknown whether a majority has the lock, because
    /// `missing` members did not respond, it is shown as held.
    fn least_reports(&self, missing: usize) -> usize {
        self.majority().saturating_sub(missing).max(1)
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
        let Answered { answers: listings, missing } = self.answered(answers.await)?;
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
            |store| store.hints().bounds_scans,
            |store| {
                let after = after.cloned();
                async move { store.list(space, after.as_ref(), size).await }
            },
        );
        let Answered { answers: pages, missing } = self.answered(answers.await)?;
        // A member with a full page may have more names, so the votes are complete only up to the earliest end of one.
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
        let least = self.least_reports(missing);
        let rules = self.rules();
        let mut held = Vec::new();
        for (name, reported) in shown {
            let holders = rules.shown(reported, least);
            if !holders.is_empty() {
                held.push((name, holders));
            }
        }
        held
    }
}
