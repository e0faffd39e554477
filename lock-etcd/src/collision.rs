//! Keys below a lock's name that are not locks: data, or the keys of a store with a longer prefix.

use lock_core::{Error, Result, Share};

use crate::holder_record::HolderRecord;
use crate::key_layout::{candidate_record, limit_of_folder};
use crate::lock_key::LockKey;

/// True if this key of `range` is a holder's or a waiter's: ours, or one of etcd's own recipes.
pub(crate) fn is_entry(range: &[u8], key: &LockKey) -> bool {
    let path = key.key.strip_prefix(range).unwrap_or_default();
    let is_in_place = match path.iter().filter(|byte| **byte == b'/').count() {
        0 => true,
        1 => limit_of_folder(range, &key.key).is_some(),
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
pub(crate) fn check<'a>(range: &[u8], keys: impl IntoIterator<Item = &'a LockKey>) -> Result<()> {
    let Some(key) = keys.into_iter().find(|key| !is_entry(range, key)) else { return Ok(()) };
    let (range, key) = (String::from_utf8_lossy(range), String::from_utf8_lossy(&key.key));
    Err(Error::invalid_config(format!(
        "the etcd key {key:?} is not a lock, but lies among the lock's keys below {range:?}; use another lock name, \
         or a prefix that holds nothing else"
    )))
}
