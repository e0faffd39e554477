//! The table in `tests/releases.txt`. A release is named by its version there.

use std::sync::LazyLock;

/// Today's version runs beside this release and all later ones.
const OLDEST_SUPPORTED: &str = "0.1.1";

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
        let [version, commit, ..] = fields[..] else { panic!("tests/releases.txt has no commit in {line:?}") };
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

/// The releases whose commands run beside today's, on a store that `first` added. Those in between are left out, so
/// that the full tier does not grow with each release.
pub(crate) fn live(first: &str) -> Vec<&'static str> {
    if is_at_least(OLDEST_SUPPORTED, first) { vec![last(), OLDEST_SUPPORTED] } else { vec![last()] }
}

/// The name of the release's fixture of this kind.
pub(crate) fn fixture_name(kind: &str, release: &str) -> String {
    format!("{kind}-{}.txt", commit(release))
}
