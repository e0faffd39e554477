//! [`Layout`]: the paths of all nodes.

use std::borrow::Cow;

use lock_core::kit::{decode_name, encode_name};
use lock_core::{Error, Holder, LockName, Result, Space};

use super::entry_name::{EntryName, Form};

/// The paths of all nodes.
///
/// A lock is the node `<base>/<name>`, whose children are its holder and waiters. A semaphore uses the children of
/// `<base>/<name>/leases`. In a name, characters that ZooKeeper does not allow are percent-encoded. So are `%` itself
/// and `/`, so that no lock is inside another's node. Other programs see the same name if it has none of these
/// characters.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    /// Empty for the root.
    base: String,
}

impl Layout {
    /// Creates the layout under this path, which must be canonical so that each location has one spelling.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig), with the reason.
    pub(crate) fn new(path: &str) -> Result<Layout> {
        let base = path.strip_suffix('/').unwrap_or(path);
        if base.is_empty() {
            return Ok(Layout { base: String::new() });
        }
        let absolute = base.strip_prefix('/').ok_or_else(|| invalid_path(path, "it must start with a slash"))?;
        for part in absolute.split('/') {
            if part.is_empty() || part == "." || part == ".." {
                return Err(invalid_path(path, "it must not contain empty, . or .. segments"));
            }
            if !part.chars().all(is_accepted) {
                return Err(invalid_path(path, "it contains characters that ZooKeeper does not allow"));
            }
        }
        if absolute.split('/').next() == Some(RESERVED_NODE) {
            return Err(invalid_path(path, "/zookeeper is reserved by the server"));
        }
        Ok(Layout { base: base.to_owned() })
    }

    /// The path that all nodes are below.
    pub(crate) fn base(&self) -> &str {
        if self.base.is_empty() { "/" } else { &self.base }
    }

    /// The path of this lock's node.
    pub(crate) fn lock_path(&self, name: &LockName) -> String {
        format!("{}/{}", self.base, self.encode(name))
    }

    /// The directory of the queue for this name.
    pub(crate) fn dir(&self, name: &LockName, space: Space) -> QueueDir {
        let path = self.lock_path(name);
        QueueDir { path: if space == Space::Locks { path } else { format!("{path}/{LEASES_NODE}") }, space }
    }

    /// The path of the node that holds the realm. No lock's node has this name.
    pub(crate) fn realm_path(&self) -> String {
        format!("{}/%realm", self.base)
    }

    /// The parent of each session's heartbeat node. No lock's node has this name.
    pub(crate) fn sessions_path(&self) -> String {
        format!("{}/%sessions", self.base)
    }

    /// The node that tells this holder that an operator has evicted it from a queue.
    pub(crate) fn eviction_marker(&self, holder: Holder) -> String {
        format!("{}/evicted-{holder}", self.sessions_path())
    }

    /// The parent of all run records. No lock's node has this name.
    pub(crate) fn runs_path(&self) -> String {
        format!("{}/%runs", self.base)
    }

    /// The node of a job's run records. It is in one of 256 buckets, because ZooKeeper lists all children of a
    /// node in one reply. The hash is part of the stored format.
    pub(crate) fn runs_node(&self, name: &LockName) -> String {
        let bucket = name.as_str().bytes().fold(0_u8, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte));
        format!("{}/{bucket:02x}/{}", self.runs_path(), self.encode(name))
    }

    /// The lock whose node has this name below the base; `None` for other nodes.
    pub(crate) fn name_of(&self, node: &str) -> Option<LockName> {
        // Each lock has exactly one node, so non-canonical encodings are rejected.
        decode_name(node).filter(|name| self.encode(name) == node)
    }

    /// Returns the lock names among these nodes that follow `after`, sorted.
    pub(crate) fn names_after(&self, nodes: &[String], after: Option<&LockName>) -> Vec<LockName> {
        let names = nodes.iter().filter_map(|node| self.name_of(node));
        let mut names: Vec<_> = names.filter(|name| Some(name) > after).collect();
        names.sort();
        names
    }

    /// The name of a lock's node.
    fn encode<'a>(&self, name: &'a LockName) -> Cow<'a, str> {
        let is_dots = [".", ".."].contains(&name.as_str());
        let is_reserved = self.base.is_empty() && name.as_str() == RESERVED_NODE;
        encode_name(name, |at, c| is_accepted(c) && c != '/' && !is_dots && !(is_reserved && at == 0))
    }

    /// The name of an entry's node, by its path; `None` for other nodes.
    pub(crate) fn entry_node<'a>(&self, path: &'a str) -> Option<&'a str> {
        let (lock_node, entry) = path.strip_prefix(&self.base)?.strip_prefix('/')?.split_once('/')?;
        let entry = entry.strip_prefix(LEASES_NODE).and_then(|rest| rest.strip_prefix('/')).unwrap_or(entry);
        if entry.contains('/') {
            return None;
        }
        self.name_of(lock_node).map(|_| entry)
    }
}

