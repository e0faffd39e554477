//! Removes secrets from everything that the command prints.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Mutex;

use leasehold::internal::resembles_store_url;
use leasehold::store::kit::{locked, redact, redact_value};
use serde_json::Value;

/// The inputs that contain a secret, longest first, and their redacted forms. A message does not show where a
/// quoted input ends, so searching for patterns alone would miss part of a password with spaces.
static INPUTS: Mutex<BTreeMap<(Reverse<usize>, String), String>> = Mutex::new(BTreeMap::new());

/// Remembers a value from the command line, the environment or a file, in case a message quotes it.
pub(crate) fn remember(input: &str) {
    if input.starts_with('-')
        && let Some((_, option_value)) = input.split_once('=')
    {
        remember_value(option_value);
    }
    remember_value(input);
}

fn remember_value(input: &str) {
    let redacted = redact_value(input);
    if redacted == input {
        return;
    }
    // A message may quote only a part, as when the URL was taken for a path.
    if let Some(colon) = redacted.find(":***@")
        && let Some(at) = input.rfind('@')
        && let Some(password) = input.get(colon..=at)
    {
        add_replacement(password, ":***@");
    }
    add_replacement(input, &redacted);
}

fn add_replacement(text: &str, redacted: &str) {
    let mut inputs = locked(&INPUTS);
    let escaped = as_debug(text);
    inputs.insert((Reverse(escaped.len()), escaped), as_debug(redacted));
    inputs.insert((Reverse(text.len()), text.to_owned()), redacted.to_owned());
}

/// The text as `{:?}` writes it, without the quotes.
fn as_debug(text: &str) -> String {
    let quoted = format!("{text:?}");
    quoted[1..quoted.len() - 1].to_owned()
}

/// Remembers the arguments and the `LEASEHOLD_` variables of this process.
pub(crate) fn remember_process() {
    let variables = std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"LEASEHOLD_"));
    for input in std::env::args_os().chain(variables.map(|(_, value)| value)) {
        remember(&input.to_string_lossy());
    }
}

/// Remembers the strings of a configuration file.
pub(crate) fn remember_toml(value: &toml::Value) {
    match value {
        toml::Value::String(text) => remember(text),
        toml::Value::Array(items) => {
            for item in items {
                remember_toml(item);
            }
        }
        toml::Value::Table(table) => {
            for key in table.keys() {
                remember(key);
            }
            for value in table.values() {
                remember_toml(value);
            }
        }
        _ => {}
    }
}

/// Redacts an error, a warning or a log line.
pub(crate) fn in_message(message: &str) -> String {
    let inputs = locked(&INPUTS);
    let mut message = message.to_owned();
    for ((_, input), redacted) in inputs.iter() {
        message = message.replace(input, redacted);
    }
    redact(&message)
}

/// Redacts a result. Scripts read results, so only fields that contain a store URL can change.
pub(crate) fn in_result(result: &str) -> String {
    let fields = result.split_inclusive(['\t', '\n']).map(|piece| {
        let field = piece.trim_end_matches(['\t', '\n']);
        let field = if resembles_store_url(field) {
            redact_value(field)
        } else if ["@tcp(", "@unix("].iter().any(|dsn| field.contains(dsn))
            || field.split([' ', '"', '(', '.']).any(resembles_store_url)
        {
            in_message(field)
        } else {
            return piece.to_owned();
        };
        field + &piece[piece.trim_end_matches(['\t', '\n']).len()..]
    });
    fields.collect()
}

/// Redacts the strings of a JSON result, except a published `value`, which its readers need whole.
pub(crate) fn in_json(value: &mut Value) {
    match value {
        Value::String(text) => *text = in_result(text),
        Value::Array(items) => {
            for item in items {
                in_json(item);
            }
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                if key != "value" {
                    in_json(field);
                }
            }
        }
        _ => {}
    }
}
