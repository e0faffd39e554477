//! [`Scan`]: the locks, jobs and diagnosis of a store.

use std::collections::HashMap;
use std::time::{Duration, Instant, SystemTime};

use leasehold::scheduling::JobStatus;
use leasehold::{FencingToken, HeldBy, Holder, LockName, Space};
use serde_json::Value;

use crate::secrets;

/// The result of one successful scan.
pub(crate) struct Scan {
    pub(crate) started: Instant,
    /// `started` by the wall clock.
    pub(crate) time: SystemTime,
    pub(crate) duration: Duration,
    /// In the byte order of the names.
    pub(crate) locks: Vec<HeldName>,
    /// Why some queues were not read.
    pub(crate) queue_notice: Option<String>,
    /// `None` if they cannot be listed.
    pub(crate) jobs: Option<Vec<Job>>,
    /// Why some jobs were not read.
    pub(crate) job_notices: Vec<String>,
    /// The output of `doctor --json`.
    pub(crate) doctor: Result<Value, String>,
}

impl Scan {
    /// The number of names that are held, and not merely blocked.
    pub(super) fn held(&self) -> usize {
        self.locks.iter().filter(|lock| lock.holders.iter().any(|by| !by.vacant)).count()
    }

    /// The number of waiters in the queues that were read.
    pub(super) fn waiters(&self) -> usize {
        self.locks.iter().map(HeldName::queue_length).sum()
    }

    pub(super) fn unread_queues(&self) -> usize {
        self.locks.iter().filter(|lock| lock.waiters.is_none()).count()
    }

    /// The holds of known age, the longest first. Leaders are left out, because they are meant to stay.
    pub(super) fn longest_holds(&self) -> Vec<(&str, Duration)> {
        let locks = self.locks.iter().filter(|lock| lock.holders.iter().all(|by| by.value.is_none()));
        let mut holds: Vec<_> = locks.filter_map(|lock| Some((lock.name.shown.as_str(), lock.held_for()?))).collect();
        holds.sort_by_key(|(_, time)| std::cmp::Reverse(*time));
        holds
    }
}

/// The name of a lock or job.
pub(crate) struct Name {
    pub(crate) stored: LockName,
    /// Without secrets. Searches use it too, so that they cannot reveal one.
    pub(super) shown: String,
    lowercase: String,
}

impl Name {
    /// Returns true if it contains `filter`, which must be in lowercase.
    pub(crate) fn matches(&self, filter: &str) -> bool {
        self.lowercase.contains(filter)
    }
}

impl From<LockName> for Name {
    fn from(stored: LockName) -> Name {
        let shown = secrets::in_result(stored.as_str());
        Name { stored, lowercase: shown.to_lowercase(), shown }
    }
}

/// A lock or a semaphore that is held or blocked.
pub(crate) struct HeldName {
    pub(crate) name: Name,
    pub(crate) space: Space,
    pub(super) holders: Vec<HeldBy>,
    /// For each holder whose age the store does not record, how long this server has seen it.
    pub(super) seen_for: HashMap<Holder, Duration>,
    /// `None` if the queue was not read.
    pub(crate) waiters: Option<Vec<HeldBy>>,
}

impl HeldName {
    /// Groups a list in which the holders of each lock and semaphore are adjacent.
    pub(crate) fn group(holders: Vec<(LockName, HeldBy)>) -> Vec<HeldName> {
        let mut groups: Vec<HeldName> = Vec::new();
        for (name, by) in holders {
            let space = by.share.space();
            match groups.last_mut() {
                Some(last) if last.name.stored == name && last.space == space => last.holders.push(by),
                _ => groups.push(HeldName {
                    name: name.into(),
                    space,
                    holders: vec![by],
                    seen_for: HashMap::new(),
                    waiters: None,
                }),
            }
        }
        groups
    }

    /// The age of its oldest hold, or a lower bound.
    pub(crate) fn held_for(&self) -> Option<Duration> {
        let recorded = self.holders.iter().filter(|by| !by.vacant).filter_map(|by| by.held_for);
        recorded.chain(self.seen_for.values().copied()).max()
    }

    pub(super) fn queue_length(&self) -> usize {
        self.waiters.as_ref().map_or(0, Vec::len)
    }
}

/// When each hold was first seen. This reveals a stuck holder on stores that do not record the time of a grant.
#[derive(Default)]
pub(crate) struct FirstSeen(HashMap<(LockName, Holder, Option<u64>), Instant>);

impl FirstSeen {
    /// Sets `seen_for`, and forgets the holds that have ended.
    pub(crate) fn update(&mut self, locks: &mut [HeldName], now: Instant) {
        let before = std::mem::take(&mut self.0);
        for lock in locks {
            for by in lock.holders.iter().filter(|by| !by.vacant && by.held_for.is_none()) {
                // Without an ID, successive holders look alike.
                let Some(holder) = by.holder else { continue };
                let key = (lock.name.stored.clone(), holder, by.token.as_ref().map(FencingToken::number));
                let first = before.get(&key).copied().unwrap_or(now);
                lock.seen_for.insert(holder, now - first);
                self.0.insert(key, first);
            }
        }
    }
}

/// One schedule of a job.
pub(crate) struct Job {
    pub(crate) name: Name,
    pub(crate) status: JobStatus,
    /// Its element in the output of `jobs --json`.
    pub(crate) json: Value,
    /// Its recent runs as in `status --json`, the latest first.
    pub(crate) runs: Vec<Value>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unrecorded_age_grows_until_the_holder_changes() {
        let (mut first_seen, start) = (FirstSeen::default(), Instant::now());
        let ages = [(1, 0), (1, 5), (2, 10), (1, 15)].map(|(holder, seconds)| {
            let by = HeldBy::holder(Holder::from_u128(holder));
            let mut locks = HeldName::group(vec![(LockName::new("demo").unwrap(), by)]);
            first_seen.update(&mut locks, start + Duration::from_secs(seconds));
            locks[0].held_for().unwrap().as_secs()
        });
        assert_eq!(ages, [0, 5, 0, 0]);
    }
}