/// The node whose children are the queue of one name.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct QueueDir {
    pub(crate) path: String,
    pub(crate) space: Space,
}

impl QueueDir {
    /// The parent of vacancies. Curator counts every child of `leases` as a permit, so a permit's vacancy is
    /// kept with the locks.
    pub(crate) fn vacancies_path(&self) -> &str {
        self.lock_path()
    }

    /// The path of the name's lock node, which is this directory or its parent.
    pub(crate) fn lock_path(&self) -> &str {
        match self.space {
            Space::Locks => &self.path,
            Space::Permits => &self.path[..self.path.len() - LEASES_NODE.len() - 1],
        }
    }

    pub(crate) fn node_path(&self, node: &str) -> String {
        format!("{}/{node}", self.path)
    }

    pub(crate) fn entry_path(&self, entry_name: &EntryName) -> String {
        let parent = if entry_name.form == Form::Vacancy { self.vacancies_path() } else { &self.path };
        format!("{parent}/{}", entry_name.node)
    }
}

/// The child of a lock's node that contains a semaphore's permits, as in Curator.
const LEASES_NODE: &str = "leases";

/// The node below the root that the server keeps for itself.
const RESERVED_NODE: &str = "zookeeper";

/// Returns `true` if ZooKeeper accepts this character in a node name. It checks UTF-16 code units, and so rejects all
/// surrogate pairs.
fn is_accepted(c: char) -> bool {
    !matches!(u32::from(c), 0..=0x1f | 0x7f..=0x9f | 0xd800..=0xf8ff | 0xfff0..)
}

fn invalid_path(path: &str, why: &str) -> Error {
    Error::invalid_config(format!("the path {path:?} is invalid: {why}"))
}

#[cfg(test)]
mod tests {
    use lock_core::ErrorKind;

    use super::*;

    fn name(text: &str) -> LockName {
        LockName::new(text).unwrap()
    }

    #[test]
    fn encoded_names_round_trip_and_never_nest() {
        let texts = [
            "a",
            "a/b",
            "a%2Fb",
            "%",
            "/",
            "/a",
            "a/",
            ".",
            "..",
            "...",
            "é☃",
            "😀",
            "\u{fffd}",
            "zookeeper",
            "%realm",
        ];
        for layout in [Layout::new("").unwrap(), Layout::new("/app").unwrap()] {
            let mut paths = std::collections::HashSet::new();
            for text in texts {
                let path = layout.lock_path(&name(text));
                let node = path.rsplit_once('/').unwrap();
                assert_eq!(node.0, layout.base, "{text} is not directly below the base");
                assert_eq!(layout.name_of(node.1), Some(name(text)), "{text}");
                assert!(node.1.chars().all(is_accepted) && node.1 != "zookeeper" || !layout.base.is_empty(), "{text}");
                assert!(path != layout.realm_path() && path != layout.sessions_path());
                assert!(paths.insert(path), "{text}");
            }
        }
    }

    #[test]
    fn plain_name_uses_the_standard_layout() {
        assert_eq!(Layout::new("/app/").unwrap().lock_path(&name("job 1")), "/app/job 1");
        assert_eq!(Layout::new("/").unwrap().lock_path(&name("job")), "/job");
    }

    #[test]
    fn other_nodes_are_not_parsed_as_locks() {
        let layout = Layout::new("/app").unwrap();
        for node in ["%realm", "%runs", "%sessions", "%2f", "%41", "%", "%2", "%+1", "%FF"] {
            assert_eq!(layout.name_of(node), None, "{node}");
        }
        for path in ["/app/a%2Fb/x", "/app/a%2Fb/leases/x", "/app/leases/x", "/app/leases/leases/x"] {
            assert_eq!(layout.entry_node(path), Some("x"), "{path}");
        }
        for path in ["/other/a/x", "/app/x", "/app/a/b/x", "/app/%sessions/x", "/app/a/leases/b/x"] {
            assert_eq!(layout.entry_node(path), None, "{path}");
        }
    }

    #[test]
    fn base_path_must_be_canonical() {
        assert_eq!(Layout::new("/a/b").unwrap().base(), Layout::new("/a/b/").unwrap().base());
        for path in ["//", "/a//b", "a", "/a/./b", "/a/../b", "/..", "/zookeeper", "/zookeeper/x", "/a\u{1}", "/😀"] {
            assert_eq!(Layout::new(path).unwrap_err().kind(), ErrorKind::InvalidConfig, "{path}");
        }
    }
}
