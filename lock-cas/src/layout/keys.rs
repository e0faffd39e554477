//! The key of a name.
//!
//! A lock name that is a DNS subdomain is its own key, so that other Kubernetes clients can use it. Every other
//! name is hashed, because servers restrict the characters and length of a key. The record holds the full name.

use lock_core::{LockName, Space};
use sha2::{Digest as _, Sha256};

const RESERVED: &str = "lh-";
pub(crate) const REALM: &str = "lh-realm";
pub(crate) const PROBE: &str = "lh-probe";

/// The prefix of the hashed keys of a space.
pub(crate) fn hashed_prefix(space: Space) -> &'static str {
    match space {
        Space::Locks => "lh-l-",
        Space::Permits => "lh-p-",
    }
}

pub(crate) fn key(name: &LockName, space: Space) -> String {
    let name = name.as_str();
    if space == Space::Locks && is_plain(name) {
        return name.to_owned();
    }
    let readable = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let slug: String = name.chars().take(32).map(readable).collect();
    format!("{}{slug}-{:x}", hashed_prefix(space), Sha256::digest(name))
}

/// Returns true if the lock with this name is its own key.
pub(crate) fn is_plain(name: &str) -> bool {
    let is_label = |label: &str| {
        let is_valid = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        !label.is_empty() && label.bytes().all(is_valid) && !label.starts_with('-') && !label.ends_with('-')
    };
    name.len() <= 253 && !name.starts_with(RESERVED) && name.split('.').all(is_label)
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
}
