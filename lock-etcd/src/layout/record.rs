//! [`HolderRecord`]: the holder in the value of a key.

use lock_core::kit::{self, unix_seconds};
use lock_core::{Claim, FencingToken, HeldBy, Holder, HolderInfo, Realm, Share};
use serde::{Deserialize, Serialize};

use super::keys::{LockKey, candidate_record};

/// The holder's record, stored as the key's value. etcd's own recipe leaves the value empty.
///
/// An election candidate is the exception: other programs expect its published value there, so its record is in the
/// [key](crate::layout::keys::candidate_key).
pub(crate) type HolderRecord = kit::HolderRecord<Extra>;

/// The fields that this store adds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Extra {
    /// Written by a waiter: the lock was granted later, at a revision that the key does not show.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    queued: bool,
    /// The share that the claim holds or waits for.
    #[serde(default, skip_serializing_if = "is_lock")]
    pub(crate) share: Share,
    /// The published value, unless the claim is a candidate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<Vec<u8>>,
}

fn is_lock(share: &Share) -> bool {
    *share == Share::Lock
}

/// Encodes a claim that is granted at once, or one that is queued.
pub(crate) fn encode_claim(claim: &Claim, queued: bool) -> Vec<u8> {
    let since = (!queued).then(unix_seconds).flatten();
    let value = claim.value().map(|value| value.to_vec());
    HolderRecord::of(claim, since, Extra { queued, share: claim.share(), value }).encode()
}

/// Encodes the record in a candidate's key. It is the same whether or not the candidate has to wait.
pub(crate) fn encode_candidate(claim: &Claim) -> Vec<u8> {
    HolderRecord::of(claim, None, Extra { queued: true, share: claim.share(), value: None }).encode()
}

/// The record in `value` with another share. `queued` is true if the key does not show the revision
/// of the grant.
pub(crate) fn with_share(value: &[u8], share: Share, queued: bool) -> Option<Vec<u8>> {
    let mut record = HolderRecord::decode(value)?;
    record.extra.share = share;
    record.extra.queued = queued;
    Some(record.encode())
}

/// The record in `value` with another published value.
pub(crate) fn with_published(value: &[u8], published: &[u8]) -> Option<Vec<u8>> {
    let mut record = HolderRecord::decode(value)?;
    record.extra.value = Some(published.to_vec());
    Some(record.encode())
}

/// Encodes the record that keeps a name blocked without a holder, while the lease of its key lasts.
pub(crate) fn encode_vacant(former: &LockKey) -> Vec<u8> {
    let former = decode_key(former).record;
    let share = former.as_ref().map(|record| record.extra.share).unwrap_or_default();
    HolderRecord::blocker(Holder::fresh(), former.as_ref(), Extra { queued: false, share, value: None }).encode()
}

/// What a key says about its owner.
struct KeyContents {
    /// `None` if another program wrote the key.
    record: Option<HolderRecord>,
    /// The published value.
    value: Option<Vec<u8>>,
}

fn decode_key(key: &LockKey) -> KeyContents {
    let written = HolderRecord::decode(&key.value);
    // Only the record of a vacancy replaces the value of a candidate.
    let is_vacancy = written.as_ref().is_some_and(|record| record.revoked);
    if !is_vacancy && let Some(candidate) = candidate_record(&key.key).and_then(HolderRecord::decode) {
        return KeyContents { record: Some(candidate), value: Some(key.value.clone()) };
    }
    if let Some(mut record) = written {
        let value = record.extra.value.take();
        return KeyContents { record: Some(record), value };
    }
    // Another program's key: a mutex leaves the value empty, but an election does not.
    let value = if key.value.is_empty() { None } else { Some(key.value.clone()) };
    KeyContents { record: None, value }
}

/// Returns `true` if the key's record is a reader's. A downgraded writer's key is not in the readers'
/// [directory](crate::layout::keys::dir), so only its record shows this.
pub(crate) fn is_reader(key: &LockKey) -> bool {
    candidate_record(&key.key).is_none()
        && HolderRecord::decode(&key.value).is_some_and(|record| record.extra.share == Share::Read)
}

