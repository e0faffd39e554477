//! The queue of one name: which keys belong to it, and which of them are admitted.

use lock_core::{Error, Result, Share};

use super::keys::{LockKey, candidate_record, limit_of_dir};
use super::record::{HolderRecord, is_reader};

/// All keys of one name, in creation order.
///
/// A key is admitted if the number of keys ahead of it is below the smallest limit among its own share and theirs. So a
/// name never has more holders than the smallest limit among them: every other holder was already ahead of the newest
/// one, since keys ahead can only leave.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    pub(crate) admitted: Vec<LockKey>,
    /// The keys that are not admitted, each with the number of keys ahead.
    pub(crate) waiting: Vec<(u32, LockKey)>,
}

impl Queue {
    /// Builds the queue from the keys of one range.
    pub(crate) fn new(range: &[u8], mut keys: Vec<LockKey>) -> Queue {
        keys.sort_by_key(|key| key.create_revision);
        let mut queue = Queue::default();
        let mut limit = u32::MAX;
        for (ahead, key) in (0..).zip(keys) {
            limit = limit.min(limit_of(range, &key));
            if ahead < limit { queue.admitted.push(key) } else { queue.waiting.push((ahead, key)) }
        }
        queue
    }

    /// The smallest set of keys that blocks this waiter. Newer keys are preferred, because they stay longest.
    pub(crate) fn blockers(&self, range: &[u8], waiter: &LockKey) -> Vec<&LockKey> {
        let keys = self.admitted.iter().chain(self.waiting.iter().map(|(_, key)| key));
        let mut ahead: Vec<_> = keys.filter(|key| key.create_revision < waiter.create_revision).rev().collect();
        ahead.sort_by_key(|key| limit_of(range, key));
        let limit = ahead.first().map_or(0, |key| limit_of(range, key)).min(limit_of(range, waiter));
        ahead.truncate(limit as usize);
        ahead
    }

    /// The first waiter, if the holders alone would admit a share with this limit.
    pub(crate) fn blocking_waiter(&self, range: &[u8], limit: u32) -> Option<&LockKey> {
        let limit = self.admitted.iter().map(|key| limit_of(range, key)).fold(limit, u32::min);
        if self.admitted.len() >= limit as usize {
            return None;
        }
        self.waiting.first().map(|(_, key)| key)
    }
}

/// The number of holders that this key allows, including itself.
pub(crate) fn limit_of(range: &[u8], key: &LockKey) -> u32 {
    limit_of_dir(range, &key.key).unwrap_or(if is_reader(key) { u32::MAX } else { 1 })
}

/// True if this key of `range` is a holder's or a waiter's: ours, or one of etcd's own recipes.
pub(crate) fn is_entry(range: &[u8], key: &LockKey) -> bool {
    let path = key.key.strip_prefix(range).unwrap_or_default();
    let is_in_place = match path.iter().filter(|byte| **byte == b'/').count() {
        0 => true,
        1 => limit_of_dir(range, &key.key).is_some(),
        _ => false,
    };
    let has_record = || HolderRecord::decode(candidate_record(&key.key).unwrap_or(&key.value)).is_some();
    key.lease_id != 0 && (is_of_recipe(key) || (is_in_place && has_record()) || is_of_later_version(&key.value))
}

/// etcd's recipes name a key after its lease, and wait for such keys at any depth.
pub(crate) fn is_of_recipe(key: &LockKey) -> bool {
    key.key.ends_with(format!("/{:x}", key.lease_id).as_bytes())
}

/// True if the value is a holder's record with a kind of share that this version does not know.
fn is_of_later_version(value: &[u8]) -> bool {
    let record: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
    let is_unknown = |share: &serde_json::Value| serde_json::from_value::<Share>(share.clone()).is_err();
    record.get("holder").is_some() && record.get("share").is_some_and(is_unknown)
}

/// Fails if one of these keys is not an entry: no release would ever remove it.
pub(crate) fn check_entries<'a>(range: &[u8], keys: impl IntoIterator<Item = &'a LockKey>) -> Result<()> {
    let Some(key) = keys.into_iter().find(|key| !is_entry(range, key)) else { return Ok(()) };
    let range = String::from_utf8_lossy(range);
    let key = String::from_utf8_lossy(&key.key);
    Err(Error::invalid_config(format!(
        "the etcd key {key:?} is not a lock, but lies among the lock's keys below {range:?}; use another lock name, \
         or a prefix that holds nothing else"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admission_depends_only_on_older_keys() {
        let admission = |keys: &[&str]| {
            let keys = keys.iter().enumerate().map(|(at, key)| LockKey {
                key: format!("x/{key}").into_bytes(),
                create_revision: at as i64 + 1,
                mod_revision: at as i64 + 1,
                lease_id: 1,
                value: Vec::new(),
            });
            let queue = Queue::new(b"x/", keys.rev().collect());
            let waiting: Vec<_> = queue.waiting.iter().map(|(ahead, _)| *ahead).collect();
            (queue.admitted.len(), waiting)
        };
        let three = "0000000003/";
        let two = "0000000002/";
        for (keys, admitted, waiting) in [
            (vec!["7b", "read/1", "read/2"], 1, vec![1, 2]),
            (vec!["read/1", "read/2", "7b", "read/3"], 2, vec![2, 3]),
            (vec![three, three, three, three], 3, vec![3]),
            (vec![three, two, three], 2, vec![2]),
            (vec![three, three, two, three], 2, vec![2, 3]),
        ] {
            let keys: Vec<_> = keys.iter().enumerate().map(|(i, key)| format!("{key}{i}")).collect();
            let keys: Vec<_> = keys.iter().map(String::as_str).collect();
            assert_eq!(admission(&keys), (admitted, waiting), "{keys:?}");
        }
    }
}
