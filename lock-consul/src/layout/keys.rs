//! [`KeyLayout`]: the keys of locks and semaphores.

use std::borrow::Cow;

use lock_core::LockName;
use lock_core::kit::{decode_name, encode_name};

/// The keys of locks and semaphores.
///
/// The key of a lock is `<prefix><name>`. A semaphore has the key `<prefix><name>/.lock`, and a key
/// `<prefix><name>/<session>` for each holder. In a name, `%` is encoded as `%25`, and so is what a
/// path of a URL cannot carry unchanged: a slash at either end or beside another one, and the dots
/// of the segments `.` and `..`.
#[derive(Clone, Debug)]
pub(crate) struct KeyLayout {
    prefix: String,
}

/// What follows the name in the key of a semaphore, as in Consul's own client.
const SEMAPHORE_SUFFIX: &str = "/.lock";

impl KeyLayout {
    pub(crate) fn new(prefix: impl Into<String>) -> KeyLayout {
        KeyLayout { prefix: prefix.into() }
    }

    /// The prefix for the path of a URL: it ends in a slash unless it is empty.
    pub(crate) fn prefix_of_path(path: &str) -> String {
        if path.is_empty() || path.ends_with('/') { path.to_owned() } else { format!("{path}/") }
    }

    /// The prefix of all keys.
    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The key of a lock.
    pub(crate) fn lock_key(&self, name: &LockName) -> String {
        format!("{}{}", self.prefix, encode(name))
    }

    /// The key of a semaphore.
    pub(crate) fn semaphore_key(&self, name: &LockName) -> String {
        self.lock_key(name) + SEMAPHORE_SUFFIX
    }

    /// The key of one holder of a semaphore.
    pub(crate) fn permit_key(&self, name: &LockName, session: &str) -> String {
        format!("{}/{session}", self.lock_key(name))
    }

    /// The key of the realm's mark. It is no lock's, since no name is encoded with `%r`.
    pub(crate) fn realm_key(&self) -> String {
        format!("{}%realm", self.prefix)
    }

    /// The key that withdraws a claim's requests on this session. No name is encoded with `%w`.
    pub(crate) fn withdrawal_key(&self, session: &str, number: u64) -> String {
        format!("{}%withdrawn/{session}-{number}", self.prefix)
    }

    /// The key whose lock-delay times the hold of this session. No name is encoded with `%t`.
    pub(crate) fn timer_key(&self, session: &str) -> String {
        format!("{}%timer/{session}", self.prefix)
    }

    /// The prefix of all run records. No name is encoded with `%r`.
    pub(crate) fn runs_prefix(&self) -> String {
        format!("{}%runs/", self.prefix)
    }

    pub(crate) fn runs_key(&self, name: &LockName) -> String {
        self.runs_prefix() + encode(name).as_ref()
    }

    /// The name whose run records have this key.
    pub(crate) fn name_of_runs(&self, key: &str) -> Option<LockName> {
        KeyLayout::new(self.runs_prefix()).name_of_lock(key)
    }

    /// The name of the lock that has this key, if it can be one.
    pub(crate) fn name_of_lock(&self, key: &str) -> Option<LockName> {
        let encoded = key.strip_prefix(&self.prefix)?;
        decode_name(encoded).filter(|name| encode(name) == encoded)
    }

    /// The name of the semaphore that has this key, if it can be one.
    pub(crate) fn name_of_semaphore(&self, key: &str) -> Option<LockName> {
        self.name_of_lock(key.strip_suffix(SEMAPHORE_SUFFIX)?)
    }
}

fn encode(name: &LockName) -> Cow<'_, str> {
    let text = name.as_str();
    let is_plain = |at: usize, c: char| match c {
        '/' => {
            let (before, after) = (&text[..at], &text[at + 1..]);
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
    fn ordinary_names_are_the_keys_where_other_programs_look_for_them() {
        let layout = KeyLayout::new("app/");
        for text in ["job", "invoice/42", "a.b/..c", "é ☃", "job/.lock"] {
            assert_eq!(layout.lock_key(&name(text)), format!("app/{text}"));
        }
        assert_eq!(layout.semaphore_key(&name("render")), "app/render/.lock");
        assert_eq!(layout.permit_key(&name("render"), "5ca1ab1e"), "app/render/5ca1ab1e");
    }

    #[test]
    fn what_a_path_would_lose_is_encoded_and_read_back() {
        let layout = KeyLayout::new("");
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
    fn keys_of_others_are_no_locks() {
        let layout = KeyLayout::new("app/");
        for key in [
            "other/a",
            "app/%realm",
            "app/%withdrawn/s-1",
            "app/%runs/a",
            "app/%timer/s",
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