/// Describes the holder or waiter that owns a key.
pub(crate) fn held_by(key: &LockKey, realm: &Realm) -> HeldBy {
    let KeyContents { record, value } = decode_key(key);
    let Some(record) = record else {
        let mut by = HeldBy::default();
        by.info = Some(foreign_holder(key));
        by.value = value;
        return by;
    };
    let mut by = HeldBy::holder(record.holder);
    by.share = record.extra.share;
    by.value = value;
    by.held_for = record.held_for();
    by.vacant = record.revoked;
    // A holder that had to queue was granted the lock at a revision that its key does not show.
    let is_token_known = !record.extra.queued && !record.revoked;
    by.token = is_token_known.then(|| FencingToken::new(realm.clone(), key.create_revision.unsigned_abs()));
    by.info = Some(record.info);
    by
}

/// Describes a holder that is another program.
fn foreign_holder(head: &LockKey) -> HolderInfo {
    let key = String::from_utf8_lossy(&head.key);
    HolderInfo::new("", 0, &format!("another program, key {key}, revision {}", head.create_revision))
}

#[cfg(test)]
mod tests {
    use lock_core::LockName;

    use super::*;
    use crate::layout::keys::candidate_key;

    #[test]
    fn record_format_is_stable_across_versions() {
        let holder = "000000000000000000000000000000ab";
        for (queued, revoked, json) in [
            (false, false, format!(r#"{{"holder":"{holder}","host":"h","pid":7,"since":9}}"#)),
            (
                true,
                true,
                format!(r#"{{"holder":"{holder}","host":"h","pid":7,"since":9,"queued":true,"revoked":true}}"#),
            ),
        ] {
            let record = HolderRecord::decode(json.as_bytes()).unwrap();
            assert_eq!((record.extra.queued, record.revoked), (queued, revoked));
            assert_eq!(String::from_utf8(record.encode()).unwrap(), json);
        }
        assert!(HolderRecord::decode(b"").is_none());
    }

    fn key(key: Vec<u8>, value: &[u8]) -> LockKey {
        LockKey { key, create_revision: 5, mod_revision: 6, lease_id: 1, value: value.to_vec() }
    }

    #[test]
    fn candidate_value_is_never_parsed_as_a_record() {
        let realm = Realm::new("r");
        let name = LockName::new("job").unwrap();
        let claim = Claim::new(name, std::time::Duration::from_secs(9)).with_value(&b"10.0.0.7"[..]);
        let looks_like_one =
            encode_claim(&Claim::new(claim.name().clone(), claim.ttl()).with_share(Share::Read), false);
        let place = candidate_key(b"job/", &encode_candidate(&claim));
        for value in [&b"10.0.0.7"[..], b"", &looks_like_one] {
            let leader = key(place.clone(), value);
            let by = held_by(&leader, &realm);
            assert_eq!((by.holder, by.value.as_deref(), by.token), (Some(claim.holder()), Some(value), None));
            assert!(!is_reader(&leader) && by.info.as_ref() == Some(claim.info()));
        }
        let vacant = held_by(&key(place.clone(), &encode_vacant(&key(place, b"10.0.0.7"))), &realm);
        assert!(vacant.vacant && vacant.value.is_none() && vacant.holder != Some(claim.holder()));
    }

    #[test]
    fn changing_share_or_value_keeps_other_fields() {
        let name = LockName::new("job").unwrap();
        let claim = Claim::new(name, std::time::Duration::from_secs(9)).with_share(Share::Write);
        let written = encode_claim(&claim, false);
        let changed = with_published(&with_share(&written, Share::Read, false).unwrap(), b"v").unwrap();
        let changed = key(b"job/7b".to_vec(), &changed);
        let by = held_by(&changed, &Realm::new("r"));
        assert!(is_reader(&changed) && !is_reader(&key(b"job/7b".to_vec(), &written)));
        assert_eq!((by.holder, by.value.as_deref()), (Some(claim.holder()), Some(&b"v"[..])));
        assert_eq!((by.share, by.token.map(|token| token.number())), (Share::Read, Some(5)));
        assert_eq!(held_by(&key(b"job/7b".to_vec(), &encode_vacant(&changed)), &Realm::new("r")).share, Share::Read);
    }

    #[test]
    fn foreign_leader_has_a_value_and_foreign_mutex_none() {
        let shown = |value: &[u8]| held_by(&key(b"job/7b".to_vec(), value), &Realm::new("r"));
        assert_eq!((shown(b"v").holder, shown(b"v").value), (None, Some(b"v".to_vec())));
        assert_eq!(shown(b"").value, None);
    }
}
