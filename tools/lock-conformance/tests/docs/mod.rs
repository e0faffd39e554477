//! Checks that the crate's documentation lists every group, and that the lists of flaws and
//! known bugs name tests that exist.

#[allow(dead_code, reason = "only the table of the flaws is read here")]
#[path = "../mutants/flaw.rs"]
mod flaw;
mod known_bugs;
#[allow(dead_code, reason = "only the table of the flaws is read here")]
#[path = "../mutants/session_flaw.rs"]
mod session_flaw;

use std::path::Path;

use lock_conformance::Suite;

use self::flaw::FLAWS;
use self::known_bugs::KNOWN_BUGS;
use self::session_flaw::SESSION_FLAWS;

const CRATE_ROOT: &str = include_str!("../../src/lib.rs");

#[test]
fn documentation_lists_every_group() {
    let (_, table) = CRATE_ROOT.split_once("| group | promises | checks |").expect("a table of groups");
    let rows = table.lines().skip(2).take_while(|line| line.starts_with("//! |"));
    let listed: Vec<_> = rows.filter_map(|row| row.split('`').nth(1)).collect();
    let mut groups: Vec<_> = Suite::case_names().filter_map(|name| name.split("::").next()).collect();
    groups.dedup();
    assert_eq!(listed, groups);
}

#[test]
fn every_flaw_names_an_existing_case() {
    let finders = FLAWS.iter().map(|(.., case)| case).chain(SESSION_FLAWS.iter().map(|(.., case)| case));
    for finder in finders {
        assert!(Suite::case_names().any(|case| case == *finder), "there is no case named {finder}");
    }
}

#[test]
fn every_known_bug_names_an_existing_test() {
    let mut sources = Vec::new();
    collect_sources(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../..")), &mut sources);
    for (repository, number, bug, test) in KNOWN_BUGS {
        let exists = sources.iter().any(|source| source.contains(&format!("fn {test}(")));
        assert!(exists, "there is no test {test} for {repository} issue {number}: {bug}");
    }
}

/// The text of all Rust files of the crates.
fn collect_sources(folder: &Path, sources: &mut Vec<String>) {
    for entry in std::fs::read_dir(folder).expect("a directory").flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        if path.is_dir() && name != "target" && !name.to_string_lossy().starts_with('.') {
            collect_sources(&path, sources);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            sources.push(std::fs::read_to_string(path).expect("a source is text"));
        }
    }
}
