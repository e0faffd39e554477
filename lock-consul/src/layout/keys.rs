//! The names of keys.
//!
//! In a lock name, `%` is percent-encoded, and so is what a URL path cannot carry unchanged: a slash at either end
//! or beside another one, and the segments `.` and `..`. No name is encoded with `%r`, `%t` or `%w`, so
//! leasehold's other keys use those.

use std::borrow::Cow;

use lock_core::kit::{decode_name, encode_name};
use lock_core::{LockName, Space};

/// As in Consul's own client.
const SEMAPHORE_SUFFIX: &str = "/.lock";
const QUEUE_SEGMENT: &str = "/%waiting/";

pub(crate) struct Keys {
    pub(crate) prefix: String,
}

impl Keys {
    pub(crate) fn new(prefix: impl Into<String>) -> Keys {
        Keys { prefix: prefix.into() }
    }

    pub(crate) fn lock_key(&self, name: &LockName) -> String {
        format!("{}{}", self.prefix, encode(name))
    }

    pub(crate) fn semaphore_key(&self, name: &LockName) -> String {
        self.lock_key(name) + SEMAPHORE_SUFFIX
    }

    pub(crate) fn permit_key(&self, name: &LockName, session: &str) -> String {
        format!("{}/{session}", self.lock_key(name))
    }

    /// The queue is below the name, so that a token that may acquire the name may also wait for it.
    pub(crate) fn queue_prefix(&self, name: &LockName, space: Space) -> String {
        self.lock_key(name) + QUEUE_SEGMENT + if space == Space::Permits { "permits/" } else { "lock/" }
    }

    pub(crate) fn is_in_queue(&self, key: &str) -> bool {
        key.split_once(QUEUE_SEGMENT).is_some_and(|(lock_key, _)| self.name_of_lock(lock_key).is_some())
    }

    /// The key that changes whenever the name is acquired or released.
    pub(crate) fn main_key(&self, name: &LockName, space: Space) -> String {
        if space == Space::Permits { self.semaphore_key(name) } else { self.lock_key(name) }
    }

    /// The key that a session locks in order to hold the name.
    pub(crate) fn holder_key(&self, name: &LockName, space: Space, session: &str) -> String {
        if space == Space::Permits { self.permit_key(name, session) } else { self.lock_key(name) }
    }

    pub(crate) fn realm_key(&self) -> String {
        format!("{}%realm", self.prefix)
    }

    /// The key that withdraws a claim's requests on this session.
    pub(crate) fn withdrawal_key(&self, session: &str, number: u64) -> String {
        format!("{}%withdrawn/{session}-{number}", self.prefix)
    }

    /// The key whose lock-delay times the hold of this session.
    pub(crate) fn timer_key(&self, session: &str) -> String {
        format!("{}%timer/{session}", self.prefix)
    }

    /// The keys of run records, which are named like locks below another prefix.
    pub(crate) fn runs(&self) -> Keys {
        Keys::new(format!("{}%runs/", self.prefix))
    }

    pub(crate) fn name_of_lock(&self, key: &str) -> Option<LockName> {
        let encoded = key.strip_prefix(&self.prefix)?;
        decode_name(encoded).filter(|name| encode(name) == encoded)
    }

    pub(crate) fn name_of_semaphore(&self, key: &str) -> Option<LockName> {
        self.name_of_lock(key.strip_suffix(SEMAPHORE_SUFFIX)?)
    }
}

fn encode(name: &LockName) -> Cow<'_, str> {
    let text = name.as_str();
    let is_plain = |at: usize, c: char| match c {
        '/' => {
            let before = &text[..at];
            let after = &text[at + 1..];
            !before.is_empty() && !after.is_empty() && !before.ends_with('/') && !after.starts_with('/')
        }
        '.' => {
            let start = text[..at].rfind('/').map_or(0, |slash| slash + 1);
            let end = text[at..].find('/').map_or(text.len(), |slash| at + slash);
            !matches!(&text[start..end], "." | "..")
        }
        _ => true,
    };
    encode_name(name, is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> LockName {
        LockName::new(text).unwrap()
    }

    #[test]
    fn ordinary_names_map_to_standard_keys() {
        let layout = Keys::new("app/");
        for text in ["job", "invoice/42", "a.b/..c", "é ☃", "job/.lock"] {
            assert_eq!(layout.lock_key(&name(text)), format!("app/{text}"));
        }
        assert_eq!(layout.semaphore_key(&name("render")), "app/render/.lock");
        assert_eq!(layout.permit_key(&name("render"), "5ca1ab1e"), "app/render/5ca1ab1e");
    }

    #[test]
    fn unsafe_path_segments_round_trip() {
        let layout = Keys::new("");
        let encoded = [
            ("/a", "%2Fa"),
            ("a/", "a%2F"),
            ("a//b", "a%2F%2Fb"),
            ("a/./b", "a/%2E/b"),
            ("a/../b", "a/%2E%2E/b"),
            (".", "%2E"),
            ("%realm", "%25realm"),
            ("/", "%2F"),
        ];
        for (text, key) in encoded {
            assert_eq!(layout.lock_key(&name(text)), key);
            assert_eq!(layout.name_of_lock(key), Some(name(text)));
            assert_eq!(layout.name_of_semaphore(&format!("{key}/.lock")), Some(name(text)));
        }
    }

    #[test]
    fn foreign_keys_are_not_locks() {
        let layout = Keys::new("app/");
        for key in [
            "other/a",
            "app/%realm",
            "app/%withdrawn/s-1",
            "app/%runs/a",
            "app/%timer/s",
            "app/a/%waiting/1",
            "app/%41",
            "app/",
            "app/a//b",
            "app/a/",
        ] {
            assert_eq!(layout.name_of_lock(key), None, "{key}");
        }
        assert_eq!(layout.name_of_semaphore("app/a"), None);
    }
}
