//! The value of a leader's record: the candidate's record, and after a move to another lease also its epoch.
//!
//! The epoch is the revision at which the record was first written. A move changes the key's revision, so it appends
//! the epoch on a second line. That position is part of the stored format.

use super::keys::LockKey;

/// Returns the candidate's record and its epoch.
pub(crate) fn decode(key: &LockKey) -> (&[u8], i64) {
    if let Ok(value) = str::from_utf8(&key.value)
        && let Some((candidate, epoch)) = value.split_once('\n')
        && let Ok(epoch) = epoch.parse()
    {
        return (candidate.as_bytes(), epoch);
    }
    (&key.value, key.mod_revision)
}

/// The value with an appended epoch. That has a fixed width, so that etcd's comparison of values orders the epochs.
pub(crate) fn with_epoch(candidate: &[u8], epoch: i64) -> Vec<u8> {
    [candidate, format!("\n{epoch:019}").as_bytes()].concat()
}

/// The value that this record has after a move.
pub(crate) fn after_move(key: &LockKey) -> Vec<u8> {
    let (candidate, epoch) = decode(key);
    with_epoch(candidate, epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epoch_outlasts_any_number_of_moves() {
        let mut key =
            LockKey { key: Vec::new(), create_revision: 5, mod_revision: 7, lease_id: 1, value: b"{}".to_vec() };
        for _ in 0..2 {
            key.value = after_move(&key);
            key.mod_revision += 10;
            assert_eq!(key.value, b"{}\n0000000000000000007");
            assert_eq!(decode(&key), (&b"{}"[..], 7));
        }
    }
}
