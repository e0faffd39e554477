//! The table in `tests/releases.txt`. A release is named by its version there.

use std::sync::LazyLock;

struct Release {
    version: &'static str,
    commit: &'static str,
}

static TABLE: LazyLock<Vec<Release>> = LazyLock::new(|| {
    let mut table = Vec::new();
    for line in include_str!("../../../tests/releases.txt").lines() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let fields: Vec<_> = line.split_whitespace().collect();
        let [version, commit] = fields[..] else { panic!("expected a version and a commit, but found {line:?}") };
        table.push(Release { version, commit });
    }
    table
});

fn position(release: &str) -> usize {
    let found = TABLE.iter().position(|listed| listed.version == release);
    found.unwrap_or_else(|| panic!("tests/releases.txt has no version {release:?}"))
}

pub(crate) fn commit(release: &str) -> &'static str {
    TABLE[position(release)].commit
}

pub(crate) fn last() -> &'static str {
    TABLE.last().unwrap().version
}

/// Returns true if `release` is `oldest` or a later one.
pub(crate) fn is_at_least(release: &str, oldest: &str) -> bool {
    position(release) >= position(oldest)
}

/// Returns `oldest` and all later releases, oldest first.
pub(crate) fn since(oldest: &str) -> Vec<&'static str> {
    TABLE[position(oldest)..].iter().map(|release| release.version).collect()
}

/// The name of the release's fixture of this kind.
pub(crate) fn fixture_name(kind: &str, release: &str) -> String {
    format!("{kind}-{}.txt", commit(release))
}
