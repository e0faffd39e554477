//! The command lines of the last release, with their exit codes and piped output.
//!
//! In a transcript, `$` begins a shell line, and `?` its exit code after its output. `#` begins a part, whose
//! lines run in one directory, on one SQLite file. Messages for people are not part of it.

use serde_json::Value;

use crate::compat::program::{Program, output};
use crate::compat::releases::{self, fixture_name};
use crate::compat::text::{fixture, replace, without_ids};

fn masked(text: &str) -> String {
    let text = replace(&without_ids(text), r#"("host":|"pid":|_ms":)("[^"]*"|\d+)"#, |field| {
        let (name, value) = field.split_once(':').unwrap();
        format!("{name}:{}", if value.starts_with('"') { "\"\"" } else { "0" })
    });
    let text = replace(&text, r"[^\s]+ \(?pid \d+", |_| "HOST pid PID".to_owned());
    replace(&text, r"\b\d[\d.]* ?(ms|s|m|h)\b( \d+(ms|s|m)\b)*", |_| "TIME".to_owned())
}

/// True if `actual` has everything in `expected`; it may have more fields. With `types_only`,
/// values may differ.
fn covers(actual: &Value, expected: &Value, types_only: bool) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => expected
            .iter()
            .all(|(key, expected)| actual.get(key).is_some_and(|actual| covers(actual, expected, types_only))),
        (Value::Array(actual), Value::Array(expected)) if types_only => {
            expected.iter().all(|expected| actual.iter().any(|actual| covers(actual, expected, true)))
        }
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len() && actual.iter().zip(expected).all(|(a, e)| covers(a, e, false))
        }
        _ if types_only => std::mem::discriminant(actual) == std::mem::discriminant(expected),
        _ => actual == expected,
    }
}

fn replay(version: fn(&str) -> Program) {
    for part in fixture(&fixture_name("commands", releases::last())).split("\n\n# ") {
        replay_part(version, part);
    }
}

fn replay_part(version: fn(&str) -> Program, part: &str) {
    let directory = tempfile::tempdir().unwrap();
    let program = version(&format!("sqlite:{}/locks.db", directory.path().display()));
    let mut failures = Vec::new();
    for case in part.split("\n$ ").skip(1) {
        let (line, rest) = case.split_once('\n').unwrap();
        let (expected, code) = rest.rsplit_once("? ").unwrap();
        let mut shell = program.shell(line);
        let output = output(shell.current_dir(&directory));
        let (actual, expected) = (masked(&output.stdout), masked(expected));
        let matches =
            |(actual, expected): (&str, &str)| match (serde_json::from_str(actual), serde_json::from_str(expected)) {
                (Ok(actual), Ok(expected)) => covers(&actual, &expected, line.ends_with("# types only")),
                _ => actual == expected,
            };
        let is_same =
            actual.lines().count() == expected.lines().count() && actual.lines().zip(expected.lines()).all(matches);
        if !is_same || output.code.to_string() != code.trim() {
            failures
                .push(format!("$ {line}\n{expected}? {code}\nbut now:\n{actual}? {}\n{}", output.code, output.stderr));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn command_lines_give_the_same_results() {
    replay(Program::today);
}

#[test]
#[cfg(feature = "torture")]
fn the_options_of_torture_are_accepted() {
    let options = "--for 1s --workers 2 --ttl 1s --fault-interval 1s --seed 1 --report r.html --history h.json";
    for store in ["sqlite:locks.db", "--serve redis"] {
        Program::today("").ok(&format!("torture {store} {options} --help"));
    }
}

#[test]
#[ignore = "full tier"]
fn last_release_prints_its_transcript() {
    replay(Program::released);
}
