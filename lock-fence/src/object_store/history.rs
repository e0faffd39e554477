//! [`History`]: the latest writes of an object, which are kept in its metadata. It answers two questions for a writer.
//!
//! - **Was my write applied?** After a lost response, the client repeats a write, which then conflicts with itself. The
//!   writer finds its ID here even if others have written since, and so does not apply its change twice.
//! - **Has an `ETag` returned?** Equal content can have an equal `ETag`. An earlier holder's delayed write could then
//!   pass its `If-Match` condition, although the object has been written since it was read.

use std::collections::HashSet;
use std::fmt;

/// At 26 bytes each, this leaves more than half of S3's 2 KB of metadata to the application.
const MAX_WRITES: usize = 32;
const ID_CHARS: usize = 16;
const TAG_CHARS: usize = 8;

/// The latest writes of an object, newest first. Each is stored as `ID:TAG`: the start of the write's ID, and
/// the end of the `ETag` that it replaced.
pub(super) struct History(Vec<(String, String)>);

impl History {
    pub(super) fn parse(text: &str) -> History {
        let writes = text.split_whitespace().filter_map(|write| write.split_once(':'));
        History(writes.map(|(id, tag)| (id.to_owned(), tag.to_owned())).collect())
    }

    /// The history after a write that replaces this `ETag`.
    pub(super) fn with(&self, id: &str, replaced: Option<&str>) -> History {
        let write = (id.chars().take(ID_CHARS).collect(), tag(replaced));
        History([write].into_iter().chain(self.0.iter().cloned()).take(MAX_WRITES).collect())
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.0.iter().any(|(known, _)| id.get(..ID_CHARS) == Some(known))
    }

    /// True if this history has every write since the `earlier` one.
    pub(super) fn continues(&self, earlier: &History) -> bool {
        earlier.0.first().map_or(self.0.len() < MAX_WRITES, |last| self.0.contains(last))
    }

    /// True if two versions had the same `ETag`, counting the `current` one.
    pub(super) fn repeats_an_e_tag(&self, current: Option<&str>) -> bool {
        let (current, mut seen) = (tag(current), HashSet::new());
        let tags = self.0.iter().map(|(_, tag)| tag).chain([&current]);
        !tags.filter(|tag| !tag.is_empty()).all(|tag| seen.insert(tag))
    }
}

fn tag(e_tag: Option<&str>) -> String {
    e_tag.unwrap_or_default().chars().rev().filter(char::is_ascii_alphanumeric).take(TAG_CHARS).collect()
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let writes: Vec<_> = self.0.iter().map(|(id, tag)| format!("{id}:{tag}")).collect();
        f.write_str(&writes.join(" "))
    }
}
