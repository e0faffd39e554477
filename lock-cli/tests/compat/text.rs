//! Fixture files, and the parts of them that differ between runs.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use regex::bytes::{Captures, Regex};

pub(crate) const GUID: &str = "[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}";

pub(crate) fn fixture_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat/fixtures").join(name)
}

pub(crate) fn fixture(name: &str) -> String {
    std::fs::read_to_string(fixture_path(name)).unwrap_or_else(|error| panic!("fixture {name}: {error}"))
}

/// Replaces each match of `pattern` by a function of it.
pub(crate) fn replace(text: &str, pattern: &str, with: impl Fn(&str) -> String) -> String {
    let with = |found: &Captures<'_>| with(std::str::from_utf8(&found[0]).unwrap());
    String::from_utf8(Regex::new(&format!("(?-u){pattern}")).unwrap().replace_all(text.as_bytes(), with).into())
        .unwrap()
}

/// Hides random identifiers and remaining times, but not their form.
pub(crate) fn without_ids(text: &str) -> String {
    let text = replace(text, GUID, |_| "GUID".to_owned());
    // What remains of the ten minutes for which a name lingers.
    let text = replace(&text, r"\b(5\d{5}|600000)(ms)?\b", |time| replace(time, r"\d+", |_| "600000".to_owned()));
    replace(&text, "[0-9a-f]{32}", |_| "ID".to_owned())
}

/// Replaces host names and process IDs by constants, and moves times of the last hour to 2020 and
/// those of the next two hours to 2100, so that a recorded lease stays valid. A time in another unit
/// is left as it is, and so differs from its fixture.
pub(crate) fn pinned(dump: &str) -> String {
    let now = SystemTime::now();
    let millis = now.duration_since(UNIX_EPOCH).unwrap().as_millis();
    let text = replace(dump, r#""host\\*":\\*"[^"\\]*"#, |field| replace(field, r#"[^"]+$"#, |_| "host".to_owned()));
    let text = replace(&text, r#""pid\\*":\d+"#, |field| replace(field, r"\d+", |_| "1".to_owned()));
    let text = replace(&text, r"held by \S+ pid \d+", |_| "held by host pid 1".to_owned());
    let text = replace(&text, r"\b(\d{10}|\d{13})\b", |number| {
        let unit = if number.len() == 10 { 1000 } else { 1 };
        match number.parse::<u128>().unwrap() * unit {
            time if (millis - 3_600_000..=millis).contains(&time) => (1_577_836_800_000 / unit).to_string(),
            time if (millis..millis + 7_200_000).contains(&time) => (4_102_444_800_000 / unit).to_string(),
            _ => number.to_owned(),
        }
    });
    let now = format!("{:.6}", jiff::Timestamp::try_from(now).unwrap()).replace('T', " ");
    replace(&text, r"2[01]\d\d-\d\d-\d\d [\d:.]+", |time| {
        let year = if time <= now.as_str() { 2020 } else { 2100 };
        format!("{year}-01-01 00:00:00")
    })
}
