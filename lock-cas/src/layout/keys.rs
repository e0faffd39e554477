//! The key of a name.
//!
//! A lock name that is a DNS subdomain is its own key, so that other Kubernetes clients can use it. Every other
//! name is hashed, because servers restrict the characters and length of a key. The record holds the full name.

use lock_core::{LockName, Space};
use sha2::{Digest as _, Sha256};

const RESERVED: &str = "lh-";
pub(crate) const REALM: &str = "lh-realm";
pub(crate) const PROBE: &str = "lh-probe";
pub(crate) const POSITION: &str = "lh-prune";
/// Versions that do not know these prefixes skip their keys in a scan, because they are reserved and not hashed names.
pub(crate) const QUEUE_PREFIX: &str = "lh-queue.";
pub(crate) const PRIORITY_PREFIX: &str = "lh-priority.";
const MAX_KEY_BYTES: usize = 253;

/// The prefix of the hashed keys of a space.
pub(crate) fn hashed_prefix(space: Space) -> &'static str {
    match space {
        Space::Locks => "lh-l-",
        Space::Permits => "lh-p-",
    }
}

/// The key of a name's holders' record.
pub(crate) fn key(name: &LockName, space: Space) -> String {
    let name = name.as_str();
    if space == Space::Locks && is_plain(name) { name.to_owned() } else { hashed(name, space) }
}

/// Returns true if the key has the form of a holders' record.
pub(crate) fn is_for_holders(key: &str) -> bool {
    is_plain(key) || key.starts_with(hashed_prefix(Space::Locks)) || key.starts_with(hashed_prefix(Space::Permits))
}

/// The key that follows the prefixes of a name's other records. It is hashed if they leave no room for the name.
pub(crate) fn stem(name: &LockName, space: Space) -> String {
    let key = key(name, space);
    if PRIORITY_PREFIX.len() + QUEUE_PREFIX.len() + key.len() <= MAX_KEY_BYTES {
        return key;
    }
    hashed(name.as_str(), space)
}

fn hashed(name: &str, space: Space) -> String {
    let readable = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let slug: String = name.chars().take(32).map(readable).collect();
    format!("{}{slug}-{}", hashed_prefix(space), hex::encode(Sha256::digest(name)))
}

/// Returns true if the lock with this name is its own key.
pub(crate) fn is_plain(name: &str) -> bool {
    let is_label = |label: &str| {
        let is_valid = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        !label.is_empty() && label.bytes().all(is_valid) && !label.starts_with('-') && !label.ends_with('-')
    };
    name.len() <= MAX_KEY_BYTES && !name.starts_with(RESERVED) && name.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dns_subdomains_are_their_own_keys() {
        let of = |name: &str, space| key(&LockName::new(name).unwrap(), space);
        assert_eq!(of("nightly-report.eu", Space::Locks), "nightly-report.eu");
        assert_eq!(
            of("abc", Space::Permits),
            "lh-p-abc-ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
        for name in ["A", "a/b", "a..b", "a-", "é", REALM, &"x".repeat(254)] {
            let key = of(name, Space::Locks);
            assert!(key.starts_with("lh-l-") && is_plain(&key[RESERVED.len()..]), "{key}");
        }
    }

    #[test]
    fn longest_derived_key_is_a_dns_subdomain() {
        for name in ["job", "A", &"x".repeat(232), &"x".repeat(233), &"x".repeat(253)] {
            let key = format!("{PRIORITY_PREFIX}{QUEUE_PREFIX}{}", stem(&LockName::new(name).unwrap(), Space::Locks));
            assert!(key.len() <= MAX_KEY_BYTES && is_plain(&key[RESERVED.len()..]), "{key}");
        }
    }
}
